package views

import (
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/insight"
)

func TestEachReportIsInOneTab(t *testing.T) {
	var got, want []string
	for _, tab := range insightTabs {
		for _, r := range tab.Reports {
			got = append(got, r.Name)
		}
	}
	for _, q := range insight.Questions {
		want = append(want, q.Name)
	}
	slices.Sort(got)
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("the tabs have %v, want %v", got, want)
	}
}
