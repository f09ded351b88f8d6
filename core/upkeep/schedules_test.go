package upkeep_test

import (
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/upkeep"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A schedule is due one interval after its last start. After a failure it is due sooner, with a backoff that never exceeds the
// interval. If its node died mid-run, it is due immediately.
func TestWhenASnapshotIsDue(t *testing.T) {
	began := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	ended := began.Add(10 * time.Second)
	for _, c := range []struct {
		name     string
		interval time.Duration
		failures uint32
		ends     bool
		want     time.Time // zero: now
	}{
		{"it has succeeded", 24 * time.Hour, 0, true, began.Add(24 * time.Hour)},
		{"its node has died", 24 * time.Hour, 0, false, time.Time{}},
		{"its node has died after failures", 24 * time.Hour, 3, false, time.Time{}},
		{"it has failed", 24 * time.Hour, 1, true, ended.Add(time.Minute)},
		{"it has failed twice", 24 * time.Hour, 2, true, ended.Add(2 * time.Minute)},
		{"it has failed six times", 24 * time.Hour, 6, true, ended.Add(32 * time.Minute)},
		{"it has failed seven times", 24 * time.Hour, 7, true, ended.Add(time.Hour)},
		{"it has failed for a year", 24 * time.Hour, 9000, true, ended.Add(time.Hour)},
		{"it has failed, and comes often", 30 * time.Minute, 9000, true, ended.Add(30 * time.Minute)},
	} {
		s := &storev1.SnapshotSchedule{Interval: durationpb.New(c.interval),
			Runs: &storev1.SnapshotRuns{StartedAt: timestamppb.New(began), Failures: c.failures}}
		if c.ends {
			s.Runs.EndedAt = timestamppb.New(ended)
		}
		if got := upkeep.NextSnapshot(s); !got.Equal(c.want) {
			t.Errorf("%s: it is due at %v, want %v", c.name, got, c.want)
		}
	}
	if got := upkeep.NextSnapshot(&storev1.SnapshotSchedule{Interval: durationpb.New(time.Hour)}); !got.IsZero() {
		t.Errorf("a new schedule is due at %v, want now", got)
	}
}
