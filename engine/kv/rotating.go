package kv

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/rotation"
)

// CountRotations implements engine.Rotating.
func (Backend) CountRotations(c *engine.Call) (engine.RotationCounts, error) {
	anyState := rotatorStatePath(nil)
	return rotation.Count(c, anyState[:len(anyState)-1])
}
