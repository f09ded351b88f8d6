package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/backup/keeper"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/core/oversight"
	"github.com/conclave-secrets/conclave/core/peers"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
	"github.com/conclave-secrets/conclave/transport/grpc"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// member holds the components of a node that belongs to a cluster.
type member struct {
	cfg    Config
	logger *slog.Logger
	id     *identity
	creds  *certs.Credentials

	state        *state.Store
	machine      *fsm.Machine
	log          *raftlog.Store
	transport    *peer.Transport
	node         *cluster.Node
	gossip       *gossip.Gossip
	gate         *core.Gate
	shares       shareRecords
	opener       *autoUnsealer
	byPeers      *peers.Opener
	peerQueries  *inquiry.Desk
	dir          *dataDir
	services     *grpc.Rooms
	anchorer     *auditAnchorer
	auditLog     *auditManager
	scrubber     *storeScrubber
	members      *memberList
	stateMetrics *stateMetrics
	readiness    readiness
	logSyncs     metrics.Histogram
	opened       []func() error // the components' close functions, in the order of opening
	saving       atomic.Int32   // snapshots that are being written for callers

	ofProcess func(context.Context) metrics.Samples // returns the metrics of the whole node
	clients   *connections

	lastNotice func() // stops watching for termination notices, after a final check; nil if there is no watch

	// Callbacks of earlier components use these later ones; nil: not open yet.
	nodeNow   atomic.Pointer[cluster.Node]
	gossipNow atomic.Pointer[gossip.Gossip]
	jobs      *jobs.Runner
	undoer    *duties.Undoer
	backups   *keeper.Keeper
	cleanup   *cleanup.Guard
	serving   chan struct{} // closed once undoer, rooms and byPeers are set
	// begun is closed once the cluster is fully set up. A cluster started from a snapshot must first be marked as a copy, or it
	// would drop the original's database users.
	begun chan struct{}

	savingMu   sync.Mutex                         // serializes writes to the next three fields and to the identity file, which stores them
	lastHeard  atomic.Pointer[[]otherNode]        // read for each message, without the lock
	gossipKeys atomic.Pointer[cluster.GossipKeys] // the keys that gossip uses
	trusts     atomic.Pointer[trust]

	follows atomic.Uint64 // the revision of trusts that this node has fully adopted

	joinedAt sync.Map // node id to the join index in its certificate, a uint64

	hasSites atomic.Bool // the members are in several sites

	leaving  atomic.Bool // this node has asked to leave the cluster
	removals pendingRemovals
	gone     atomic.Bool // this node knows that it is no longer a member
}

// ledger adapts the cluster node to core.Ledger.
type ledger struct {
	*cluster.Node
	machine *fsm.Machine
}

// Silence implements core.Ledger.
func (l ledger) Silence() time.Duration { return l.Apart() }

// View implements core.Ledger.
func (l ledger) View() (*fsm.View, error) {
	v, err := l.machine.View()
	if err == nil {
		v.AsOf(l.Present())
	}
	return v, err
}

// startMode says how a node enters its cluster.
type startMode int

const (
	startBootstrap    startMode = iota // a new cluster, with itself as the only member
	startJoin                          // a cluster that has just admitted it
	startExisting                      // a cluster that it belonged to before this start
	startFromSnapshot                  // a cluster recovered from the state in its data directory, without the other members
)

// openMember opens the components, from storage upwards. fatal is called once with an unrecoverable error.
func openMember(ctx context.Context, cfg Config, dir *dataDir, id *identity, c *certs.Credentials, l listeners, logger *slog.Logger, tracer *span.Tracer,
	numbers func(context.Context) metrics.Samples, clients *connections, as startMode, fatal func(error)) (*member, error) {
	m := &member{cfg: cfg, dir: dir, logger: logger, id: id, creds: c, ofProcess: numbers, clients: clients,
		serving: make(chan struct{}), begun: make(chan struct{})}
	if as == startExisting {
		m.readiness.failure = cluster.ErrNoLeader // until the first probe: a rolling restart must wait for this node
	} else {
		m.readiness.succeeded = time.Now() // the request that made it a member has just reached the leader
	}
	if as != startFromSnapshot {
		close(m.begun)
	}
	m.lastHeard.Store(&id.Others)
	m.gossipKeys.Store(id.gossipKeys())
	m.trusts.Store(id.trust())
	m.auditLog = &auditManager{dir: dir, file: cfg.Audit.File, config: cfg.Audit, id: id, name: cmp.Or(cfg.NodeName, id.NodeID), logger: logger,
		view: func() (*fsm.View, error) { return m.machine.View() }}
	m.gate, m.opener = core.NewGate(rand.Reader, cfg.Catalog, m.auditLog.open), newAutoUnsealer(cfg)
	m.openShareRecords()
	m.gate.RefuseWhile(m.checkNotFenced)
	for _, step := range []func() error{
		func() error { return dir.claim(id) },
		func() error { return m.openState(fatal) },
		m.openCleanup,
		func() error { return m.openTransport(c, l.peer, tracer) },
		func() error { return m.openNode(ctx, as, fatal) },
		func() error { return m.openGossip(ctx, c, l) },
	} {
		if err := step(); err != nil {
			if cerr := m.close(); cerr != nil {
				logger.Debug("closing after a failed start", "error", cerr) // usually the same error again
			}
			return nil, err
		}
	}
	m.openScrub(fatal)
	m.openComponents()
	return m, nil
}

// closeLater registers the close function of a component that was just opened.
func (m *member) closeLater(f func() error) { m.opened = append(m.opened, f) }

// runUntilClosed runs work in a goroutine until the member is closed or stop is called. Both wait for it to return. After a
// panic, work starts again.
func (m *member) runUntilClosed(work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	running.Go(func() { panics.Restart(ctx, m.logger, work) })
	stop = func() {
		cancel()
		running.Wait()
	}
	m.closeLater(func() error {
		stop()
		return nil
	})
	return stop
}

// close closes the components in reverse order.
func (m *member) close() error {
	defer m.auditLog.closeDisk()
	var errs []error
	for i := len(m.opened) - 1; i >= 0; i-- {
		errs = append(errs, m.opened[i]())
	}
	m.opened = nil
	return errors.Join(errs...)
}

func (m *member) openState(fatal func(error)) error {
	store, err := state.Open(filepath.Join(m.cfg.DataDir, stateDir), m.dir.disk.Files(),
		state.Options{CacheBytes: int64(m.cfg.Limits.CacheBytes), Fatal: func(err error) { fatal(m.explainHalt(err)) }, Logger: m.logger.With("part", "state")})
	if err != nil {
		return unusable(m.cfg.DataDir, stateDir, m.explainHalt(err))
	}
	m.state = store
	m.closeLater(store.Close)
	if m.machine, err = fsm.Open(store); err != nil {
		return unusable(m.cfg.DataDir, stateDir, m.explainHalt(err))
	}
	m.closeLater(func() error { return errors.Join(m.gate.Close(), m.machine.Flush(), m.machine.Close()) })
	return nil
}

func (m *member) openTransport(c *certs.Credentials, listener net.Listener, tracer *span.Tracer) (err error) {
	m.transport, err = peer.New(peer.Config{
		Listener: listener, Address: advertised(m.cfg.Peer, listener.Addr()), TLS: c.ForPeers(), Authorities: c.Authorities,
		Allowed: m.allowed, Verified: m.noteJoined, Homes: m.homes, Logger: m.logger.With("part", "peer"), Tracer: tracer,
	})
	if err == nil {
		m.closeLater(m.transport.Close)
	}
	return err
}

// homes returns another node's known addresses, from the Raft membership and from gossip.
func (m *member) homes(nodeID string) (addresses []string) {
	node := m.nodeNow.Load()
	if node == nil {
		return nil
	}
	if at, ok := node.HomeOf(nodeID); ok {
		addresses = append(addresses, at)
	}
	if at, ok := m.peerAddress(nodeID); ok && !slices.Contains(addresses, at) {
		addresses = append(addresses, at)
	}
	return addresses
}

func (m *member) openNode(ctx context.Context, as startMode, fatal func(error)) error {
	dir := filepath.Join(m.cfg.DataDir, raftDir)
	if err := vfs.MkdirAllSync(vfs.Default, dir); err != nil {
		return fmt.Errorf("creating log directory: %w", err)
	}
	snapshots, err := snapshot.New(filepath.Join(m.cfg.DataDir, snapshotDir), vfs.Default, snapshotRetain,
		snapshot.WithLogger(m.logger.With("part", "snapshot")))
	if err != nil {
		return err
	}
	m.closeLater(m.endBackups)
	newest := newestOf(snapshots)
	if err := m.openLog(dir, newest, fatal); err != nil {
		return err
	}
	if as == startFromSnapshot {
		if err := cluster.BeginAlone(m.machine, m.log, snapshots, m.self()); err != nil {
			return err
		}
	}
	if err := m.checkLog(ctx, snapshots, newest); err != nil {
		return err
	}
	m.node, err = cluster.Start(ctx, cluster.Config{
		ID: m.id.NodeID, Version: Version, Name: m.cfg.NodeName, Zone: m.cfg.Zone, Machine: m.machine, Log: m.log, Stable: m.log, Snapshots: snapshots,
		Transport: m.transport, Addresses: m.peerAddress, Room: m.dir.disk.HasRoom, Clock: systemClock(), Rand: rand.Reader,
		Logger: m.logger.With("part", "cluster"), Bootstrap: as == startBootstrap, Member: as == startExisting,
		Fatal:      func(reason error) { fatal(m.explainHalt(reason)) },
		Removed:    m.closeRemoved,
		JoinIndex:  m.joinIndex,
		Dismissed:  func() { m.handleRemoval(fatal) },
		Fenced:     m.fence,
		SaveFenced: m.saveFenced,
		GrantKeys:  m.grantKeys,
		Answer:     m.handlePeerQuery,
		Voters:     []cluster.Peer{m.self()},
		Unsealed:   func() bool { return !m.gate.Sealed() },
		ReadOnly:   m.readOnly,
		Signer:     core.Signer{Gate: m.gate, View: m.machine.View},
		Lead:       m.lead,
		Synced:     m.logSyncs.Observe,

		GossipKeys: func() cluster.GossipKeys { return *m.gossipKeys.Load() },
		Trust:      m.follows.Load,

		HeartbeatTimeout:  m.cfg.Raft.Heartbeat,
		SnapshotThreshold: m.cfg.Raft.SnapshotThreshold,
		SnapshotInterval:  m.cfg.Raft.SnapshotInterval,
		SnapshotRetain:    snapshotRetain,
		PromoteStable:     m.cfg.Raft.PromoteAfter,
		DutyInterval:      min(max(m.cfg.Raft.PromoteAfter, minJobInterval), time.Second),
		DeadAfter:         m.cfg.Raft.deadAfter(),
		ReaderDeadAfter:   m.cfg.Raft.DeadReaderThreshold,
		MinQuorum:         m.cfg.Raft.MinQuorum,
	})
	if errors.Is(err, cluster.ErrStateLost) {
		return lostState(m.cfg.DataDir, err)
	}
	if err != nil {
		return err
	}
	m.nodeNow.Store(m.node)
	m.closeRemoved() // those that connected while the node was starting
	m.closeLater(m.closeNode)
	return nil
}

// openLog opens the Raft log, which uses each format as soon as the feature level allows it.
func (m *member) openLog(dir string, newestSnapshot func() (uint64, error), fatal func(error)) (err error) {
	reached := func(level uint64) bool { return m.machine.FeatureLevel() >= level }
	m.log, err = raftlog.Open(dir, raftlog.Options{
		Fail:         fatal,
		MakeRoom:     m.dir.disk.Shrink,
		LastSnapshot: newestSnapshot,
		Journal:      func() bool { return !m.cfg.Raft.JournalDisable && reached(levels.Journal) },
		JournalVotes: func() bool { return reached(levels.JournalVotes) },
		FastSums:     func() bool { return reached(levels.FastSums) },
		Logger:       m.logger.With("part", "log"),
	})
	if err != nil {
		return unusable(m.cfg.DataDir, logFile, lostLog(m.cfg.DataDir, err))
	}
	m.closeLater(m.log.Close)
	m.log.SetRepair(m.fetchEntry)
	return nil
}

// newestOf returns a function that gives the index of the newest snapshot, or 0 if there is none.
func newestOf(snapshots raft.SnapshotStore) func() (uint64, error) {
	return func() (uint64, error) {
		list, err := snapshots.List()
		if err != nil || len(list) == 0 {
			return 0, err
		}
		return list[0].Index, nil
	}
}

// self returns this node as a peer of the others.
func (m *member) self() cluster.Peer {
	return cluster.Peer{ID: m.id.NodeID, Address: string(m.transport.LocalAddr())}
}

// lead runs the leader's background jobs until ctx is done.
func (m *member) lead(ctx context.Context) {
	for _, ready := range []chan struct{}{m.serving, m.begun} {
		select {
		case <-ready:
		case <-ctx.Done():
			return
		}
	}
	term := duties.Term{Version: Version, Undoer: m.undoer, Urgent: incidentIsOpen,
		Gossip: followers{m.members, revisionOfGossipKeys}, Trust: followers{m.members, revisionOfTrust}}
	sys.RunJobs(ctx, m.services.Pipeline, m.jobs, term, m.stateMetrics.surveys, m.backups)
}

// minJobInterval is the shortest interval of the leader's jobs.
const minJobInterval = 200 * time.Millisecond

// snapshotRetain is how many snapshots a node keeps.
const snapshotRetain = 2

// checkLog repairs the log (L11), and fails if the log was lost or replaced, because voting with it is unsafe (L10).
func (m *member) checkLog(ctx context.Context, snapshots raft.SnapshotStore, newestSnapshot func() (uint64, error)) error {
	if err := checkRecoveryFinished(m.cfg.DataDir, m.log); err != nil {
		return err
	}
	newest, err := newestSnapshot()
	if err != nil {
		return fmt.Errorf("listing snapshots: %w", err)
	}
	applied, _ := m.machine.Applied()
	if err := m.repairLog(ctx, max(applied, newest), snapshots); err != nil {
		return err
	}
	return lostLog(m.cfg.DataDir, m.log.CheckAgainst(applied, newest))
}

// lostLog adds advice for the operator if err means that acknowledged entries are lost.
func lostLog(dataDir string, err error) error {
	if errors.Is(err, raftlog.ErrAmnesia) {
		return &DataDirError{dataDir, "has lost part of its log: " + err.Error(), "mount or restore what is missing; " + regain}
	}
	return err
}

// lostState adds advice for the operator to cluster.ErrStateLost.
func lostState(dataDir string, err error) error {
	return &DataDirError{dataDir, "has lost part of its state: " + err.Error(), "if files were moved, put them back; " + regain}
}

// closeNode stops the Raft node. A leader first transfers leadership, which stalls writes for less time than an election.
func (m *member) closeNode() error {
	ctx, cancel := context.WithTimeout(context.Background(), m.cfg.ShutdownTimeout)
	defer cancel()
	if _, err := m.stepDown(ctx); err != nil {
		m.logger.Info("stopping without a leadership transfer", "error", err)
	}
	err := m.node.Close(ctx)
	if m.node.Dismissed() { // a node that learns of its removal while it starts still has its auto-unseal copy
		m.eraseKeys()
	}
	return err
}

// stepDown transfers leadership if this node is the leader and is not alone. It reports whether it did.
func (m *member) stepDown(ctx context.Context) (bool, error) {
	if !m.node.IsLeader() || len(m.node.Members()) <= 1 {
		return false, nil
	}
	err := m.node.StepDown(ctx)
	return err == nil, err
}

// peerAddress returns another node's last known address. For a node that moved and then died, this differs from the address in
// the membership.
func (m *member) peerAddress(id string) (string, bool) {
	if g := m.gossipNow.Load(); g != nil {
		if at, ok := g.PeerAddress(id); ok {
			return at, true
		}
	}
	for _, o := range m.others() {
		if o.ID == id && o.Peer != "" {
			return o.Peer, true
		}
	}
	return "", false
}

// openGossip starts listening and contacts the last known nodes. It does not wait to reach one, because after a full cluster
// restart some node has to be first.
func (m *member) openGossip(ctx context.Context, c *certs.Credentials, l listeners) error {
	advertise, err := gossipAdvertised(m.cfg.Gossip)
	if err != nil {
		return err
	}
	if err := l.gossip.release(); err != nil {
		return err
	}
	g, err := gossip.Start(gossip.Config{
		Keys: *m.gossipKeys.Load(), Bind: l.gossip.address, Advertise: advertise, Logger: m.logger.With("part", "gossip"),
		Changed: m.noteOthers,
		Meta: gossip.Meta{ID: m.id.NodeID, PeerAddress: string(m.transport.LocalAddr()),
			APIAddress: m.cfg.API.Advertise, HTTPURL: l.httpURL,
			GossipAddress: gossipAddress(m.cfg.Gossip, l.gossip.address), Version: Version},
	})
	if err != nil {
		return err
	}
	m.gossip = g
	m.gossipNow.Store(g)
	searching, stop := context.WithCancel(context.WithoutCancel(ctx))
	var search sync.WaitGroup
	search.Go(func() {
		m.findOthers(searching, c)
		g.Reunite(searching, m.gossipOfMembers)
	})
	search.Go(func() { m.followGossipKeys(searching) })
	m.closeLater(func() error {
		stop()
		search.Wait()
		if err := g.Leave(); err != nil {
			// There may be no node left to notify; the others detect the departure anyway.
			m.logger.Debug("leaving gossip", "error", err)
		}
		return nil
	})
	return nil
}

// gossipAddress returns the address at which others reach this node's gossip.
func gossipAddress(cfg ListenConfig, bound string) string {
	if cfg.Advertise != "" {
		return cfg.Advertise
	}
	return bound
}

// others returns the last known other nodes.
func (m *member) others() []otherNode { return *m.lastHeard.Load() }

// noteOthers saves the other nodes' addresses for the next start. Unreachable nodes are kept.
func (m *member) noteOthers() {
	m.savingMu.Lock()
	defer m.savingMu.Unlock()
	g := m.gossipNow.Load()
	if g == nil {
		return
	}
	var others []otherNode
	for _, o := range g.Members() {
		if o.ID != m.id.NodeID {
			others = append(others, otherNode{ID: o.ID, Peer: o.PeerAddress, Gossip: o.GossipAddress, Name: m.nameOf(o.ID)})
		}
	}
	alone := len(others) == 0 // it may not know the members yet
	for _, o := range m.others() {
		gone := !slices.ContainsFunc(others, func(now otherNode) bool { return now.ID == o.ID })
		if o.Name = m.nameOf(o.ID); gone && (alone || m.has(o.ID)) {
			others = append(others, o) // it is down, but may later be the only node that is still at its address
		}
	}
	slices.SortFunc(others, func(a, b otherNode) int { return strings.Compare(a.ID, b.ID) })
	if slices.Equal(others, m.others()) {
		return
	}
	if err := m.save(func(i *identity) { i.Others = others }); err != nil {
		m.logger.Warn("could not store the addresses of other nodes; check the disk of the data directory", "error", err)
		return
	}
	m.lastHeard.Store(&others)
}

// nameOf returns a member's name, as last reported to this process or saved by an earlier one.
func (m *member) nameOf(id string) string {
	if name := m.node.NameOf(id); name != "" {
		return name
	}
	for _, o := range m.others() {
		if o.ID == id {
			return o.Name
		}
	}
	return ""
}

// keepNames saves the members' names, which this node learns later than their addresses.
func (m *member) keepNames(ctx context.Context) {
	for ; ctx.Err() == nil; backoff.Sleep(ctx, time.Second) {
		if slices.ContainsFunc(m.others(), func(o otherNode) bool { return o.Name != m.nameOf(o.ID) }) && !m.readOnly() {
			m.noteOthers()
		}
	}
}

// save applies change and rewrites the identity file. The caller holds savingMu.
func (m *member) save(change func(*identity)) error {
	updated := *m.id
	updated.Others = m.others()
	updated.useGossipKeys(m.gossipKeys.Load())
	updated.use(m.trusts.Load())
	change(&updated)
	return updated.save(m.cfg.DataDir)
}

// repairTimeout bounds the search for another node's copy of a corrupt log entry.
const repairTimeout = 10 * time.Second

// fetchEntry gets a committed log entry from another node (L11). It may be called before the membership is known, so it also
// tries the last known nodes.
func (m *member) fetchEntry(index uint64) (*raft.Log, error) {
	ctx, cancel := context.WithTimeout(context.Background(), repairTimeout)
	defer cancel()
	m.logger.Warn("a log entry is damaged; fetching it from another node; replace the disk if this recurs", "index", index)
	return cluster.FetchEntry(ctx, m.transport, peersOf(m.others()), index)
}

func (m *member) openComponents() {
	clock := systemClock()
	m.peerQueries = m.newPeerQueries(m.ofProcess)
	p := core.NewPipeline(core.Options{
		Gate: m.gate, Ledger: ledger{m.node, m.machine}, Clock: clock, Rand: rand.Reader, Writable: m.auditLog.writable,
		MaxFailures: m.cfg.Limits.MaxFailures, LocalReads: m.cfg.Limits.LocalReads, Others: m.peerQueries, StoreRootKey: m.stageRootKey,
		WallClock: m.wallTime, Cleanup: m.cleanup, JobsStopped: m.jobsStopped, Behind: m.readiness.failedFor,
		MaxInFlight: m.cfg.Limits.MaxInFlight, Overloaded: m.clients.burst,
		StorageLimits: core.StorageLimits{Cubbyhole: m.cfg.Limits.MaxCubbyholeBytes, Wrapped: m.cfg.Limits.MaxWrappedBytes,
			Idempotency: m.cfg.Limits.MaxIdempotencyBytes},
	})
	m.services = &grpc.Rooms{
		Pipeline:  p,
		Admission: core.NewAdmission(p, m.wallTime),
	}
	m.jobs = &jobs.Runner{Cluster: p, Now: m.now, Logger: m.logger.With("part", "jobs")}
	m.undoer = duties.NewUndoer(p, m.now, m.logger.With("part", "undo"), duties.Pace{})
	m.backups = &keeper.Keeper{Schedules: keeper.NewSchedules(p, m.now), NodeID: m.id.NodeID, Save: m.writeSnapshot,
		Open: m.openTarget, Logger: m.logger.With("part", "backup")}
	m.members = &memberList{self: m.id.NodeID, node: m.node, gossip: m.gossip, machine: m.machine, nameOf: m.nameOf}
	m.stateMetrics = &stateMetrics{machine: m.machine, pipeline: p, undoer: m.undoer, schedules: m.backups.Schedules, now: m.now,
		surveys: oversight.Keeper{Cluster: p, Now: m.now, Logger: m.logger.With("part", "insight")}}
	m.byPeers = m.newPeers()
	close(m.serving)
	m.startAnchors(p)
	startUses(m)
	m.runUntilClosed(m.probe)
	m.runUntilClosed(m.saveClockState)
	m.runUntilClosed(m.keepNames)
}

// wipe removes leftover cluster data from a node without a cluster: that of an unfinished initialisation, or of a former read
// replica.
func wipe(dir string) error {
	var errs []error
	for _, name := range slices.Concat(replicatedData, membershipFiles) {
		errs = append(errs, os.RemoveAll(filepath.Join(dir, name)))
	}
	return errors.Join(errs...)
}
