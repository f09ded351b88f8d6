package main

import (
	"io/fs"
	"os"
	"regexp"
	"slices"
	"strings"
)

var (
	// startsGoroutines also matches the helpers that start a server or the leader's jobs.
	startsGoroutines = regexp.MustCompile(`(?m)^\s*go \w|\.Go\(|httptest\.New\w*Server\(|testnet\.Serve\(|\.StartRevoker\(`)
	testName         = regexp.MustCompile(`(?m)^func ((?:Test|Fuzz)\w*)\(\w+ \*testing\.[TF]\)`)
)

// race runs the concurrent tests of some packages. The race detector makes a test several times slower, and finds nothing on one goroutine.
func (r runner) race(stage string, among, flags []string) error {
	var tests, packages []string
	for _, pkg := range among {
		found, err := concurrentTests(os.DirFS(strings.TrimPrefix(pkg, module)))
		if err != nil {
			return err
		}
		if len(found) > 0 {
			tests, packages = append(tests, found...), append(packages, pkg)
		}
	}
	return r.test(stage, slices.Concat(flags, []string{"-run", "^(" + strings.Join(unique(tests), "|") + ")$"}, packages))
}

// concurrentTests returns the tests in those files of a package that start goroutines. If a file without tests does, such as the package's
// own code or a file of helpers, it returns all tests.
func concurrentTests(pkg fs.FS) ([]string, error) {
	files, err := fs.Glob(pkg, "*.go")
	if err != nil {
		return nil, err
	}
	var all, concurrent []string
	shared := false
	for _, name := range files {
		source, err := fs.ReadFile(pkg, name)
		if err != nil {
			return nil, err
		}
		var tests []string
		for _, match := range testName.FindAllSubmatch(source, -1) {
			tests = append(tests, string(match[1]))
		}
		all = append(all, tests...)
		if startsGoroutines.Match(source) {
			concurrent, shared = append(concurrent, tests...), shared || len(tests) == 0
		}
	}
	if shared {
		return all, nil
	}
	return concurrent, nil
}
