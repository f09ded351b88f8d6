package cluster

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
)

// retryPause is the delay before a rejected or unanswered batch is resent, unless the leader changes first.
const retryPause = 20 * time.Millisecond

// The proposer gets batches into the log: directly if this node is the leader (order.go), and otherwise by forwarding them
// (forward.go).
type proposer struct {
	cfg         *Config
	life        *lifecycle
	raft        *raftHandle
	applyWait   *applyWait
	leadership  *leadership
	members     *membership
	space       *diskSpace
	eligibility *eligibility

	sessions *sessions
	load     *load
	orders   *queue // batches to append, when this node is the leader
	forwards *queue // batches to forward, when another node is the leader
}

// Propose commits b and returns the state machine's result. It sets Session, Sequence and Answered on a copy, and neither
// modifies nor retains *b.
//
// There are three outcomes. Done: a Result from an entry that is durable on a quorum; a follower's own state machine may still be
// behind Result.Index. Not done: an error that matches fsm.ErrNotDone (ErrNoLeader, ErrOverloaded, …). Unknown: an error that
// matches fsm.ErrUnknown. Propose retries internally, with the same sequence number, until ctx ends.
func (n *Node) Propose(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	return n.proposer.submit(ctx, b)
}

func (pr *proposer) submit(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	size := b.EstimatedSize()
	if err := pr.allowed(size); err != nil {
		return fsm.Result{}, err
	}
	if err := pr.load.admit(size); err != nil {
		return fsm.Result{}, err
	}
	defer pr.load.release(size)
	if b.Upkeep() && pr.cfg.Machine.FeatureLevel() >= levels.Signed {
		d, err := pr.deliver(ctx, fsm.EncodeBatch(b), false)
		return d.result, err
	}
	for {
		s, err := pr.sessions.get(ctx)
		if err != nil {
			return fsm.Result{}, err
		}
		d, err := pr.proposeIn(ctx, s, b)
		if err != nil {
			return fsm.Result{}, err
		}
		switch d.result.Code {
		case fsm.SessionUnknown:
			pr.sessions.lost(s)
			// This attempt had no effect, but an earlier one, sent while the session was still valid, may have.
			if d.unresolved {
				return fsm.Result{}, fmt.Errorf("proposing batch: its session expired while the outcome of an earlier attempt was unknown: %w", fsm.ErrUnknown)
			}
		case fsm.Forgotten:
			return fsm.Result{}, fmt.Errorf("proposing batch: its result is no longer stored: %w", fsm.ErrUnknown)
		default:
			return d.result, nil
		}
	}
}

// allowed rejects a batch that is too large for some member.
func (pr *proposer) allowed(size int) error {
	if limit := fsm.BatchLimit(pr.cfg.Machine.FeatureLevel()); size > limit {
		return &fsm.TooLargeError{Bytes: size, Limit: limit}
	}
	return nil
}

// proposeIn sends a copy of b with the next sequence number of s.
func (pr *proposer) proposeIn(ctx context.Context, s *session, b *fsm.Batch) (delivery, error) {
	sequence, answered, ok := s.begin()
	if !ok {
		return delivery{}, pr.load.overloaded()
	}
	defer s.end(sequence)
	c := *b
	c.Session, c.Sequence, c.Answered = s.id, sequence, answered
	raw := fsm.EncodeBatch(&c)
	if err := pr.allowed(len(raw)); err != nil {
		return delivery{}, err
	}
	// A batch that cannot be decoded would halt every replica. A bug that produces one must fail only its own request.
	level := pr.cfg.Machine.FeatureLevel()
	if _, err := fsm.ValidateBatch(raw); err != nil || len(b.Guards) > fsm.GuardLimit(level) {
		return delivery{}, &fsm.BatchError{Guards: len(b.Guards), Operations: len(b.Operations), Level: level, Cause: cmp.Or(err, fsm.ErrLevel)}
	}
	return pr.deliver(ctx, raw, true)
}

// delivery is the outcome of sending an encoded batch. unresolved means that an earlier attempt has an unknown outcome.
type delivery struct {
	result     fsm.Result
	unresolved bool
}

// maxUnsigned limits how often a batch is resent because the state machine rejected its signature. That happens once when this
// node has not yet learned of a new signing key.
const maxUnsigned = 3

// deliver sends raw, unchanged on every attempt, until it gets a result or ctx ends. If sign is set and the state machine
// requires signatures, it signs the batch.
func (pr *proposer) deliver(ctx context.Context, raw RawBatch, sign bool) (delivery, error) {
	var d delivery
	led, unsigned := false, 0
	for {
		l, err := pr.leadership.wait(ctx, pr.life.stop)
		if err != nil {
			return d, undelivered(err, led, d.unresolved)
		}
		led = true
		to := pr.forwards
		if l.term != nil {
			to = pr.orders
		}
		i := newItem(raw, 1)
		i.ours, i.span = sign, span.Of(ctx)
		if !to.put(i) {
			if !d.unresolved {
				return d, pr.load.overloaded()
			}
		} else {
			got := pr.await(ctx, i)
			if got.code == ReplyDone {
				d.result = got.results[0]
				if unsigned++; !outdated(d.result) || unsigned == maxUnsigned {
					return d, nil
				}
				if err := pr.applyWait.wait(ctx, pr.life.stop, d.result.Index); err != nil {
					return d, undelivered(err, led, d.unresolved)
				}
				continue
			}
			if err := d.note(got); err != nil {
				return d, err
			}
		}
		pr.leadership.pause(ctx, l, retryPause)
	}
}

// outdated reports whether the state machine required a signature that this node did not know about. The batch was not applied,
// and never will be in that form.
func outdated(r fsm.Result) bool { return r.Code == fsm.Refused && r.Reason == fsm.RefusedUnsigned }

// note records an attempt that returned no result. An error ends the delivery.
func (d *delivery) note(o outcome) error {
	if o.err != nil {
		return undelivered(o.err, true, d.unresolved)
	}
	switch o.code {
	case ReplyUnknown:
		d.unresolved = true
	case ReplyOverloaded:
		if !d.unresolved {
			return &OverloadedError{RetryAfter: overloadHint}
		}
	case ReplyNoRoom:
		if !d.unresolved {
			return fmt.Errorf("proposing batch: %w", ErrNoRoom)
		}
	case ReplyMalformed:
		if !d.unresolved {
			return fmt.Errorf("proposing batch: the leader cannot read it: %w", fsm.ErrNotDone)
		}
		return fmt.Errorf("proposing batch: the leader cannot read it: %w", fsm.ErrUnknown)
	}
	return nil
}

// await waits for the outcome of a queued item.
func (pr *proposer) await(ctx context.Context, i *item) outcome {
	select {
	case o := <-i.answer:
		return o
	case <-ctx.Done():
	case <-pr.life.stop:
	}
	if i.withdraw() {
		return outcome{code: ReplyNotLeader}
	}
	select {
	case o := <-i.answer: // the outcome arrived at the same moment
		return o
	default:
		return outcome{code: ReplyUnknown}
	}
}

// undelivered returns the error for a delivery that was aborted by err.
func undelivered(err error, led, unresolved bool) error {
	switch {
	case unresolved:
		return fmt.Errorf("proposing batch: %w: %w", fsm.ErrUnknown, err)
	case led:
		return fmt.Errorf("proposing batch: %w: %w", fsm.ErrNotDone, err)
	}
	return fmt.Errorf("proposing batch: %w: %w", ErrNoLeader, err)
}

// overloadHint is the suggested retry delay: the usual time for a full queue to drain by half, at 10,000 batches per second or
// more.
const overloadHint = 200 * time.Millisecond

// load limits the batches that this node's callers have in flight.
type load struct {
	maxBatches, maxBytes int

	mu             sync.Mutex
	batches, bytes int
}

func (l *load) admit(size int) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.batches >= l.maxBatches || l.bytes+size > l.maxBytes {
		return l.overloaded()
	}
	l.batches++
	l.bytes += size
	return nil
}

func (l *load) release(size int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.batches--
	l.bytes -= size
}

func (l *load) overloaded() error { return &OverloadedError{RetryAfter: overloadHint} }
