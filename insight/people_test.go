package insight_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/insight"
)

// An identity's first use is rounded down to the hour, so it can seem older than the cluster's usage records.
func TestNarrowerPolicyNamesThePeriodThatWasRecorded(t *testing.T) {
	now := time.Date(2026, 1, 1, 18, 57, 0, 0, time.UTC)
	report := insight.Identity{
		Now: now, UsesSince: now.Add(-3 * time.Minute),
		Who: "userpass/dev", First: now.Truncate(time.Hour),
		Narrower: `path "secret/data/app" { capabilities = ["read"] }`,
	}
	var text strings.Builder
	report.Sheet().Text(&text)
	if want := "recorded in 3 minutes"; !strings.Contains(text.String(), want) {
		t.Errorf("the report lacks %q:\n%s", want, &text)
	}
}
