// Package releases lists the earlier releases of Conclave, with which this source must stay compatible. Start at releases.txt.
package releases

import (
	_ "embed"
	"fmt"
	"strings"
	"sync"
)

//go:embed releases.txt
var text string

// A Release is a line of releases.txt.
type Release struct {
	Version string
	Commit  string
	Level   uint64 // its feature level
	// Constructs is the number of stored fields, policy keywords and mount types that levels.txt listed at Level when this was released.
	// It is 0 for level 1, whose list may still grow.
	Constructs int
}

// String returns the release's line.
func (r Release) String() string {
	return fmt.Sprint(r.Version, " ", r.Commit, " ", r.Level, " ", r.Constructs)
}

// All returns the releases, the oldest first. Callers must not change the slice.
var All = sync.OnceValue(func() (all []Release) {
	for line := range strings.Lines(text) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		var r Release
		if _, err := fmt.Sscan(line, &r.Version, &r.Commit, &r.Level, &r.Constructs); err != nil {
			panic(fmt.Sprintf("releases.txt: %q: %v", line, err))
		}
		all = append(all, r)
	}
	return all
})

// Last returns the newest release.
func Last() Release {
	all := All()
	return all[len(all)-1]
}

// FirstWithLevel returns the oldest release that has a feature level.
func FirstWithLevel(level uint64) (_ Release, found bool) {
	for _, r := range All() {
		if r.Level == level {
			return r, true
		}
	}
	return Release{}, false
}
