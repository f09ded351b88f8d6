package safeguard

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/audit/assessment"
)

func passedReport() *Report {
	r := &Report{}
	for _, name := range Names() {
		r.Safeguards = append(r.Safeguards, Status{Name: name, State: OK, Assessment: assessment.Of().Summary()})
	}
	return r
}

func TestReportPassesOnlyIfEachSafeguardWasExamined(t *testing.T) {
	incomplete := assessment.Of("auth/ldap/").Summary()
	for name, c := range map[string]struct {
		change func(*Report)
		want   assessment.Verdict
		words  string
	}{
		"complete":        {func(*Report) {}, assessment.Passed, ""},
		"accepted":        {func(r *Report) { r.Safeguards[0].State = Accepted }, assessment.Passed, ""},
		"open":            {func(r *Report) { r.Safeguards[0].State = Open }, assessment.Failed, ""},
		"omission":        {func(r *Report) { r.Safeguards[0].Assessment = incomplete }, assessment.NotExamined, "auth/ldap/"},
		"unknown state":   {func(r *Report) { r.Safeguards[0].State = "later" }, assessment.NotExamined, Names()[0]},
		"missing check":   {func(r *Report) { r.Safeguards = r.Safeguards[1:] }, assessment.NotExamined, "lacks this check"},
		"no assessment":   {func(r *Report) { r.Safeguards[0].Assessment = assessment.Summary{} }, assessment.NotExamined, "does not say"},
		"open and unsaid": {func(r *Report) { r.Safeguards[0] = Status{Name: Names()[0], State: Open} }, assessment.Failed, "does not say"},
		"later check": {func(r *Report) {
			r.Safeguards = append(r.Safeguards, Status{Name: "later", State: "later", Assessment: assessment.Of().Summary()})
		}, assessment.NotExamined, "later"},
	} {
		r := passedReport()
		c.change(r)
		if got := r.Result(); got.Verdict() != c.want || !strings.Contains(fmt.Sprint(got.Omissions()), c.words) {
			t.Errorf("%s: got %s with %v, want %s with %q", name, got.Verdict(), got.Omissions(), c.want, c.words)
		}
	}
	if got := (*Report)(nil).Result().Verdict(); got != assessment.NotExamined {
		t.Errorf("a missing report is %s", got)
	}
}

func TestCompleteShowsNothingOfAnEarlierReleaseAsOK(t *testing.T) {
	r := &Report{Safeguards: []Status{{Name: AdminMFA, State: OK}, {Name: Backups, State: Open}}}
	r.Complete()
	if got, want := r.Tally(), fmt.Sprintf("1 of %d safeguards are open, %d not examined", len(Names()), len(Names())-1); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if r.Assessment.Verdict != assessment.Failed || !slices.IsSorted(Names()) {
		t.Errorf("the verdict is %s, and the names are %v", r.Assessment.Verdict, Names())
	}
}
