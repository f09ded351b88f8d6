package main

import (
	"context"
	"errors"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"io"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
)

// stress runs the tests that are new or changed since a commit, and keeps every core busy meanwhile.
func (r runner) stress(commit string, flags []string) error {
	changed, err := changedTests(commit)
	if err != nil {
		return err
	}
	if len(changed) == 0 {
		fmt.Fprintf(r.out, "No test differs from %.8s. Name another commit with BASE=.\n", commit)
		return nil
	}
	return r.record("stress", func(output io.Writer, handle func(event)) (failed error) {
		for _, dir := range slices.Sorted(maps.Keys(changed)) {
			fmt.Fprintf(r.out, "%s: %s\n", dir, strings.Join(changed[dir], " "))
			ctx, stop := context.WithCancel(context.Background())
			err := r.goTest(slices.Concat(flags, []string{"-run", exactly(changed[dir]...), "./" + dir}), output, func(e event) {
				if e.Action == "start" { // the compiler has finished
					occupyCores(ctx)
				}
				handle(e)
			})
			stop()
			failed = errors.Join(failed, err)
		}
		return failed
	})
}

func occupyCores(ctx context.Context) {
	for range runtime.GOMAXPROCS(0) {
		go func() {
			for ctx.Err() == nil {
			}
		}()
	}
}

// changedTests returns, by folder, the tests whose function or script differs from the commit.
func changedTests(commit string) (map[string][]string, error) {
	tracked, err := git("diff", "--name-only", "--diff-filter=d", commit)
	if err != nil {
		return nil, err
	}
	untracked, err := git("ls-files", "--others", "--exclude-standard")
	if err != nil {
		return nil, err
	}
	changed := map[string][]string{}
	for file := range strings.SplitSeq(tracked+untracked, "\n") {
		var tests []string
		dir, script, isData := strings.Cut(file, "/testdata/")
		if isData {
			tests, err = testsOfScript(dir, "testdata/"+script)
		} else if strings.HasSuffix(file, "_test.go") {
			dir = path.Dir(file)
			tests, err = changedInFile(commit, file)
		}
		if err != nil {
			return nil, err
		}
		if len(tests) > 0 {
			changed[dir] = unique(append(changed[dir], tests...))
		}
	}
	return changed, nil
}

func changedInFile(commit, file string) (changed []string, err error) {
	now, err := testsInFile(file)
	if err != nil {
		return nil, err
	}
	before, _ := git("show", commit+":"+file) // the file may be new
	for name, source := range now {
		if !strings.Contains(before, source) {
			changed = append(changed, name)
		}
	}
	return changed, nil
}

// testsOfScript returns the subtests for a file in testdata: one for each test that names the file's folder.
func testsOfScript(dir, script string) (subtests []string, err error) {
	files, err := filepath.Glob(dir + "/*_test.go")
	if err != nil {
		return nil, err
	}
	for _, file := range files {
		tests, err := testsInFile(file)
		if err != nil {
			return nil, err
		}
		for name, source := range tests {
			if strings.Contains(source, strconv.Quote(path.Dir(script))) {
				subtests = append(subtests, name+"/"+strings.TrimSuffix(path.Base(script), path.Ext(script)))
			}
		}
	}
	return subtests, nil
}

// testsInFile returns the source of each test function.
func testsInFile(file string) (map[string]string, error) {
	source, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	parsed, err := parser.ParseFile(token.NewFileSet(), file, source, parser.SkipObjectResolution)
	if err != nil {
		return nil, err
	}
	tests := map[string]string{}
	for _, declaration := range parsed.Decls {
		text := source[declaration.Pos()-parsed.FileStart : declaration.End()-parsed.FileStart]
		if function, ok := declaration.(*ast.FuncDecl); ok && testName.Match(text) {
			tests[function.Name.Name] = string(text)
		}
	}
	return tests, nil
}

func git(args ...string) (string, error) {
	out, err := exec.Command("git", args...).Output()
	if err != nil {
		return "", fmt.Errorf("git %s: %w", strings.Join(args, " "), err)
	}
	return string(out), nil
}
