// Package rotations examines rotated credentials after an adoption. It is apart from package manifest, which the tests of package
// rotation import.
package rotations

import (
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/rotation"
)

// A strayFinder is a rotation.Target whose credentials exist side by side.
type strayFinder[C any] interface {
	Strays(*engine.Call, *rotation.Rotation[C]) (string, error)
}

// Examine is the manifest.Leftover.Find of a rotated credential.
func Examine[C any](c *engine.Call, r *rotation.Rotation[C], to rotation.Target[C]) (found string, err error) {
	if r.Intent != nil { // the provider may have a key that is not stored yet
		return "", manifest.ErrLater
	}
	if r.Current != nil && r.Next == nil { // otherwise a rotation is replacing it, and has its own alerts
		terms, err := to.Terms(c)
		if err != nil {
			return "", err
		}
		login, err := to.Verify(c, *r.Current)
		if err == nil {
			found, err = manifest.Rejected(c, []any{terms, *r.Current}, login, "Rotate it again.")
		}
		if err != nil {
			return "", err
		}
	}
	if finder, ok := to.(strayFinder[C]); ok {
		strays, err := finder.Strays(c, r)
		return strings.TrimSpace(found + " " + strays), err
	}
	return found, nil
}
