package insight_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/insight"
)

func TestSummaryHasNoCountsBeforeTheFirstScan(t *testing.T) {
	report := insight.Summary{Pending: true}
	var text strings.Builder
	report.Sheet().Text(&text)
	if got := text.String(); strings.Contains(got, "stored secrets") || !strings.Contains(got, "scan has not finished") {
		t.Errorf("want only the note about the scan, got:\n%s", got)
	}
}
