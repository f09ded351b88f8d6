package main

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// failures returns the failed tests, without the tests and packages that contain another one.
func (all results) failures() []testID {
	var failed, innermost []testID
	for id, r := range all {
		if r.failedIn != "" {
			failed = append(failed, id)
		}
	}
	for _, id := range failed {
		if !slices.ContainsFunc(failed, func(other testID) bool { return other != id && id.contains(other) }) {
			innermost = append(innermost, id)
		}
	}
	slices.SortFunc(innermost, func(a, b testID) int { return strings.Compare(a.String(), b.String()) })
	return innermost
}

// printFailures names each failed test, the command that repeats it, and the folder with its logs.
func (r runner) printFailures(all results) {
	for _, id := range all.failures() {
		stage := all[id].failedIn
		fmt.Fprintf(r.out, "FAILED %s\n\trepeat: %s\n\tlogs:   %s\n", id, repeatCommand(stage, id), r.logFolder(stage, id))
		r.printUpdate(id)
	}
}

// quoteForMake escapes the value of a variable that stands between single quotes on make's command line.
var quoteForMake = strings.NewReplacer("'", `'\''`, "$", "$$")

func repeatCommand(stage string, id testID) string {
	if id.Package == "" {
		return "make " + stage
	}
	command := fmt.Sprintf("make repeat STAGE=%s PKG=./%s", stage, strings.TrimPrefix(id.Package, module))
	if id.Test == "" {
		return command
	}
	return command + " RUN='" + quoteForMake.Replace(id.Test) + "'"
}

var unsafeInFileName = regexp.MustCompile(`[^\w.-]+`)

const maxFileName = 200

func (r runner) logFolder(stage string, id testID) string {
	if id.Package == "" {
		return filepath.Join(r.dir, "logs", stage)
	}
	name := unsafeInFileName.ReplaceAllString(id.String(), "-")
	return filepath.Join(r.dir, "logs", stage, name[:min(len(name), maxFileName)])
}

// saveLogs writes the output of each failed test, with that of its parents and its package, and copies the logs that it has kept.
func (r runner) saveLogs(stage string, failures []testID, events []event) error {
	for _, id := range failures {
		folder := r.logFolder(stage, id)
		var output bytes.Buffer
		for _, e := range events {
			if !e.contains(id) && !id.contains(e.testID) && e.Action != "build-output" {
				continue
			}
			output.WriteString(e.Output)
			if e.Key != testenv.AttrLogs {
				continue
			}
			if err := os.CopyFS(filepath.Join(folder, filepath.Base(e.Value)), os.DirFS(e.Value)); err != nil {
				fmt.Fprintln(&output, "copying these logs:", err)
			}
		}
		if err := writeFile(filepath.Join(folder, "output.log"), output.Bytes()); err != nil {
			return err
		}
	}
	return nil
}
