package cluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/cluster/entries"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// A Node is one replica. Its methods may be called concurrently; each returns
// when its context ends at the latest.
//
// It constructs its components (assemble.go), starts and ends leader terms (leaderterm.go), and delegates calls. No component
// refers back to the Node.
type Node struct {
	cfg     Config
	started time.Time
	life    *lifecycle

	// hashicorp/raft, and the stores and transport that it uses.
	raft      *raftHandle
	transport *trackedTransport
	disk      *disk
	entries   *entries.Log
	images    *snapshots
	applier   *applier

	// Components that only hold state.
	applyWait   *applyWait
	committed   *committedConfig
	leadership  *leadership
	members     *membership
	links       *links
	space       *diskSpace
	receiving   *snapshotTracker
	times       *clocks.Keeper
	pace        *slewedClock
	offset      *clocks.Offset
	clusterTime *clusterClock

	// Components that act.
	eligibility *eligibility
	proposer    *proposer
	reads       *reads
	heartbeats  *heartbeats
	elector     *elector
	manager     *memberManager
	jobs        *leaderJobs
	poller      *statusPoller
	prober      *prober
	comparer    *comparer
	epochs      *epochs
	sites       *siteWatch
	rollback    *rollbackGuard
	history     *historyGuard
}

// Start starts a replica from its stores and connects it to the others through the transport. ctx limits only the startup; the
// node runs until Close. The caller still owns the stores, the state machine and the transport, and closes them after Close.
func Start(ctx context.Context, cfg Config) (*Node, error) {
	cfg.fill()
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	if err := checkLogComplete(&cfg); err != nil {
		return nil, err
	}
	if err := CheckNotRolledBack(cfg.Stable); err != nil {
		return nil, err
	}
	if err := replayCommitted(&cfg); err != nil {
		return nil, fmt.Errorf("starting node %s: %w", cfg.ID, err)
	}
	promised, err := promised(cfg.Stable)
	if err != nil {
		return nil, fmt.Errorf("starting node %s: %w", cfg.ID, err)
	}
	nothing, err := storesEmpty(&cfg)
	if err != nil {
		return nil, fmt.Errorf("starting node %s: %w", cfg.ID, err)
	}
	n := assemble(cfg)
	if err := n.epochs.load(); err != nil {
		return nil, fmt.Errorf("starting node %s: %w", cfg.ID, err)
	}
	if err := n.loadCommitted(); err != nil {
		return nil, fmt.Errorf("starting node %s: %w", cfg.ID, err)
	}
	removed, err := storedRemoval(cfg.Stable)
	if err != nil {
		return nil, fmt.Errorf("starting node %s: %w", cfg.ID, err)
	}
	n.saveAtStart()
	if cfg.Member && nothing {
		promised = missesAll
		lost := &rejoinWait{leaders: make(chan Peer, 1)}
		n.eligibility.rejoining.Store(lost)
		n.life.spawn(func() { n.eligibility.rejoin(lost) })
	}
	n.eligibility.promised.Store(promised)
	n.transport.inbox = make(chan raft.RPC)
	n.epochs.inbox = n.transport.inbox
	if promised > 0 && promised < missesAll {
		n.life.spawn(n.eligibility.awaitLostEntries)
	}
	notify := make(chan bool, 16)
	if err := n.startRaft(ctx, notify); err != nil {
		n.life.end(ErrClosed)
		return nil, fmt.Errorf("starting node %s: %w", cfg.ID, err)
	}
	n.rollback.begin()
	close(n.raft.started)
	if removed {
		n.poller.removed.Store(true)
		n.life.halt(ErrRemoved)
	}
	n.run(notify)
	cfg.Transport.Serve(handler{n})
	return n, nil
}

// run starts the goroutines that need Raft.
func (n *Node) run(notify <-chan bool) {
	n.life.spawn(n.heartbeats.receive)
	n.life.spawn(n.filterRPCs)
	seen := make(chan raft.Observation, 1)
	n.raft.RegisterObserver(raft.NewObserver(seen, false, func(o *raft.Observation) bool {
		_, ok := o.Data.(raft.LeaderObservation)
		return ok
	}))
	for _, run := range []func(){
		n.proposer.order, n.proposer.forward, n.reads.readRounds, n.comparer.compareStates,
		n.elector.watchLeaderSilence, n.snapshotOnGrowth, n.watchClocks, n.sites.run, n.prober.run,
		func() { n.history.askVoters(n.members) },
		func() { n.followLeader(seen) },
		func() { n.runLeadership(notify) },
	} {
		n.life.spawn(run)
	}
}

// checkLogComplete rejects a log that ends before the applied state. Such a log was lost or replaced, along with the node's votes
// and acknowledgements (L10).
func checkLogComplete(cfg *Config) error {
	last, err := cfg.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("reading the end of the log: %w", err)
	}
	snapshots, err := cfg.Snapshots.List()
	if err != nil {
		return fmt.Errorf("listing snapshots: %w", err)
	}
	if len(snapshots) > 0 {
		last = max(last, snapshots[0].Index)
	}
	if index, _ := cfg.Machine.Applied(); index > last {
		return fmt.Errorf("log and snapshots end at %d, the state is at %d: %w", last, index, ErrAmnesia)
	}
	return nil
}

// startRaft starts hashicorp/raft on a separate goroutine, because a failed write exits the calling goroutine (see disk).
func (n *Node) startRaft(ctx context.Context, notify chan<- bool) error {
	rc := n.cfg.raftConfig(notify)
	rc.HeartbeatTimeout = n.eligibility.heartbeatTimeout()
	rc.ElectionTimeout = rc.HeartbeatTimeout
	stores := raftStores{
		log:       n.entries,
		stable:    &watchedStable{n.cfg.Stable, n.disk, &n.eligibility.newest},
		snapshots: n.images,
	}
	result := errors.New("writing the first state failed")
	done := make(chan struct{})
	go func() {
		defer close(done)
		result = n.buildRaft(rc, stores)
	}()
	select {
	case <-done:
		if result != nil && n.Halted() != nil {
			return n.Halted()
		}
		return result
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

type raftStores struct {
	log       *entries.Log
	stable    *watchedStable
	snapshots *snapshots
}

func (n *Node) buildRaft(rc *raft.Config, s raftStores) error {
	exists, err := raft.HasExistingState(s.log, s.stable, s.snapshots)
	if err != nil {
		return fmt.Errorf("looking for earlier state: %w", err)
	}
	if n.cfg.Bootstrap && !exists {
		if err := raft.BootstrapCluster(rc, s.log, s.stable, s.snapshots, n.transport, n.firstMembers()); err != nil {
			return fmt.Errorf("bootstrapping: %w", err)
		}
	}
	list, err := s.snapshots.List()
	if err != nil {
		return fmt.Errorf("listing snapshots: %w", err)
	}
	if len(list) > 0 {
		// The state machine persists its own state, so Raft must not restore it from a snapshot.
		index, _ := n.cfg.Machine.Applied()
		rc.NoSnapshotRestoreOnStart = index >= list[0].Index
		if isMarker(list[0]) && index < list[0].Index && !s.snapshots.beginsEpoch(list[0]) {
			return fmt.Errorf("the state is at %d, and was durable at %d: %w", index, list[0].Index, ErrStateLost)
		}
		n.applier.seen.Store(list[0].Index)
		s.snapshots.replaceWithMarker()
	}
	r, err := raft.NewRaft(rc, n.applier, s.log, s.stable, s.snapshots, n.transport)
	if err != nil {
		return fmt.Errorf("starting raft: %w", err)
	}
	n.raft.Raft = r
	n.eligibility.newest.raise(r.CurrentTerm()) // the term from before the restart
	return nil
}

func (n *Node) firstMembers() raft.Configuration {
	voters := n.cfg.Voters
	if len(voters) == 0 {
		voters = []Peer{{n.cfg.ID, string(n.cfg.Transport.LocalAddr())}}
	}
	var c raft.Configuration
	for _, v := range voters {
		c.Servers = append(c.Servers, raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(v.ID), Address: raft.ServerAddress(v.Address)})
	}
	return c
}

// endRaft shuts Raft down promptly, so that a halted replica neither votes nor acknowledges entries while its process is still
// running. It first waits briefly for an entry in flight, which completes at the latest when leadership is lost: after Shutdown,
// Raft might never complete it (L15).
func (n *Node) endRaft() {
	select {
	case <-n.raft.started:
	default:
		return // Start will fail
	}
	go func() {
		waitGroupFor(&n.life.running, 2*n.cfg.HeartbeatTimeout)
		n.raft.Shutdown()
	}()
}

// Halted returns why the replica had to halt, or nil.
func (n *Node) Halted() error {
	if p := n.life.reason.Load(); p != nil {
		return *p
	}
	return nil
}

// Done is closed when the node was closed or has halted.
func (n *Node) Done() <-chan struct{} { return n.life.stop }

// Close stops the node. Acknowledged writes are durable, and pending calls fail. If ctx ends first, goroutines may remain.
func (n *Node) Close(ctx context.Context) error {
	n.life.once.Do(func() { n.life.end(ErrClosed) })
	n.cfg.Transport.Serve(nil)
	stopped := make(chan error, 1)
	go func() {
		waitGroupFor(&n.life.running, 2*n.cfg.HeartbeatTimeout)
		err := n.raft.Shutdown().Error()
		n.life.running.Wait()
		stopped <- err
	}()
	select {
	case err := <-stopped:
		return err
	case <-ctx.Done():
		return fmt.Errorf("closing node: %w", context.Cause(ctx))
	}
}

// waitGroupFor waits for g, but not longer than d.
func waitGroupFor(g *sync.WaitGroup, d time.Duration) {
	done := make(chan struct{})
	go func() {
		g.Wait()
		close(done)
	}()
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-done:
	case <-t.C:
	}
}

// Stats is a node's view of itself, for status output and metrics.
type Stats struct {
	ID      string
	State   string // Follower, Candidate, Leader or Shutdown
	Term    uint64
	Commit  uint64 // highest index known to be committed
	Applied uint64 // the state machine's applied index
	Last    uint64 // last index in the log
	Leader  Peer   // zero: none known
}

// Stats returns the current values. They are not an atomic snapshot.
func (n *Node) Stats() Stats {
	address, id := n.raft.LeaderWithID()
	return Stats{
		ID: n.cfg.ID, State: n.raft.State().String(), Term: n.raft.CurrentTerm(),
		Commit: n.raft.CommitIndex(), Applied: n.applyWait.at(), Last: n.raft.LastIndex(),
		Leader: Peer{string(id), string(address)},
	}
}

// IsLeader reports whether this node is the leader and ready to propose. The result may be stale by the time it is used.
func (n *Node) IsLeader() bool { return n.leadership.leads() }

// Snapshot takes a snapshot now and returns when it is durable. It does nothing if no entry was applied since the last one. Raft
// takes none during a leadership transfer, so Snapshot retries then.
func (n *Node) Snapshot(ctx context.Context) error {
	for {
		err := n.trySnapshot(ctx)
		if !errors.Is(err, raft.ErrLeadershipTransferInProgress) || ctx.Err() != nil {
			return err
		}
		backoff.Sleep(ctx, retryPause)
	}
}

func (n *Node) trySnapshot(ctx context.Context) error {
	done := make(chan error, 1)
	n.life.awaitFuture(func() { done <- n.raft.Snapshot().Error() })
	select {
	case err := <-done:
		if errors.Is(err, raft.ErrNothingNewToSnapshot) {
			return nil
		}
		return err
	case <-n.life.stop:
		return ErrClosed
	case <-ctx.Done():
		return fmt.Errorf("taking snapshot: %w", context.Cause(ctx))
	}
}

var _ raft.BatchingFSM = (*applier)(nil)
