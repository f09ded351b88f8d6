// Package cleanup has the one rule for deleting data because of its age: such clean-up waits while the members' clocks disagree
// and after a jump, because a deletion cannot be undone once the clocks are corrected. A Guard applies the rule on one node.
// Engines reach it through their transaction, with Time and Deleted.
package cleanup

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

// A Rule decides when clean-up may run, and logs what it deletes. A node's Guard implements it, and so do the transactions that
// engines get on that node. what names the data in the log, in the plural.
type Rule interface {
	// CleanupTime returns the time from which to compute ages, which is never after now. ok is false while clean-up must wait.
	CleanupTime(what string, now time.Time) (t time.Time, ok bool)
	// CleanedUp logs that the named items are deleted. A transaction does so after its commit.
	CleanedUp(what string, names []string)
}

// Time is Rule.CleanupTime for a rule that may be nil. Outside a node there are no clocks to compare, and it returns now.
func Time(rule Rule, what string, now time.Time) (t time.Time, ok bool) {
	if rule != nil {
		return rule.CleanupTime(what, now)
	}
	return now, true
}

// Deleted is Rule.CleanedUp for a rule that may be nil.
func Deleted(rule Rule, what string, names []string) {
	if rule != nil && len(names) > 0 {
		rule.CleanedUp(what, names)
	}
}

// Of returns the rule of an engine's transaction, or nil outside a node.
func Of(tx engine.Tx) Rule {
	rule, _ := services.Of[Rule](tx)
	return rule
}
