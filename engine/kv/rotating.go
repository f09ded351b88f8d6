package kv

import (
	"cmp"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// CountRotations implements engine.Rotating. A stopped rotator counts as failing, even before it is due.
func (Backend) CountRotations(c *engine.Call) (n engine.RotationCounts, err error) {
	err = eachRotator(c, func(p engine.Path, r *rotator) error {
		_, s, err := stateOf(c, flat(p))
		stopped, failure := issued.WhyStopped((&rotated{path: p, by: r}).checkRunning(c))
		if stopped == "" && s.Failure == "" {
			n.Well++
		} else {
			n.Failing++
		}
		return cmp.Or(err, failure)
	})
	return n, err
}
