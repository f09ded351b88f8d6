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
func (n *Node) askMembers(ctx context.Context, d time.Duration) []Status {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	var (
		mu              sync.Mutex
		answers         []Status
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
			mu.Lock()
			defer mu.Unlock()
			switch {
			case errors.Is(err, ErrTwin) && !IsReader(m.ID):
				twins = append(twins, err)
			case errors.Is(err, ErrRemoved) && m.Voter:
				gone++
			case err == nil: // who is away has nothing to say
				n.names.Store(s.ID, s.Name)
				answers = append(answers, s)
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
	return answers
}
