// Package bubble runs functions on virtual time in an ordinary program. testing/synctest works only inside tests, so this package
// runs the program as a test.
package bubble

import (
	"flag"
	"fmt"
	"math/rand"
	"os"
	"runtime"
	"runtime/debug"
	"testing"
	"testing/cryptotest"
	"testing/synctest"
)

// Environment returns the variables that make a seed repeatable: one running goroutine, no preemption, and a seedable global
// random source. Start a process that runs bubbles with them.
func Environment() []string {
	return []string{"GOMAXPROCS=1", "GODEBUG=randseednop=0,asyncpreemptoff=1", "GOGC=400"}
}

// A Runner seeds the global random source, from which the Raft library draws its timeouts, and runs f in a new synctest bubble.
// It returns when f and all its goroutines have exited. Not safe for concurrent use.
type Runner func(seed uint64, f func())

// Main runs f and exits: with 0, or with 1 and a report on standard output if a bubble failed. A deadlock in a bubble panics. Use
// it only in a process that does nothing else.
func Main(f func(in Runner)) {
	testing.Init()
	if err := flag.CommandLine.Parse(nil); err != nil { // the testing package requires parsed flags
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	all := func(string, string) (bool, error) { return true, nil }
	testing.Main(all, []testing.InternalTest{{Name: "Bubbles", F: func(t *testing.T) {
		f(func(seed uint64, f func()) { Run(t, seed, f) })
	}}}, nil, nil)
}

// exact is set by the linker in a binary that replays exactly; see the flag --exact of the command jepsen.
var exact string

// Run is a Runner for tests.
func Run(t *testing.T, seed uint64, f func()) {
	//lint:ignore SA1019 the consensus library uses the global source, and this is the only way to seed it
	rand.Seed(int64(seed))
	if exact != "" {
		cryptotest.SetGlobalRandom(t, seed)
		defer debug.SetGCPercent(debug.SetGCPercent(-1))
		runtime.GC() // twice, which empties every sync.Pool
		runtime.GC()
	}
	synctest.Test(t, func(*testing.T) { f() })
}
