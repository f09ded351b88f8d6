package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster/clocks"
)

// statusPoller polls the other members for their status. Their responses also reveal whether this node was removed or is a clone.
type statusPoller struct {
	cfg     *Config
	life    *lifecycle
	times   *clocks.Keeper
	members *membership
	prober  *prober

	removed atomic.Bool // see Node.Dismissed
	names   sync.Map    // member id to node name, both strings
}

// pollMembers requests the status of the other members, and returns the responses that arrive within d. If a majority says that
// this node is a clone, it halts. If the voters say that it was removed, it handles that (removed.go).
//
// Read replicas count in neither case, because all that this node knows may be gone, and nor does a silent member of another site.
//
// A response ages while pollMembers waits for slower ones, or while this process is paused, so that wait is added to the times in
// it. A response that is read after d is dropped, because its age is unknown.
func (rc *statusPoller) pollMembers(ctx context.Context, d time.Duration) []Status {
	answers, removed := rc.askMembers(ctx, d)
	if removed {
		rc.handleRemoval()
	}
	return answers
}

// askMembers does the work of pollMembers, and halts a clone too, but leaves this node's removal to its caller.
func (rc *statusPoller) askMembers(ctx context.Context, d time.Duration) (answers []Status, removed bool) {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	began := rc.cfg.Clock.Monotonic()
	var (
		mu      sync.Mutex
		arrived []time.Duration // when each response arrived
		twins   []error
		voters  voterResponses
		lasting int
		asked   sync.WaitGroup
	)
	for _, m := range rc.members.all() {
		if m.ID == rc.cfg.ID {
			continue
		}
		asked.Go(func() {
			s, err := rc.prober.status(ctx, m)
			at := rc.cfg.Clock.Monotonic()
			mu.Lock()
			defer mu.Unlock()
			if !IsReader(m.ID) && (!rc.cfg.isRemote(m.ID) || err == nil || errors.Is(err, ErrTwin)) {
				lasting++
			}
			if m.Voter {
				voters.add(err)
			}
			switch {
			case errors.Is(err, ErrTwin) && !IsReader(m.ID):
				twins = append(twins, err)
			case err == nil && at-began <= d: // other errors mean that the member is unreachable
				rc.names.Store(s.ID, s.Name)
				answers, arrived = append(answers, s), append(arrived, at)
			}
		})
	}
	asked.Wait()
	if len(twins) > lasting/2 {
		rc.life.halt(twins[0])
	}
	for i := range answers {
		answers[i].age(rc.cfg.Clock.Monotonic() - arrived[i])
	}
	return answers, voters.proveRemoval()
}

// age advances the times in s by d.
func (s *Status) age(d time.Duration) {
	if s.Time != 0 {
		s.Time = s.Time.Add(d)
	}
	if s.Wall != 0 {
		s.Wall = s.Wall.Add(d)
	}
}
