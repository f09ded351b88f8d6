package core

import (
	"time"

	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
)

// CleanupTime implements cleanup.Rule.
func (t *mounted) CleanupTime(what string, now time.Time) (time.Time, bool) {
	return cleanup.Time(t.cleanup, what, now)
}

// CleanedUp implements cleanup.Rule. A handler may run several times, so only the run that commits is logged.
func (t *mounted) CleanedUp(what string, names []string) {
	rule := t.cleanup
	t.Committed = append(t.Committed, func() { cleanup.Deleted(rule, what, names) })
}
