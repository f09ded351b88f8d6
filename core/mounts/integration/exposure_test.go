package integration_test

import (
	"maps"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// leaky is an engine that reports leaked secrets.
type leaky struct {
	coretest.TimeEngine
	knows engine.Exposure
}

func (l leaky) Exposure(*engine.Call) (engine.Exposure, error) { return l.knows, nil }

// Leaked secrets are summed across mounts, with the oldest of all. If no engine looks for them, the count is absent, not zero.
func TestExposureOfAllMounts(t *testing.T) {
	t.Parallel()
	day := func(n int) time.Time { return time.Date(2026, 3, n, 0, 0, 0, 0, time.UTC) }
	o := coretest.NewWith(t, map[string]engine.Backend{
		"some":  leaky{knows: engine.Exposure{Risks: map[string]int{"high": 2, "low": 1}, Oldest: day(7)}},
		"older": leaky{knows: engine.Exposure{Risks: map[string]int{"high": 3}, Oldest: day(5)}},
		"newer": leaky{knows: engine.Exposure{Risks: map[string]int{"low": 4}, Oldest: day(9)}},
		"none":  leaky{},
	})
	for _, step := range []struct {
		mount, kind string
		want        engine.Exposure
	}{
		{"", "", engine.Exposure{}},
		{"a", "none", engine.Exposure{Risks: map[string]int{}}},
		{"b", "some", engine.Exposure{Risks: map[string]int{"high": 2, "low": 1}, Oldest: day(7)}},
		{"c", "older", engine.Exposure{Risks: map[string]int{"high": 5, "low": 1}, Oldest: day(5)}},
		{"d", "newer", engine.Exposure{Risks: map[string]int{"high": 5, "low": 5}, Oldest: day(5)}},
		{"e", "none", engine.Exposure{Risks: map[string]int{"high": 5, "low": 5}, Oldest: day(5)}},
	} {
		if step.mount != "" {
			o.Must(o.Root, write, "sys/mounts/"+step.mount, `{"type": "`+step.kind+`"}`)
		}
		got, err := o.Pipeline.Exposure(t.Context())
		if err != nil || !maps.Equal(got.Risks, step.want.Risks) || (got.Risks == nil) != (step.want.Risks == nil) || !got.Oldest.Equal(step.want.Oldest) {
			t.Errorf("with a mount of the type %q more, it is %+v, want %+v: %v", step.kind, got, step.want, err)
		}
	}
}
