// Package secretloc describes where a leaked value is stored, and whether it is still in use. Engines return these types,
// sys/match/tell sends them, the scanner rates risk by them, and findings record them.
//
// It imports no other package of the project, so that both the server and the scanner can use it. Start at State.
package secretloc

import (
	"cmp"
	"slices"
	"time"
)

// State is the status of a value in the store.
type State string

// The states. An engine returns Old, Grace or Current. The others describe a value without a known Place.
const (
	Unasked State = ""        // the store was not queried
	Unknown State = "unknown" // the value is not stored
	Kept    State = "kept"    // the value is stored, but the caller may not see where
	Old     State = "old"     // a newer version has replaced it; it may still be valid at its provider
	Grace   State = "grace"   // a rotation has replaced it, and it is still valid
	Current State = "current" // the current version has it
)

// States lists all states, from the least to the most severe for a leak.
var States = []State{Unasked, Unknown, Kept, Old, Grace, Current}

// Compare orders two states as States does. An unknown state from a newer release sorts first.
func Compare(a, b State) int { return cmp.Compare(slices.Index(States, a), slices.Index(States, b)) }

// Known reports whether the value is stored, in any version.
func (s State) Known() bool { return s != Unasked && s != Unknown }

// Valid reports whether the store has confirmed that the value is still valid.
func (s State) Valid() bool { return s == Current || s == Grace }

// Lives reports whether the value may still be valid. That includes Kept, whose version is unknown.
func (s State) Lives() bool { return s.Valid() || s == Kept }

// A Place is a field of a secret that has the value.
type Place struct {
	Mount   string    `json:"mount"` // ends in a slash
	Path    string    `json:"path" doc:"the secret's path within the mount"`
	Field   string    `json:"field"`
	Version uint64    `json:"version" doc:"the newest version that has the value"`
	Written time.Time `json:"created_time" doc:"when that version was written"`
	State   State     `json:"use" doc:"current; grace: a rotation has replaced it, and it is still valid; old: a newer version has replaced it"`
	Until   time.Time `json:"valid_until,omitzero" doc:"for grace: when the grace period ends"`
	Read    string    `json:"read,omitempty" doc:"the path within the mount at which the value is read; absent if it cannot be read, as for a database's root password"`
	Rotate  string    `json:"rotate,omitempty" doc:"the path within the mount that rotates the value; absent if the engine cannot rotate it, or the caller may not"`
	Revoked bool      `json:"revoked,omitempty" doc:"for old: the cluster has revoked the value at its provider"`
}
