// Package testenv lets a test declare that it is slow, or what it needs beyond Go. A basic run leaves such tests out: that is
// "make test", and a plain "go test" that selects no test by name. The other stages of the Makefile run them.
//
// Start at Extended. scripts/test reads the attributes that this package sets.
package testenv

import (
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"testing"
)

// BasicVariable is 1 for a basic run, and 0 for a full one. Every stage of the Makefile sets it.
const BasicVariable = "CONCLAVE_TEST_BASIC"

// Test attributes, as "go test -json" reports them.
const (
	AttrExtended = "extended" // a basic run has left out the test, or a part of it
	AttrMissing  = "missing"  // the value is a program that scripts/test-deps installs, and that was not found
	AttrOptional = "optional" // the test is skipped by design, also in CI
	AttrLogs     = "logs"     // the value is a folder with the logs of a failed test
)

// BasicRun reports whether this is a basic run. Code that has a test at hand calls Basic.
func BasicRun() bool {
	if value := os.Getenv(BasicVariable); value != "" {
		return value != "0"
	}
	if !testing.Testing() {
		return false
	}
	if !flag.Parsed() { // TestMain is running
		flag.Parse()
	}
	return !slices.ContainsFunc([]string{"test.run", "test.bench", "test.fuzz"}, func(name string) bool {
		return flag.Lookup(name).Value.String() != ""
	})
}

// Basic reports whether this is a basic run. If so, it marks the test to be run again by a shard.
func Basic(t testing.TB) bool {
	if !BasicRun() {
		return false
	}
	t.Attr(AttrExtended, "true")
	return true
}

// LeftToShard is for the TestMain of a package that has only slow tests. If it returns true, TestMain returns at once.
func LeftToShard(shard string) bool {
	if !BasicRun() {
		return false
	}
	fmt.Printf("testing: warning: no tests to run\nThese tests are slow. Run them with \"make %s\", or select some with -run.\n", shard)
	return true
}

// Short reports whether a test should take its short form: under -short, and in a basic run.
func Short(t testing.TB) bool { return Basic(t) || testing.Short() }

// Rounds returns how many seeds or rounds a test runs: full, or a tenth of it in its short form.
func Rounds[N ~int | ~int64 | ~uint64](t testing.TB, full N) N {
	if Short(t) {
		return (full + 9) / 10
	}
	return full
}

// Seeds returns how many seeds a model test runs: CONCLAVE_TEST_SEEDS if it is set, or else Rounds of usual.
func Seeds(t testing.TB, usual int) int {
	text := os.Getenv("CONCLAVE_TEST_SEEDS")
	if text == "" {
		return Rounds(t, usual)
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("CONCLAVE_TEST_SEEDS is %q, want a positive number", text)
	}
	return n
}

// Extended leaves a test out of a basic run, because it is slow or needs more than Go.
func Extended(t testing.TB) {
	t.Helper()
	if Basic(t) {
		t.Skip("it is slow; run it with make test-all, or select it with -run")
	}
}

// Optional skips a test that does not apply, or that runs only on request. Any other skip fails the run in CI.
func Optional(t testing.TB, reason string) {
	t.Helper()
	t.Attr(AttrOptional, "true")
	t.Skip(reason)
}

// Root skips the rest of a test unless it runs as root. It is for what no other user can set up, such as a file of another owner.
func Root(t testing.TB, purpose string) {
	t.Helper()
	if os.Geteuid() != 0 {
		Optional(t, "only root can "+purpose)
	}
}

// Missing skips a test because something that scripts/test-deps installs is absent, or because a basic run does not use it.
func Missing(t testing.TB, what string) {
	t.Helper()
	if Basic(t) {
		t.Skipf("it needs %s; run it with make test-all, or select it with -run", what)
	}
	t.Attr(AttrMissing, what)
	t.Skip(what, "is not installed; make test-deps installs it")
}

// Program returns the path of a program that scripts/test-deps installs. It implies Extended. See Find for patterns.
func Program(t testing.TB, name string, patterns ...string) string {
	t.Helper()
	path, found := Find(name, patterns...)
	if !found || BasicRun() {
		Missing(t, name)
	}
	return path
}

// Find locates a program: the last match of the first glob pattern that has one, or else name in PATH or /usr/sbin.
func Find(name string, patterns ...string) (path string, found bool) {
	for _, pattern := range patterns {
		matches, err := filepath.Glob(pattern)
		if err != nil {
			panic("testenv: malformed pattern " + pattern)
		}
		if len(matches) > 0 {
			return slices.Max(matches), true
		}
	}
	for _, candidate := range []string{name, "/usr/sbin/" + name} {
		if path, err := exec.LookPath(candidate); err == nil {
			return path, true
		}
	}
	return "", false
}
