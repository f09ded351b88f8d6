package manifest

import (
	"strings"
	"time"
)

// A Job is work that the leader does without a request. Either it is polled, with Every, or it consists of the wake-ups that a backend
// schedules, with When. A restored copy skips the polled jobs that reach Outside, and one of those delivers all wake-ups.
type Job struct {
	// Name labels the job in metrics, logs and alerts, so it never changes.
	Name string
	// Does describes it in the manual, such as "rotates the data key".
	Does  string
	Reach Reach

	// Every is the shortest pause between two runs. Only a feature of sys/ can have such a job, because the server implements it.
	Every time.Duration
	// AtOnce means that a new leader does not pause before the first run.
	AtOnce bool

	// When describes the schedule of wake-ups, such as "when a rotation is due".
	When string
	// Reason is the beginning of their engine.Wake.For. One job of each Waker has "", and gets those that no other job has.
	Reason string
}

// Reach says whether a job contacts external systems.
type Reach uint8

const (
	Inside Reach = iota + 1
	Outside
)

// At returns the job with another interval.
func (j Job) At(every time.Duration) Job {
	j.Every = every
	return j
}

// JobOf returns the job to which a wake-up belongs. It is zero for a backend without a manifest.
func (m *Manifest) JobOf(reason string) (found Job) {
	for _, j := range m.Jobs {
		if j.When != "" && strings.HasPrefix(reason, j.Reason) && len(j.Reason) >= len(found.Reason) {
			found = j
		}
	}
	return found
}
