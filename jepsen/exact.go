package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/jepsen/slips"
)

// A seed does not decide the random choices of Go's runtime, or when it preempts a goroutine. With --exact, seeds run in a copy of
// this program that is built with an overlay on the runtime. Nothing else is ever built with it.

const exactUsage = "make each seed repeat exactly; this builds the simulator with a modified Go runtime, which takes minutes the first time"

// runtimeEdits fit Go 1.27. simState is not 0 while a bubble runs.
var runtimeEdits = []struct{ file, old, new string }{
	// The keys of map hashes, and the order of maps.
	{"runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:]); globalRand.state.Init(*seed)"},
	{"runtime/rand.go", "func rand() uint64 {", "func rand() uint64 { if getg().bubble != nil { return simRand() }"},
	{"runtime/rand.go", "var readRandomFailed bool", `var readRandomFailed bool
var simState uint64
//go:nosplit
func simRand() uint64 {
	simState += 0x9e3779b97f4a7c15
	hi, lo := math.Mul64(simState, simState^0xe7037ed1a0b428db)
	return hi ^ lo
}`},
	// The choice among ready cases, and among timers of the same instant.
	{"runtime/select.go", "cheaprandn(uint32(norder + 1))", "randn(uint32(norder + 1))"},
	{"runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simRand())"},
	// Time slices, the turn of the global run queue, and the starvation mode of mutexes.
	{"runtime/proc.go", "func retake(now int64) uint32 {", "func retake(now int64) uint32 { if simState != 0 { return 0 }"},
	{"runtime/proc.go", "pp.schedtick%61 == 0 &&", "simState == 0 && pp.schedtick%61 == 0 &&"},
	{"runtime/sema.go", "func internal_sync_nanotime() int64 {", "func internal_sync_nanotime() int64 { if simState != 0 { return 1 }"},
	// Without time slices, two goroutines that keep waking each other would starve all others. The runtime's own goroutines wake
	// in real time, and must not displace the one that runs next.
	{"runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {",
		"func runqput(pp *p, gp *g, next bool) { if next && simState != 0 { next = gp.bubble != nil && simRand()%1024 != 0 }"},
	// The order in which a context cancels its children. A map of pointers is ordered by their addresses.
	{"context/context.go", "children map[canceler]struct{} ", "ordered []canceler; children map[canceler]struct{} "},
	{"context/context.go", "p.children[child] = struct{}{}", "p.children[child] = struct{}{}; p.ordered = append(p.ordered, child)"},
	{"context/context.go", "for child := range c.children {", "for _, child := range c.ordered { if _, ok := c.children[child]; !ok { continue }"},
	// The beginning and the end of a bubble.
	{"runtime/synctest.go", "\tgp.bubble = bubble\n\tdefer func() {", "\tgp.bubble = bubble; simState = 1\n\tdefer func() { simState = 0"},
}

// editRuntime returns the changed files of the Go installation in root.
func editRuntime(root string) (map[string][]byte, error) {
	files := map[string][]byte{}
	for _, edit := range runtimeEdits {
		path := filepath.Join(root, "src", edit.file)
		var err error
		if files[path] == nil {
			files[path], err = os.ReadFile(path)
		}
		if bytes.Count(files[path], []byte(edit.old)) != 1 {
			return nil, errors.Join(fmt.Errorf("--exact does not fit this version of Go: %s must have %q once; use Go 1.27, or omit the flag", path, edit.old), err)
		}
		files[path] = bytes.Replace(files[path], []byte(edit.old), []byte(edit.new), 1)
	}
	return files, nil
}

// withExactBinary builds the binary for --exact, and calls run with its path. Without exact, that is empty.
func withExactBinary(ctx context.Context, exact bool, run func(binary string) error) (err error) {
	if !exact {
		return run("")
	}
	root, err := exec.CommandContext(ctx, "go", "env", "GOROOT").Output()
	if err != nil {
		return fmt.Errorf("--exact needs the go command: %w", err)
	}
	files, err := editRuntime(strings.TrimSpace(string(root)))
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "jepsen-exact-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	overlay, err := slips.Overlay(dir, files)
	if err != nil {
		return err
	}
	const self = "github.com/conclave-secrets/conclave/jepsen"
	binary := filepath.Join(dir, "jepsen")
	fmt.Fprintln(os.Stderr, "Building the simulator for exact replay.")
	out, err := exec.CommandContext(ctx, "go", "build", "-overlay", overlay, "-o", binary,
		"-ldflags=-s -w -X testing.testBinary=1 -X "+self+"/bubble.exact=on", self).CombinedOutput()
	if err != nil {
		return fmt.Errorf("building the simulator for --exact, which needs the project's source and Go 1.27: %w\n%s", err, out)
	}
	return run(binary)
}
