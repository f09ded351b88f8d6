package cluster

import (
	"context"
	"errors"
	"sync"
	"time"
)

// askMembers asks the other members how they are, and returns what came within d. Most of them may say instead that this node is a
// copy of another, and then it halts. Most voters may say that it is no member any more (dismissed.go).
//
// Readers count for neither: all that this node knows of may be gone. And a node that is catching up does not know the newest members yet.
//
// The times in the answers are those of the moment of the return. An answer may have waited for a slower one, or for this process,
// if that was stopped. One that is read after d is dropped, because nobody knows how old it is.
func (n *Node) askMembers(ctx context.Context, d time.Duration) []Status {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	began := n.cfg.Clock.Monotonic()
	var (
		mu              sync.Mutex
		answers         []Status
		arrived         []time.Duration // when each answer did
		twins           []error
		gone            int
		voters, lasting int
		asked           sync.WaitGroup
	)
	for _, m := range n.Members() {
		if m.ID == n.cfg.ID {
			continue
		}
		if m.Voter {
			voters++
		}
		if !IsReader(m.ID) {
			lasting++
		}
		asked.Go(func() {
			s, err := n.cfg.Transport.Status(ctx, m.Peer)
			at := n.cfg.Clock.Monotonic()
			mu.Lock()
			defer mu.Unlock()
			switch {
			case errors.Is(err, ErrTwin) && !IsReader(m.ID):
				twins = append(twins, err)
			case errors.Is(err, ErrRemoved) && m.Voter:
				gone++
			case err == nil && at-began <= d: // who is away has nothing to say
				n.names.Store(s.ID, s.Name)
				answers, arrived = append(answers, s), append(arrived, at)
			}
		})
	}
	asked.Wait()
	if len(twins) > lasting/2 {
		n.halt(twins[0])
	}
	if gone > voters/2 {
		n.leave()
	}
	for i := range answers {
		answers[i].age(n.cfg.Clock.Monotonic() - arrived[i])
	}
	return answers
}

// age moves the times that s tells on by d.
func (s *Status) age(d time.Duration) {
	if s.Time != 0 {
		s.Time = s.Time.Add(d)
	}
	if s.Wall != 0 {
		s.Wall = s.Wall.Add(d)
	}
}
