// Package invariant checks, in test builds, what must always be true.
//
// "make test" enables the checks through the linker, so that it tests the same compiled code as a release. The build
// tag "invariants" and the race detector enable them too, together with Pebble's. Input validation never lives here:
// it must happen in every build, and returns an error.
package invariant

import "fmt"

// mode is set to "on" with the linker's -X flag.
var mode string

// Enabled reports whether this build checks invariants.
var Enabled = tagged || mode == "on"

// A Violation is the value with which Check panics.
type Violation string

// Check panics with the formatted message when Enabled and ok is false. The message names the invariant and the numbers, never a
// secret. Where computing ok or an argument is expensive, check Enabled first.
func Check(ok bool, format string, args ...any) {
	if Enabled && !ok {
		panic(Violation("invariant broken: " + fmt.Sprintf(format, args...)))
	}
}
