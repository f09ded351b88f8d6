package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
)

const module = "github.com/conclave-secrets/conclave/"

// A testID names a test, or a package if Test is empty. Without a package, Test is a stage.
type testID struct{ Package, Test string }

func (id testID) String() string {
	return strings.TrimSpace(strings.TrimPrefix(id.Package, module) + " " + id.Test)
}

// contains reports whether other is id, one of its subtests, or a test of that package.
func (id testID) contains(other testID) bool {
	return id.Package == other.Package && (id.Test == "" || strings.HasPrefix(other.Test+"/", id.Test+"/"))
}

// An event is a line of "go test -json"; see "go doc test2json".
type event struct {
	testID
	Action, Output string
	Elapsed        float64 // in seconds
	Key, Value     string  // of an attribute
}

func readEvents(r io.Reader, handle func(event)) error {
	for decoder := json.NewDecoder(r); ; {
		var e event
		if err := decoder.Decode(&e); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		handle(e)
	}
}

// A printer prints one line for each package that passes, and the output of tests that fail or do not finish.
type printer struct {
	out     io.Writer
	pending map[string][]event // output by package
}

func newPrinter(out io.Writer) printer { return printer{out, map[string][]event{}} }

func (p printer) add(e event) {
	output := p.pending[e.Package]
	switch {
	case e.Action == "build-output":
		fmt.Fprint(p.out, e.Output)
	case e.Action == "output" && !strings.HasPrefix(e.Output, "=== "):
		p.pending[e.Package] = append(output, e)
	case e.Test != "" && (e.Action == "pass" || e.Action == "skip"):
		p.pending[e.Package] = slices.DeleteFunc(output, func(line event) bool { return line.Test == e.Test })
	case e.Test == "" && e.Action == "pass" && len(output) > 0:
		fmt.Fprint(p.out, output[len(output)-1].Output)
	case e.Test == "" && e.Action == "fail":
		var text strings.Builder
		for _, line := range output {
			text.WriteString(line.Output)
		}
		fmt.Fprint(p.out, text.String()+timedOut(text.String())) // in one write, because another go command may print too
	}
}

// timedOut repeats the names and the stacks of the tests that ran when a package timed out. They are lost among hundreds of other
// goroutines, and a CI system may show only the end of its log.
func timedOut(output string) string {
	const start = "panic: test timed out"
	_, dump, found := strings.Cut(output, start)
	if !found {
		return ""
	}
	parts := strings.Split(start+dump, "\n\n")
	stacks := slices.DeleteFunc(parts[1:], func(stack string) bool {
		return !strings.Contains(stack, "_test.go:") || strings.Contains(stack, "testing.(*T).Parallel")
	})
	return strings.Join(append(stacks, parts[0]), "\n\n") + "\n"
}
