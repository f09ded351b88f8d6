package core

import (
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A rate limit quota allows a number of requests per interval. Usage is stored in one replicated record per group, so the limit
// is cluster-wide. A commit for each request would cost more than most requests. So a node draws (reserves) a tenth of the rate
// at a time, and then admits that many requests locally.
//
// This makes the limit approximate. After a quiet interval, twice the rate may pass, as with any token bucket, plus a tenth for
// each node with an unused reservation. One node's reservation is unavailable to the others until the interval ends. A rate below
// 20 is reserved one request at a time, and is exact. If nothing can be reserved, because there is no quorum or the disk is
// nearly full, each node admits a tenth of the rate per second, since some requests can still be served then.

// drawSize returns how many requests a node reserves at once.
func drawSize(q *storev1.Quota) uint64 { return max(1, q.Rate/10) }

// drawTimeout limits how long a request waits for a reservation. After a timeout, the node makes no new attempt for the same
// duration.
const drawTimeout = time.Second

// rateLimiters hold this node's reservations. Safe for concurrent use.
type rateLimiters struct {
	clock Clock

	mu    sync.Mutex
	byKey map[string]*rateLimiter // by the key of the record in the ledger
	// Cluster time was at least at when this node's clock read seen. It advances between log entries, but views do not show that.
	at   fsm.LogTime
	seen time.Duration
}

// maxRateLimiters limits the number of rate limiters, because there may be one for each address.
const maxRateLimiters = 10_000

// A rateLimiter holds this node's reservation from one quota for one group. Its times are monotonic.
type rateLimiter struct {
	lock         chan struct{} // capacity 1: a lock for the other fields
	left         uint64        // reserved requests that are left
	until        time.Duration // when the reservation expires
	blockedUntil time.Duration // no new reservation can succeed before this time
	settings     rateSettings  // the quota's settings when this was reserved
}

// rateSettings are the settings of a quota. A reservation is void once they change.
type rateSettings struct {
	interval time.Duration // the time it takes to earn one request
	block    time.Duration // how long a caller that exceeds the rate is blocked
}

func rateSettingsOf(q *storev1.Quota) rateSettings {
	return rateSettings{refillInterval(q), q.BlockInterval.AsDuration()}
}

// of returns the rate limiter for a key. If there are too many, it drops them all, with their reservations.
func (m *rateLimiters) of(key fsm.Key) *rateLimiter {
	m.mu.Lock()
	defer m.mu.Unlock()
	found := m.byKey[string(key)]
	if found == nil {
		if len(m.byKey) >= maxRateLimiters {
			clear(m.byKey)
		}
		found = &rateLimiter{lock: make(chan struct{}, 1)}
		m.byKey[string(key)] = found
	}
	return found
}

// clusterTime estimates the current cluster time from that of a view.
func (m *rateLimiters) clusterTime(view fsm.LogTime) fsm.LogTime {
	m.mu.Lock()
	defer m.mu.Unlock()
	now := m.clock.Monotonic()
	if guess := m.at.Add(now - m.seen); view < guess {
		return guess
	}
	m.at, m.seen = view, now
	return view
}

// rateLimitFunc returns a function that counts a request for the rate limits on its path, once, however often the
// request runs.
func (p *Pipeline) rateLimitFunc(ctx context.Context, keys *keys) func(*tx, *plan) error {
	charged := false
	return func(t *tx, plan *plan) error {
		if charged || plan.free || t.Tokens.Who.Root() {
			return nil
		}
		path := plan.access.Path
		quotas, err := t.Quotas.Bounding(quotas.RateLimit, path)
		if q := partnerRate(t, plan); q != nil {
			quotas = slices.Insert(quotas, 0, q)
		}
		if err != nil || len(quotas) == 0 {
			return err
		}
		charged = true
		// Check grouped quotas first, so that a caller whom one of them rejects does not use up a quota that all callers share.
		slices.SortStableFunc(quotas, func(a, b *storev1.Quota) int { return strings.Compare(b.GroupBy, a.GroupBy) })
		for _, q := range quotas {
			key, err := t.Quotas.GroupKey(txn.SpaceRate, q, t.Tokens.Claimant().Group(q.GroupBy))
			if err != nil {
				return err
			}
			if err := p.checkRate(ctx, keys, q, key); err != nil {
				return err
			}
		}
		return nil
	}
}

// checkRate admits one request, or rejects it at once.
func (p *Pipeline) checkRate(ctx context.Context, keys *keys, q *storev1.Quota, key fsm.Key) error {
	m := p.rateLimiters.of(key)
	select {
	case m.lock <- struct{}{}:
		defer func() { <-m.lock }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	now := p.rateLimiters.clock.Monotonic()
	if m.settings != rateSettingsOf(q) { // the quota has changed, and may now allow more
		m.left, m.blockedUntil, m.settings = 0, 0, rateSettingsOf(q)
	}
	if m.left == 0 || now >= m.until {
		if now < m.blockedUntil {
			return rateExceeded(q, m.blockedUntil-now)
		}
		drawing, cancel := context.WithTimeout(ctx, drawTimeout)
		drawn, wait, err := p.draw(drawing, keys, q, key)
		late := drawing.Err() != nil && ctx.Err() == nil
		cancel()
		switch {
		case late, errors.Is(err, fsm.ErrNotDone), errors.Is(err, fsm.ErrUnknown):
			now = p.rateLimiters.clock.Monotonic() // the draw may have waited for a quorum
			m.left, m.until, m.blockedUntil = drawSize(q), now+drawTimeout, now+drawTimeout
		case err != nil:
			return err
		case drawn == 0:
			m.blockedUntil = now + wait
			return rateExceeded(q, wait)
		default:
			m.left, m.until = drawn, now+q.Interval.AsDuration()
		}
	}
	m.left--
	return nil
}

func rateExceeded(q *storev1.Quota, after time.Duration) *Error {
	e := quotas.Exceeded(quotas.RateLimit, q, after)
	e.Settled = true
	if partner, ok := strings.CutPrefix(q.Name, "partner:"); ok { // the name of a stored quota has no colon
		e.Hint = "try again after the stated time, or ask your sponsor to raise the limit: conclave share partner update " + partner + " --rate N"
	}
	return e
}

// draw reserves as much as the quota allows, up to drawSize. If that is nothing, wait says when to try again.
func (p *Pipeline) draw(ctx context.Context, keys *keys, q *storev1.Quota, key fsm.Key) (drawn uint64, wait time.Duration, err error) {
	if p.writable() != nil {
		return 0, 0, fsm.ErrNotDone
	}
	err = p.commitUnlogged(ctx, keys, func(t *tx) (err error) {
		drawn, wait, err = p.rateLimiters.stageDraw(t, q, key)
		return err
	})
	return drawn, wait, err
}

// stageDraw stages a reservation. If the rate is exceeded and the quota has a block interval, it instead stages blocking the
// group on all nodes.
func (m *rateLimiters) stageDraw(t *tx, q *storev1.Quota, key fsm.Key) (drawn uint64, wait time.Duration, err error) {
	r, value, err := t.Read(key)
	if err != nil {
		return 0, 0, err
	}
	now := m.clusterTime(t.View.Time())
	earned := now // the time by which all reservations are earned back
	if r != nil {
		before := readDrawn(value)
		if before.terms == rateSettingsOf(q) {
			earned = max(earned, before.earned)
			if before.blocked > now {
				return 0, time.Duration(before.blocked - now), nil
			}
		}
	}
	after := drawnRecord{terms: rateSettingsOf(q)}
	drawn, wait = allowance(q, time.Duration(earned-now))
	switch {
	case drawn > 0:
		earned = earned.Add(time.Duration(drawn) * refillInterval(q))
	case after.terms.block == 0:
		return 0, wait, nil
	default:
		wait = max(wait, after.terms.block)
		after.blocked = now.Add(wait)
	}
	after.earned = earned
	lease, err := t.RandomKey(txn.SpaceExpiry)
	if err != nil {
		return 0, 0, err
	}
	// The record may expire once all reservations are earned back, because it then carries no information.
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: lease, TTL: time.Duration(max(earned, after.blocked) - t.View.Time()), State: fsm.LeaseActive})
	return drawn, wait, t.Put(key, after.bytes(), lease)
}

// A drawnRecord is the stored usage of a quota by one group.
type drawnRecord struct {
	earned  fsm.LogTime // when all reservations are earned back
	terms   rateSettings
	blocked fsm.LogTime // until when the group is blocked; 0: it is not
}

// bytes encodes the record. It leaves out blocking where the quota does not use it, as earlier releases did.
func (d drawnRecord) bytes() []byte {
	p := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(d.earned)), uint64(d.terms.interval))
	if d.terms.block == 0 {
		return p
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(p, uint64(d.terms.block)), uint64(d.blocked))
}

// readDrawn decodes the output of bytes. It treats anything else as an unused quota.
func readDrawn(p []byte) (d drawnRecord) {
	if len(p) != 16 && len(p) != 32 {
		return d
	}
	d.earned, d.terms.interval = fsm.LogTime(binary.BigEndian.Uint64(p)), time.Duration(binary.BigEndian.Uint64(p[8:]))
	if len(p) == 32 {
		d.terms.block, d.blocked = time.Duration(binary.BigEndian.Uint64(p[16:])), fsm.LogTime(binary.BigEndian.Uint64(p[24:]))
	}
	return d
}

// refillInterval returns the time in which a quota earns one request.
func refillInterval(q *storev1.Quota) time.Duration {
	return q.Interval.AsDuration() / time.Duration(q.Rate)
}

// allowance returns how many requests may be reserved now, given that earlier reservations are earned back after debt. If none
// may, it returns how long to wait.
func allowance(q *storev1.Quota, debt time.Duration) (n uint64, wait time.Duration) {
	free := q.Interval.AsDuration() - debt
	if free < refillInterval(q) {
		return 0, refillInterval(q) - free
	}
	return min(uint64(free/refillInterval(q)), drawSize(q)), 0
}
