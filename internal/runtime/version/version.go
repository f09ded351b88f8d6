// Package version has the semantic version of Conclave.
package version

import (
	"runtime/debug"
	"strings"
	"time"

	"golang.org/x/mod/module"
	"golang.org/x/mod/semver"
)

// Source is the version of this source tree. It is in the source so that every kind of build reports it, also one
// without git. "make record-release" raises it.
const Source = "0.7.0"

// Current returns the version of the running program, without a "v".
func Current() string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return of(info.Main)
	}
	return Source
}

// Date returns the time of the commit that the program was built from, or the Unix epoch if the build does not know it. A build has
// no time of its own, so that it is reproducible.
func Date() time.Time {
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, s := range info.Settings {
			if t, err := time.Parse(time.RFC3339, s.Value); s.Key == "vcs.time" && err == nil {
				return t.UTC()
			}
		}
	}
	return time.Unix(0, 0).UTC()
}

// of prefers the tag that the Go tool has built from, as in "go install …@v0.5.0-rc.1".
func of(main debug.Module) string {
	if main.Path != "github.com/conclave-secrets/conclave" || !semver.IsValid(main.Version) || module.IsPseudoVersion(main.Version) {
		return Source
	}
	return strings.TrimPrefix(main.Version, "v")
}
