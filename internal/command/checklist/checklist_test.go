package checklist

import (
	"errors"
	"testing"

	"github.com/conclave-secrets/conclave/internal/access/steps"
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
