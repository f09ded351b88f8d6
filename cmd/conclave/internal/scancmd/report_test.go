package scancmd

import (
	"testing"

	"github.com/conclave-secrets/conclave/scan"
)

// The inventory hears what the store has said of a value: one in its grace period is not reported as current.
func TestReportedStanding(t *testing.T) {
	for standing, want := range map[scan.Standing]string{
		scan.Current: "current", scan.Grace: "grace", scan.Dead: "old", scan.Kept: "current", scan.Unknown: "none", scan.Unasked: "",
	} {
		var f scan.Finding
		f.Store.State = standing
		if got := reported(&f).Store.State; got != want {
			t.Errorf("%q is reported as %q, want %q", standing, got, want)
		}
	}
}
