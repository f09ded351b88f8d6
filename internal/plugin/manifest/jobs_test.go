package manifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

func TestOmissionsOfJobs(t *testing.T) {
	wakes, waker := Job{Name: "a", Does: "works", Reach: Inside, When: "often"}, Hooks{Waker: struct{ engine.Waker }{}}
	polled := Job{Name: "b", Does: "works", Reach: Inside, Every: time.Second}
	for want, m := range map[string]Manifest{
		"<nil>":                      {Jobs: []Job{wakes}, Hooks: waker},
		"does not declare Jobs":      {},
		"backups does not declare":   Join(Manifest{Name: "backups"}),
		"needs engine.Waker":         {Jobs: []Job{wakes}},
		"engine.Waker needs a job":   {Jobs: []Job{}, Hooks: waker},
		"needs Name, Does and Reach": {Jobs: []Job{{Name: "a", Does: "works", When: "often"}}, Hooks: waker},
		"declared twice":             {Jobs: []Job{wakes, wakes}, Hooks: waker},
		"either Every or When":       Join(Manifest{Jobs: []Job{polled.At(0)}}),
		"must schedule wake-ups":     {Jobs: []Job{polled}},
	} {
		var f faults
		if m.checkJobs(&f); len(f) > 1 || !strings.Contains(fmt.Sprint(errors.Join(f...)), want) {
			t.Errorf("got %v, want %s", f, want)
		}
	}
}

func TestJobOfAWakeUp(t *testing.T) {
	m := Manifest{Jobs: []Job{{Name: "acme", When: "x", Reason: "challenge"}, {Name: "tidy", When: "x"}, {Name: "polled", Every: 1}}}
	for reason, want := range map[string]string{"challenge/1": "acme", engine.WentBack: "tidy"} {
		if got := m.JobOf(reason).Name; got != want {
			t.Errorf("%q belongs to %q, want %q", reason, got, want)
		}
	}
}
