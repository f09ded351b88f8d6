package slips

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

//go:embed planted.txt
var planted string

// A Workshop compiles tests with mistakes in the source, and runs them.
type Workshop struct {
	Root     string         // the module
	Dir      string         // an empty directory that the caller removes
	Parallel int            // how many compilers, or parallel tests, run at once
	Skip     *regexp.Regexp // names of tests that do not run; nil: all do
	Say      func(format string, a ...any)
}

// made is the file that says which mistake is made, and passed is where processes write which
// ones they came past.
func (w *Workshop) made() string   { return filepath.Join(w.Dir, "made") }
func (w *Workshop) passed() string { return filepath.Join(w.Dir, "passed") }

// Batch splits slips so that each line has one at most in each part: only then do they compile
// together, and is it clear which of them does not.
func Batch(all []Slip) (parts [][]Slip) {
	var taken []map[string]bool
next:
	for _, s := range all {
		lines := s.lines()
		for i := range parts {
			if !slices.ContainsFunc(lines, func(line string) bool { return taken[i][line] }) {
				parts[i] = append(parts[i], s)
				note(taken[i], lines)
				continue next
			}
		}
		parts, taken = append(parts, []Slip{s}), append(taken, map[string]bool{})
		note(taken[len(taken)-1], lines)
	}
	return parts
}

func note(taken map[string]bool, lines []string) {
	for _, line := range lines {
		taken[line] = true
	}
}

// lines names the lines that are altered.
func (s Slip) lines() (names []string) {
	for _, e := range s.edits {
		names = append(names, fmt.Sprintf("%s:%d", s.File, e.line))
	}
	return names
}

// plant returns the altered files of root, by path: the source with each slip under its number,
// which begins at 1, and in each package what asks for the number.
func (w *Workshop) plant(slips []Slip) (map[string][]byte, error) {
	edits := map[string][]edit{}
	for i, s := range slips {
		for _, e := range s.edits {
			e.text = strings.ReplaceAll(e.text, "%d", strconv.Itoa(i+1))
			edits[s.File] = append(edits[s.File], e)
		}
	}
	texts := map[string][]byte{}
	for name, list := range edits {
		path := filepath.Join(w.Root, name)
		source, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		slices.SortStableFunc(list, func(a, b edit) int { return cmp.Compare(b.from, a.from) })
		for _, e := range list {
			source = slices.Concat(source[:e.from], []byte(e.text), source[e.to:])
		}
		// The compiler would name the altered copy if the package is one that the tested one imports.
		texts[path] = fmt.Appendf(nil, "//line %s:1:1\n%s", path, source)
		name := packageClause.FindSubmatch(source)
		if name == nil {
			return nil, fmt.Errorf("%s names no package", path)
		}
		texts[filepath.Join(filepath.Dir(path), "slips_planted.go")] = []byte(strings.NewReplacer("PACKAGE", string(name[1]),
			"PLANTED", strconv.Quote(w.made()), "PASSED", strconv.Quote(w.passed())).Replace(planted))
	}
	return texts, nil
}

var packageClause = regexp.MustCompile(`(?m)^package (\w+)`)

// compile compiles the tests of packages with the slips in the source. It returns those that
// compile, whose numbers are their places, and the tests' programs.
func (w *Workshop) compile(ctx context.Context, slips []Slip, packages []string) ([]Slip, []program, error) {
	for {
		texts, err := w.plant(slips)
		if err != nil {
			return nil, nil, err
		}
		overlay, err := Overlay(w.Dir, texts)
		if err != nil {
			return nil, nil, err
		}
		programs, complaint, err := w.build(ctx, overlay, packages)
		if err != nil || complaint == nil {
			return slips, programs, err
		}
		bad := map[string]bool{}
		for _, m := range position.FindAllSubmatch(complaint, -1) {
			bad[strings.TrimPrefix(strings.TrimPrefix(string(m[1]), w.Root+"/"), "./")+":"+string(m[2])] = true
		}
		before := len(slips)
		slips = slices.DeleteFunc(slices.Clone(slips), func(s Slip) bool {
			return slices.ContainsFunc(s.lines(), func(line string) bool { return bad[line] })
		})
		if len(slips) == before {
			return nil, nil, fmt.Errorf("the tests do not compile, and no mistake is to blame:\n%s", complaint)
		}
	}
}

// position is where the compiler complains.
var position = regexp.MustCompile(`(?m)^(?:vet: )?(\S+\.go):(\d+):\d+: `)

// A program has the tests of one package.
type program struct{ path, dir, name string }

// build compiles the tests of packages. complaint is what the compiler says if it does not
// compile them.
func (w *Workshop) build(ctx context.Context, overlay string, packages []string) (all []program, complaint []byte, err error) {
	for _, name := range packages {
		path := filepath.Join(w.Dir, strings.ReplaceAll(strings.TrimPrefix(name, "./"), "/", "-")+".test")
		c := exec.CommandContext(ctx, "go", "test", "-c", "-p", strconv.Itoa(w.Parallel), "-vet=off", "-ldflags=-s -w", "-overlay", overlay, "-o", path, name)
		c.Dir = w.Root
		out, err := c.CombinedOutput()
		var exit *exec.ExitError
		switch {
		case ctx.Err() != nil:
			return nil, nil, context.Cause(ctx)
		case errors.As(err, &exit):
			return nil, out, nil
		case err != nil:
			return nil, nil, fmt.Errorf("compiling tests: %w", err)
		case bytes.Contains(out, []byte("[no test files]")):
			continue
		}
		all = append(all, program{path, filepath.Join(w.Root, name), name})
	}
	return all, nil, nil
}
