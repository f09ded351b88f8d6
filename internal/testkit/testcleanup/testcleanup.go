// Package testcleanup lets a test of an engine decide when clean-up by age waits.
package testcleanup

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// A Rule is a cleanup.Rule that waits while Waits is set.
type Rule struct {
	Waits   bool
	Deleted []string // the names that were logged
}

// CleanupTime implements cleanup.Rule.
func (r *Rule) CleanupTime(_ string, now time.Time) (time.Time, bool) { return now, !r.Waits }

// CleanedUp implements cleanup.Rule.
func (r *Rule) CleanedUp(_ string, names []string) { r.Deleted = append(r.Deleted, names...) }

// On returns tx with this rule, and without its other optional interfaces.
func (r *Rule) On(tx engine.Tx) engine.Tx {
	return struct {
		engine.Tx
		*Rule
	}{tx, r}
}
