package testmanifest

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func TestOmissionsOfJobs(t *testing.T) {
	wakes, waker := manifest.Job{Name: "a", Does: "works", Reach: manifest.Inside, When: "often"}, manifest.Hooks{Waker: struct{ engine.Waker }{}}
	polled := manifest.Job{Name: "b", Does: "works", Reach: manifest.Inside, Every: time.Second}
	for want, m := range map[string]manifest.Manifest{
		"<nil>":                      {Jobs: []manifest.Job{wakes}, Hooks: waker},
		"does not declare Jobs":      {},
		"backups does not declare":   manifest.Join(manifest.Manifest{Name: "backups"}),
		"needs engine.Waker":         {Jobs: []manifest.Job{wakes}},
		"engine.Waker needs a job":   {Jobs: []manifest.Job{}, Hooks: waker},
		"needs Name, Does and Reach": {Jobs: []manifest.Job{{Name: "a", Does: "works", When: "often"}}, Hooks: waker},
		"declared twice":             {Jobs: []manifest.Job{wakes, wakes}, Hooks: waker},
		"either Every or When":       manifest.Join(manifest.Manifest{Jobs: []manifest.Job{polled.At(0)}}),
		"must schedule wake-ups":     {Jobs: []manifest.Job{polled}},
	} {
		var f faults
		checkJobs(&f, &m)
		if len(f) > 1 || !strings.Contains(fmt.Sprint(errors.Join(f...)), want) {
			t.Errorf("got %v, want %s", f, want)
		}
	}
}
