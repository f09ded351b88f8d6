package checklist

import (
	"errors"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/audit/assessment"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// schedules is a cluster with these snapshot schedules.
type schedules struct {
	steps.API
	names []string
}

func (s schedules) List(string) ([]string, error) { return s.names, nil }

func TestBackupsStepAgreesWithSafeguard(t *testing.T) {
	const unreadable = ""
	nightly := []string{"nightly"}
	for _, c := range []struct {
		state     string
		schedules []string
		done      bool
		detail    string
	}{
		{safeguard.OK, nightly, true, "nightly"},
		{safeguard.Open, nil, false, ""},
		{safeguard.Open, nightly, false, "No verified snapshot yet from nightly"},
		{safeguard.Accepted, nil, true, "Accepted by an exception"},
		{unreadable, nightly, true, "nightly"},
		{unreadable, nil, false, ""},
	} {
		report := func() (safeguard.Report, error) {
			if c.state == unreadable {
				return safeguard.Report{}, errors.New("unsupported path")
			}
			return safeguard.Report{Safeguards: []safeguard.Status{{Name: safeguard.Backups, State: c.state}}}, nil
		}
		done, detail, err := (&cluster{API: schedules{names: c.schedules}, report: report}).backups()
		if done != c.done || detail != c.detail || err != nil {
			t.Errorf("got %v, %q, %v; want %+v", done, detail, err, c)
		}
	}
}

var errUnsupported = errors.New("unsupported path")

// earlierRelease is a cluster that has no route but, perhaps, the report of the safeguards.
type earlierRelease struct {
	steps.Client
	report *safeguard.Report
}

func (earlierRelease) Missing(error) bool            { return false }
func (earlierRelease) Refusal(error) steps.Refusal   { return steps.Invalid }
func (earlierRelease) List(string) ([]string, error) { return nil, errUnsupported }

func (c earlierRelease) Read(_ string, out any) error {
	if report, is := out.(*safeguard.Report); is && c.report != nil {
		*report = *c.report
		return nil
	}
	return errUnsupported
}

func TestStepsThatTheServerLacksAreNotExamined(t *testing.T) {
	unsaid := &safeguard.Report{Safeguards: []safeguard.Status{{Name: safeguard.AdminMFA, State: safeguard.OK}}}
	for _, report := range []*safeguard.Report{nil, unsaid} {
		list, err := Read(earlierRelease{report: report}, func(error) bool { return false })
		if err != nil {
			t.Fatal(err)
		}
		for _, s := range list {
			if s.Done || !s.NotExamined || s.Detail == "" {
				t.Errorf("got %+v, want a step that is not examined, with the reason", s)
			}
		}
		if got := Result(list).Verdict(); got != assessment.NotExamined {
			t.Errorf("the verdict is %s", got)
		}
	}
}
