package pairs

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/auth/approle"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// world is a cluster, its databases, and the expected state of both.
type world struct {
	options   Options
	sim       *testcluster.Sim
	databases *databases
	backends  []*database.Backend // of all processes of all nodes
	upgraded  atomic.Bool
	open      context.Context // canceled before the cluster stops
	shut      context.CancelFunc
	upkeep    sync.WaitGroup
	snapshot  []byte
	toRevoke  []credential // to be revoked while the actions run

	restarting chan struct{}                       // a lock for restarting a node; a mutex would block virtual time
	withheld   atomic.Pointer[testcluster.Replica] // the node that gets no key shares, or nil

	mu         sync.Mutex
	rng        *rand.Rand        // guarded by mu
	found      []string          // guarded by mu
	shares     []string          // guarded by mu; the key holders' newest shares
	offered    []string          // guarded by mu; from a rekey whose outcome is still unknown
	verified   uint32            // guarded by mu; their generation, if they are from a rekey
	root       redact.Bytes      // guarded by mu; the generated root token
	minDataKey uint32            // guarded by mu; after a rewrap, the oldest data key that any value may use
	without    bool              // guarded by mu; the database mount was disabled
	values     map[string]acked  // guarded by mu; by path
	restoredAt uint64            // guarded by mu; the index of the restore, or 0
	ended      []credential      // guarded by mu
	removed    []string          // guarded by mu; removed members
	grants     map[string][]byte // guarded by mu; each node's last response to a key request
}

// acked is a value with the index at which it was acknowledged.
type acked struct {
	value string
	index uint64
}

// A credential is a token or similar that is valid until it is revoked.
type credential struct {
	what string
	// end revokes it. If nil, one of the actions does.
	end func(*world) error
	// refused checks that a node rejects it.
	refused func(w *world, r *testcluster.Replica) error
}

func (w *world) report(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.found = append(w.found, fmt.Sprintf(format, args...))
}

func (w *world) draw(n int) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.rng.IntN(n)
}

// newWorld starts and populates a cluster. With upgrade, one node runs the previous release. With peers, unsealing by peers is
// available.
func newWorld(o Options, rng *rand.Rand, upgrade, peers bool) (*world, error) {
	w := &world{options: o, rng: rng, databases: newDatabases(o.omit), values: map[string]acked{}, grants: map[string][]byte{},
		restarting: make(chan struct{}, 1)}
	w.upgraded.Store(!upgrade)
	w.open, w.shut = context.WithCancel(context.Background())
	o.seams.Peers = w.watchPeers
	var err error
	w.sim, err = testcluster.New(testcluster.Options{Seed: o.Seed, Mount: w.mount, Lead: w.lead, Logger: o.Logger, Seams: o.seams, Peers: peers,
		Knows: func(node string) uint64 {
			if node == last && !w.upgraded.Load() {
				return beforeUpgrade
			}
			return 0
		}})
	if err != nil {
		return nil, err
	}
	w.shares = w.sim.Shares()
	for i := range w.sim.Replicas {
		w.upkeep.Go(func() { w.followSeal(i) })
	}
	if err := w.populate(); err != nil {
		return nil, errors.Join(fmt.Errorf("furnishing the cluster: %w", err), w.close())
	}
	return w, nil
}

// last is the node that is upgraded last.
const last = "n2"

// mount adds the engines that the actions need to the simulation's defaults.
func (w *world) mount(to core.Catalog) {
	w.mu.Lock()
	defer w.mu.Unlock()
	b := database.New(w.databases)
	w.backends = append(w.backends, b)
	to.Engines[b.Type()], to.Auth[approle.Backend{}.Type()] = b, approle.Backend{}
}

// close stops the cluster and its background goroutines.
func (w *world) close() error {
	w.shut()
	w.upkeep.Wait()
	err := w.sim.Close()
	for _, b := range w.backends {
		b.Close()
	}
	return err
}

// jobInterval is the interval of the leader's background jobs.
const jobInterval = 50 * time.Millisecond

// lead runs the leader's background jobs, as package server does.
func (w *world) lead(ctx context.Context, p *testcluster.Process) {
	now := func() time.Time { return p.Node.Now().Time() }
	d := duties.New(p.Pipeline, now, w.options.Logger)
	var work sync.WaitGroup
	work.Go(func() {
		duties.NewUndoer(p.Pipeline, now, w.options.Logger, duties.Pace{Look: jobInterval, First: jobInterval, Most: time.Second}).Run(ctx)
	})
	work.Go(func() { d.Rewrap(ctx, jobInterval) })
	work.Go(func() { d.ChangeGossipKey(ctx, followers{w}, jobInterval) })
	work.Go(func() { d.ChangeAuthority(ctx, followers{w}, jobInterval) })
	work.Wait()
}

// followSeal makes a node adopt the newest keys, as package server does. It also unseals a node that restarted before the newest
// key shares were known.
func (w *world) followSeal(place int) {
	for w.open.Err() == nil {
		if backoff.Sleep(w.open, 20*jobInterval) != nil {
			return
		}
		r := w.sim.Replicas[place]
		p := r.Process()
		if p == nil {
			continue
		}
		if p.Gate.Sealed() {
			w.mu.Lock()
			both := [][]string{w.shares, w.offered}
			w.mu.Unlock()
			for _, shares := range both {
				if len(shares) > 0 && p.Gate.Sealed() && w.withheld.Load() != r {
					trying, cancel := context.WithTimeout(w.open, time.Second)
					_ = r.UnsealWith(trying, shares) // it tries again in a second
					cancel()
				}
			}
			continue
		}
		if within, leave, ok := p.Enter(w.open); ok {
			err := p.Pipeline.FollowSeal(within) // it tries again in a second
			leave()
			if errors.Is(err, txn.ErrLeftBehind) {
				_ = p.Gate.Close() // closing the cluster reports any error
			}
		}
	}
}

// operatorTimeout is how long an operator retries, in virtual time.
const operatorTimeout = 3 * time.Minute

// retryOnNodes calls do on each running node in turn, until it succeeds or fails permanently.
func (w *world) retryOnNodes(do func(context.Context, *testcluster.Process) error) error {
	deadline := time.Now().Add(operatorTimeout)
	at := w.draw(len(w.sim.Replicas))
	for {
		at++
		err := testcluster.ErrDown
		if p := w.sim.Replicas[at%len(w.sim.Replicas)].Process(); p != nil {
			ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
			if within, leave, ok := p.Enter(ctx); ok {
				if err = do(within, p); !leave() && err == nil {
					err = testcluster.ErrDown // the process died before it responded
				}
			}
			cancel()
		}
		if err == nil || final(err) || time.Now().After(deadline) {
			return err
		}
		<-time.After(10 * time.Millisecond)
	}
}

// catchUp waits until a node has applied everything acknowledged so far.
func catchUp(ctx context.Context, p *testcluster.Process) error {
	index, err := p.Node.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return p.Node.WaitApplied(ctx, index)
}

// final reports whether an error is permanent.
func final(err error) bool {
	if _, ok := errors.AsType[errAgain](err); ok {
		return true
	}
	var told *core.Error
	if !errors.As(err, &told) || told.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN {
		return false
	}
	switch told.Reason {
	case conclavev1.Reason_REASON_INVALID, conclavev1.Reason_REASON_UNAUTHENTICATED, conclavev1.Reason_REASON_DENIED, conclavev1.Reason_REASON_NOT_FOUND:
		return true
	}
	return false
}

// request sends a request as root, and retries under one idempotency key until it gets a definite result.
func (w *world) request(verb engine.Verb, path string, body map[string]any) (reply *core.Reply, err error) {
	w.mu.Lock()
	q := core.Request{Verb: verb, Path: path, IdempotencyKey: fmt.Sprintf("%016x", w.rng.Uint64())}
	w.mu.Unlock()
	if verb == engine.VerbRead || verb == engine.VerbList {
		q.IdempotencyKey = ""
	}
	if body != nil {
		if q.Raw, err = json.Marshal(body); err == nil {
			q.Input.Body, err = engine.ParseBody(q.Raw)
		}
		if err != nil {
			return nil, err
		}
	}
	err = w.retryOnNodes(func(ctx context.Context, p *testcluster.Process) error {
		reply, err = p.Pipeline.Serve(ctx, w.sim.Root(), q)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return reply, nil
}

// field reads a field of a response.
func field[T any](r *core.Reply, name string) (value T, err error) {
	raw, err := json.Marshal(r.Data)
	var all map[string]any
	if err == nil {
		err = json.Unmarshal(raw, &all)
	}
	value, ok := all[name].(T)
	if !ok && err == nil {
		err = fmt.Errorf("the answer has no %T in %q", value, name)
	}
	return value, err
}

// followers is the view of the members that the leader's background jobs need.
type followers struct{ *world }

// Members implements duties.Followers.
func (f followers) Members() (ids []string) {
	for _, r := range f.sim.Replicas {
		ids = append(ids, r.ID)
	}
	return ids
}

// Revisions implements duties.Followers. An unsealed member uses the revision that it has applied.
func (f followers) Revisions(context.Context) map[string]fsm.Revision {
	all := map[string]fsm.Revision{}
	for _, r := range f.sim.Replicas {
		if p := r.Process(); p != nil && !p.Gate.Sealed() {
			all[r.ID], _ = p.Machine.Applied()
		}
	}
	return all
}
