package incidentview

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

func randomIncident(dice *rand.Rand) *incident.Incident {
	text := func() string {
		return strings.Repeat([]string{"word ", "é/", "\x1b[2J\n"}[dice.IntN(3)], 1+dice.IntN(60))
	}
	i := &incident.Incident{ID: dice.IntN(3), Target: incident.Target{Kind: incident.OfIdentity, Name: text()}}
	covered := assessment.Of()
	for n := range dice.IntN(8) {
		covered.Omit(fmt.Sprint(n), "%s", text())
		i.Scope.Gaps = append(i.Scope.Gaps, text())
	}
	i.Scope.Coverage = new(covered.Summary())
	for range dice.IntN(200) {
		s := incident.Step{Kind: incident.Kinds[dice.IntN(len(incident.Kinds))], Target: text(), State: incident.States[dice.IntN(len(incident.States))]}
		s.Stamp.Note = text()
		if s.Kind == incident.Revert || s.Kind == incident.Review {
			s.Changes = &[]incident.Change{{Path: text(), By: text(), What: text(), Advice: text()}}
		}
		if dice.IntN(4) == 0 {
			s.Asks = text()
		}
		i.Steps = append(i.Steps, s)
	}
	return i
}

func TestOverviewFitsAndLosesNoStep(t *testing.T) {
	for seed := range uint64(200) {
		i := randomIncident(rand.New(rand.NewPCG(seed, 0)))
		o := Of(i)
		var text strings.Builder
		o.Text(&text)
		lines := strings.Split(strings.TrimSuffix(text.String(), "\n"), "\n")
		tooWide := slices.ContainsFunc(lines, func(line string) bool { return utf8.RuneCountInString(line) > width })
		if len(lines) > MaxLines || tooWide || strings.Contains(text.String(), "\x1b") {
			t.Fatalf("seed %d:\n%s", seed, &text)
		}
		counts := map[int]int{}
		for _, g := range o.Groups {
			if !g.Minor && !strings.Contains(text.String(), g.Title) {
				t.Errorf("seed %d: the group %q is not shown", seed, g.Title)
			}
			for _, item := range g.Items {
				for _, n := range item.Steps {
					counts[n]++
				}
			}
		}
		for n, s := range i.Steps {
			if !s.Settled() && counts[n+1] != 1 {
				t.Errorf("seed %d: step %d is in %d groups", seed, n+1, counts[n+1])
			}
		}
	}
}

func TestNumbersHaveRanges(t *testing.T) {
	if got := (Item{Steps: []int{1, 3, 4, 5, 9, 10}}).Numbers(); got != "1,3-5,9-10" {
		t.Error(got)
	}
}
