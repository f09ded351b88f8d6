package client

import (
	"errors"
	"sync"
	"time"
)

var errClosed = errors.New("the client is closed")

func closedError(activity string) error {
	return &Error{Activity: activity, Reason: ReasonUnavailable, Outcome: OutcomeNotDone, Message: errClosed.Error(), cause: errClosed}
}

// Cooldown limits: a node that failed is tried last for this long, doubling with each consecutive failure.
const (
	minCooldown = 250 * time.Millisecond
	maxCooldown = 15 * time.Second
)

// A pool is the set of nodes, and remembers which one served last. It is safe for concurrent use.
type pool struct {
	nodes []*node // immutable
	tasks *tasks  // of all clients that share the pool
	sites siteFollower

	mu      sync.Mutex
	current int // index of the node that served last
}

// order returns every node in the order in which to try them: the one that served last, then those without a recent failure, then
// the rest. None is left out, so a node that came back is always found.
func (p *pool) order(now time.Time) []*node {
	p.mu.Lock()
	current := p.current
	p.mu.Unlock()

	var ready, cooling []*node
	for i := range p.nodes {
		n := p.nodes[(current+i)%len(p.nodes)]
		if n.cooling(now) {
			cooling = append(cooling, n)
		} else {
			ready = append(ready, n)
		}
	}
	return append(ready, cooling...)
}

func (p *pool) served(n *node) {
	n.mu.Lock()
	n.misses, n.retryAt = 0, time.Time{}
	n.mu.Unlock()

	p.mu.Lock()
	defer p.mu.Unlock()
	for i := range p.nodes {
		if p.nodes[i] == n {
			p.current = i
		}
	}
}

func (n *node) cooling(now time.Time) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return now.Before(n.retryAt)
}

// missed records that the node failed to serve a call.
func (n *node) missed(now time.Time) {
	n.mu.Lock()
	defer n.mu.Unlock()
	wait := min(maxCooldown, minCooldown<<min(n.misses, 10))
	n.misses++
	if at := now.Add(wait); at.After(n.retryAt) {
		n.retryAt = at
	}
}

// avoid records that the node has not responded at all. Unlike an error, that takes seconds to find out again, so the next call
// starts at another node, however late it comes.
func (p *pool) avoid(n *node, now time.Time) {
	n.mu.Lock()
	n.retryAt = now.Add(maxCooldown)
	n.mu.Unlock()
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.nodes[p.current] == n {
		p.current = (p.current + 1) % len(p.nodes)
	}
}

func (p *pool) close() error {
	p.tasks.close()
	var errs []error
	for _, n := range p.nodes {
		errs = append(errs, n.close())
	}
	return errors.Join(errs...)
}
