package cluster

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
)

// forwardGroups is how many groups of batches a follower may have in flight to the leader. The state machine's sessions make
// their order irrelevant.
const forwardGroups = 8

// forward is the single goroutine that sends a follower's queued batches to the leader, in groups.
func (pr *proposer) forward() {
	slots := make(chan struct{}, forwardGroups)
	for {
		select {
		case <-pr.forwards.wake:
		case <-pr.life.stop:
			return // waiting callers also see that the node has stopped
		}
		select {
		case slots <- struct{}{}:
		case <-pr.life.stop:
			return // waiting callers also see that the node has stopped
		}
		gather()
		items := pr.forwards.take()
		l := pr.leadership.now()
		if len(items) == 0 || l.peer.ID == "" {
			answerAll(items, ReplyNotLeader)
			<-slots
			continue
		}
		pr.life.spawn(func() {
			defer func() { <-slots }()
			pr.forwardGroup(l, items)
		})
	}
}

// minForwardRate is the minimum bandwidth assumed between nodes, in bytes per second.
const minForwardRate = 1 << 20

// forwardTimeout returns the time allowed for items to reach the leader, and from there a quorum.
func forwardTimeout(items []*item) time.Duration {
	size := 0
	for _, i := range items {
		size += len(i.raw)
	}
	return 2 * time.Duration(size/minForwardRate) * time.Second
}

// forwardGroup sends items to the leader l. If the leader changes, the call is abandoned at once and the items are resent to the
// new one.
func (pr *proposer) forwardGroup(l *leader, items []*item) {
	// The group waits for the entry in flight and for its own, each of which takes up to two syncs. If the call gave up earlier, so
	// would each repetition.
	commits := 2 * time.Duration(pr.members.fittedVoteTime.Load())
	ctx, cancel := context.WithTimeout(pr.life.ctx, pr.cfg.RPCTimeout+commits+forwardTimeout(items))
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	batches, items := pr.pack(items)
	if len(items) == 0 {
		return
	}
	replies, err := pr.cfg.Transport.Propose(traced(ctx, items), pr.cfg.reach(l.peer), batches)
	switch {
	case errors.Is(err, fsm.ErrNotDone):
		answerAll(items, ReplyNotLeader)
	case err != nil || len(replies) != len(items):
		answerAll(items, ReplyUnknown)
	default:
		results := make([]fsm.Result, len(items))
		for k, i := range items {
			results[k] = replies[k].Result
			i.answer <- outcome{code: replies[k].Code, results: results[k : k+1]}
		}
	}
}

// traced adds the trace spans of items to ctx, so that the leader can continue them. It returns ctx itself if no item is traced.
func traced(ctx context.Context, items []*item) context.Context {
	if !slices.ContainsFunc(items, func(i *item) bool { return i.span.On() }) {
		return ctx
	}
	parents := make([]string, len(items))
	for k, i := range items {
		parents[k] = i.span.Parent()
	}
	return span.WithParents(ctx, parents)
}
