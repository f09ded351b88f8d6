package secretsync

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/network/throttle"
)

// This file lets a delivery wait for the destination's rate limit, and continue where it has stopped.

// shortPause is the longest pause that a request waits for. A delivery is scheduled for the end of a longer one.
const shortPause = 5 * time.Second

// postpone schedules a throttled delivery for the end of the destination's pause. That is committed, so a new leader waits too. The entry
// stays pending, and counts as failing once it has waited as long as failingAlert.
func (s *session) postpone(c *engine.Call, e *entry, throttled error) error {
	left, _ := s.client.Paused()
	if e.Problem != syncapi.Failing {
		e.setProblem(c, syncapi.Pending, "")
	} else if left == 0 {
		return throttled
	}
	c.Timely()
	c.Wake(s.deliveryWake(e.Path, max(left, time.Second)))
	e.Why = throttled.Error()
	if c.Now().Add(left).Sub(e.Since) <= failingAlert {
		return s.put(c, e)
	}
	e.Problem = syncapi.Failing
	return errors.Join(s.put(c, e), s.alert(c, "has been failing for a while, because of the destination's rate limit"))
}

// digestOf identifies the values of a delivery.
func digestOf(wanted []destination.Object) string {
	var values strings.Builder
	for _, o := range wanted {
		fmt.Fprintf(&values, "%q %s\n", o.Name, destination.Digest(o.Value))
	}
	return destination.Digest(engine.Secret(values.String()))
}

// A progress is how far a delivery has come that takes several attempts. It goes through the secret's names in their order.
type progress struct {
	After  string `json:"after"`  // the last name that is done
	Values string `json:"values"` // their digestOf
	// Mixed means that the values have changed on the way. It still goes on to the end, or frequent writes would starve the last names.
	Mixed bool `json:"mixed,omitempty"`
}

// resumes reports whether all nodes know a progress.
func resumes(c *engine.Call) bool {
	return level(c) >= levels.SyncProgress
}

const (
	// An attempt reads readStep names at a time, and writes what it has read after readTime.
	readStep, readTime = 10, 5 * time.Second
	// resumeWith is how many changed names an attempt reads that continues an earlier one. At a throttled destination it can write only a few.
	resumeWith = 3
)

// readOn reads the names that an attempt compares. The first attempt reads all if its time allows, so that a conflict stops it before any write.
func (s *session) readOn(ctx context.Context, e *entry, seen *snapshot) error {
	names, began := e.allNames(seen.wanted), time.Now()
	if e.Progress != nil {
		names = slices.DeleteFunc(names, func(name string) bool { return name <= e.Progress.After })
	}
	seen.remotes = map[string]destination.Remote{}
	for batch := range slices.Chunk(e.nextFew(names, seen.wanted), readStep) {
		remotes, err := destination.GetAll(ctx, s.driver, batch, true)
		if err != nil && (len(seen.remotes) == 0 || !throttle.Is(err)) {
			return err
		} else if err != nil {
			break
		}
		maps.Copy(seen.remotes, remotes)
		if time.Since(began) > readTime {
			break
		}
	}
	if len(seen.remotes) < len(names) {
		seen.stopped = names[len(seen.remotes)-1]
	}
	return nil
}

// nextFew shortens the names of a resumed delivery.
func (e *entry) nextFew(names []string, wanted []destination.Object) []string {
	changed := 0
	for i, name := range names {
		if o := e.Objects[name]; o == nil || !slices.ContainsFunc(wanted, func(w destination.Object) bool {
			return w.Name == name && destination.Digest(w.Value) == o.Digest
		}) {
			changed++
		}
		if e.Progress != nil && changed == resumeWith {
			return names[:i+1]
		}
	}
	return names
}

// reach records that the names up to one are done with these values.
func (e *entry) reach(c *engine.Call, name, values string) {
	if resumes(c) {
		e.Progress = &progress{name, values, e.mixed(values)}
	}
}

func (e *entry) mixed(values string) bool {
	return e.Progress != nil && (e.Progress.Mixed || e.Progress.Values != values)
}

// proceed ends an attempt that has made all its changes. It finishes the delivery, unless names are left.
func (s *sync) proceed(c *engine.Call, e *entry, a *attempt, now source) error {
	switch {
	case a.stopped != "":
		e.reach(c, a.stopped, a.values)
	case e.mixed(a.values):
		e.Progress = nil
	default:
		e.Progress = nil
		return s.finish(c, e, *a.from, now)
	}
	c.Wake(s.deliveryWake(e.Path, 0))
	return s.put(c, e)
}

// allNames returns the names that a secret has or had, sorted.
func (e *entry) allNames(wanted []destination.Object) (names []string) {
	for name := range e.Objects {
		names = append(names, name)
	}
	for _, o := range wanted {
		names = append(names, o.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}
