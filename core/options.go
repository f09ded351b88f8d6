package core

import (
	"cmp"
	"context"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/core/internal/handover"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/seal"
)

// Pipeline executes requests. pipeline.go has their stages. Safe for concurrent use.
type Pipeline struct {
	gate              *Gate
	ledger            Ledger
	rand              io.Reader
	views             *views
	writeLocks        *writeLocks
	idempotencyLeases *idempotencyLeases
	rateLimiters      *rateLimiters
	queues            *queues // of external systems
	pacer             *requestPacer
	throttles         *queues // see throttle.go
	budget            *burstBudget
	writable          func() error
	wall              func() time.Time
	cleanup           cleanup.Rule
	jobsStopped       func() string
	neededBySettings  func() map[string]string
	removalWait       time.Duration

	failureLimiter *failureLimiter
	watches        *watches
	metrics        *requestMetrics
	others         *inquiry.Desk
	handover       *handover.Node

	storageLimits       StorageLimits
	idempotencyAccounts *idempotencyAccounts
}

// Options configures a Pipeline. The fields after Writable are optional.
type Options struct {
	Gate   *Gate
	Ledger Ledger
	Clock  Clock
	Rand   io.Reader
	// Writable returns an error while the node's disk is nearly full, which rejects requests that add data.
	Writable func() error
	// MaxInFlight is how many concurrent requests each transport admits. 0: 4096.
	MaxInFlight int
	// Overloaded, if not nil, is called for each request that is rejected to keep a part of MaxInFlight for others.
	Overloaded func()
	// MaxFailures is how many unauthenticated calls may fail per second and address. 0: 100.
	MaxFailures int
	// StorageLimits limits what one identity stores without a policy that allows it.
	StorageLimits StorageLimits
	// LocalReads is how long a node without contact to a leader may serve reads from its own state. 0: indefinitely.
	LocalReads time.Duration
	// Others sends queries to the other members. nil: there are none. NewPipeline registers the rekey topic with it.
	Others *inquiry.Desk
	// StoreRootKey makes this node's auto-unseal copies of the root key of next durable, before a rekey is committed. nil: it has none.
	StoreRootKey func(ctx context.Context, next *seal.Barrier) error
	// WallClock is the median of the members' wall clocks; see engine.Call.Wall.
	WallClock func() time.Time
	// Cleanup decides when engines may delete data by its age. nil: always.
	Cleanup cleanup.Rule
	// JobsStopped returns why no leader runs background jobs although this node serves requests, or "". nil: one always does.
	JobsStopped func() string
	// NeededBySettings returns the API paths of the records that this node's configuration names, each with its setting. nil: none.
	NeededBySettings func() map[string]string
	// RemovalWait is how long a synchronous revocation waits for external systems. 0: 5 seconds.
	RemovalWait time.Duration
	// Behind reports whether this node hears from a leader, but has failed to keep up with it for d. nil: it never does.
	Behind func(d time.Duration) bool
}

func NewPipeline(o Options) *Pipeline {
	throttles := newThrottles()
	counts := newRequestMetrics(o.Gate.catalog)
	starter, _ := o.Ledger.(readStarter)
	o.Ledger = timeoutLedger{timedLedger{o.Ledger, &counts.commits}}
	p := &Pipeline{
		gate: o.Gate, ledger: o.Ledger, rand: o.Rand, writeLocks: newWriteLocks(), queues: newQueues(), throttles: throttles, pacer: newRequestPacer(),
		writable: o.Writable, wall: o.WallClock, cleanup: o.Cleanup, jobsStopped: o.JobsStopped, neededBySettings: o.NeededBySettings,
		views:             &views{ledger: o.Ledger, starter: starter, clock: o.Clock, localReads: o.LocalReads},
		idempotencyLeases: newIdempotencyLeases(o.Ledger, o.Clock, o.Rand),
		rateLimiters:      &rateLimiters{clock: o.Clock, byKey: map[string]*rateLimiter{}},

		removalWait:    cmp.Or(o.RemovalWait, defaultRemovalWait),
		budget:         newBurstBudget(o, throttles),
		failureLimiter: newFailureLimiter(o.Clock, o.MaxFailures),
		metrics:        counts,
		others:         o.Others,
		handover:       &handover.Node{Desk: o.Others, Barrier: o.Gate.Barrier, Store: o.StoreRootKey},

		storageLimits: o.StorageLimits, idempotencyAccounts: newIdempotencyAccounts(o.Clock),
	}
	if o.Others != nil {
		if o.Others.Topics == nil {
			o.Others.Topics = map[string]inquiry.Answerer{}
		}
		o.Others.Topics[handover.Topic] = inquiry.With(p.handover.Answer)
	}
	p.watches = newWatches(o.Ledger, func() (*fsm.View, error) {
		if _, err := p.gate.open(); err != nil {
			return nil, err
		}
		return p.views.local()
	})
	p.watches.behind = o.Behind
	return p
}
