package server

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"path/filepath"
	"time"

	"github.com/conclave-secrets/conclave/backup/keeper"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/core/oversight"
	"github.com/conclave-secrets/conclave/core/peers"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/leader/jobs"
	"github.com/conclave-secrets/conclave/internal/plugin/cleanup"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/transport/grpc"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// A memberBuilder constructs the components of a member, and gives each its dependencies. start (member.go) has the order of its steps.
type memberBuilder struct {
	*member

	// These are needed only to construct other components, so the member does not keep them.
	state      *state.Store
	stores     *raftStores
	cleanup    *cleanup.Guard
	pipeline   *core.Pipeline
	byPeers    *peers.Opener
	renewal    *certs.Renewal
	gossipKeys *gossipKeyFollower
	discovery  *discovery
	scrubber   *storeScrubber
	logSyncs   *metrics.Histogram

	lateTransport *lateRef[peer.Transport]
	lateNode      *lateRef[cluster.Node]
	lateGossip    *lateRef[gossip.Gossip]
	lateQueries   *lateRef[inquiry.Desk]
	lateJobs      *lateRef[leaderJobs]
}

func newMemberBuilder(m *member) *memberBuilder {
	return &memberBuilder{
		member:        m,
		logSyncs:      new(metrics.Histogram),
		lateTransport: newLateRef[peer.Transport](),
		lateNode:      newLateRef[cluster.Node](),
		lateGossip:    newLateRef[gossip.Gossip](),
		lateQueries:   newLateRef[inquiry.Desk](),
		lateJobs:      newLateRef[leaderJobs](),
	}
}

// addAdvice adds advice to the reason for a halt.
func (b *memberBuilder) addAdvice(reason error) error { return explainHalt(b.cfg, b.id.NodeID, reason) }

func (b *memberBuilder) stopWithError(reason error) { b.fail(b.addAdvice(reason)) }

func (b *memberBuilder) nodeName() string { return cmp.Or(b.cfg.NodeName, b.id.NodeID) }

func (b *memberBuilder) publishCA() error { return b.dir.publish(b.creds) }

// buildComponentsWithoutStorage constructs the components that need no open store.
func (b *memberBuilder) buildComponentsWithoutStorage() {
	b.identity = newIdentityStore(b.cfg.DataDir, b.id)
	b.clock = &memberClock{node: b.lateNode}
	b.admission = &peerAdmission{node: b.lateNode, transport: b.lateTransport}
	b.auditLog = &auditManager{
		dir:    b.dir,
		file:   b.cfg.Audit.File,
		config: b.cfg.Audit,
		id:     b.id,
		name:   b.nodeName(),
		logger: b.logger,
		files:  newLateRef[auditFileKeeper](),
	}
	b.addresses = &addressBook{
		nodeID:   b.id.NodeID,
		identity: b.identity,
		node:     b.lateNode,
		gossip:   b.lateGossip,
		readOnly: b.auditLog.readOnly,
		logger:   b.logger,
	}
	b.gate = core.NewGate(rand.Reader, b.cfg.Catalog, b.auditLog.open)
	b.keys = &keyKeeper{nodeID: b.id.NodeID, gate: b.gate, byProviders: newAutoUnsealer(b.cfg), byPeers: newLateRef[peers.Opener]()}
	b.removal = &removalHandler{reader: cluster.IsReader(b.id.NodeID), keys: b.keys, fatal: b.stopWithError, logger: b.logger}
}

func (b *memberBuilder) openStateStore() (err error) {
	options := state.Options{CacheBytes: int64(b.cfg.Limits.CacheBytes), Fatal: b.stopWithError, Logger: b.logger.With("part", "state")}
	b.state, err = state.Open(filepath.Join(b.cfg.DataDir, stateDir), b.dir.disk.Files(), options)
	if err != nil {
		return unusable(b.cfg.DataDir, stateDir, b.addAdvice(err))
	}
	return nil
}

// openStateMachine opens the state machine, and constructs the components that need nothing else.
func (b *memberBuilder) openStateMachine() (err error) {
	b.machine, err = fsm.Open(b.state)
	if err != nil {
		return unusable(b.cfg.DataDir, stateDir, b.addAdvice(err))
	}
	b.cleanup = newCleanupGuard(b.cfg.DataDir, b.machine, b.clock, b.logger.With("part", "cleanup"))
	b.auditLog.cleanup = b.cleanup
	b.auditLog.view = b.machine.View
	b.fencing = &fencing{dataDir: b.cfg.DataDir, keys: b.keys, machine: b.machine, node: b.lateNode, logger: b.logger}
	b.gate.RefuseWhile(b.fencing.checkNotFenced)
	return nil
}

func (b *memberBuilder) closeStateMachine() error {
	return errors.Join(b.gate.Close(), b.machine.Flush(), b.machine.Close())
}

func (b *memberBuilder) openTransport() (err error) {
	listener := b.listeners.peer
	b.transport, err = peer.New(peer.Config{
		Listener:    listener,
		Address:     advertised(b.cfg.Peer, listener.Addr()),
		TLS:         b.creds.ForPeers(),
		Authorities: b.creds.Authorities,
		Allowed:     b.admission.allowed,
		Verified:    b.admission.noteJoined,
		Homes:       b.addresses.knownAddresses,
		Logger:      b.logger.With("part", "peer"),
		Tracer:      b.tracer,
	})
	if err != nil {
		return err
	}
	b.lateTransport.set(b.transport)
	b.trust = &trustFollower{
		identity:  b.identity,
		creds:     b.creds,
		gate:      b.gate,
		machine:   b.machine,
		transport: b.transport,
		published: b.publishCA,
		logger:    b.logger,
	}
	return nil
}

func (b *memberBuilder) openRaftStores() error {
	b.stores = &raftStores{nodeID: b.id.NodeID, dir: b.dir, machine: b.machine, transport: b.transport, identity: b.identity, logger: b.logger}
	if err := b.stores.open(b.cfg.Raft, b.fail); err != nil {
		return err
	}
	b.log = b.stores.log
	return nil
}

func (b *memberBuilder) openRaftNode(ctx context.Context) (err error) {
	self := cluster.Peer{ID: b.id.NodeID, Address: string(b.transport.LocalAddr())}
	if b.mode == startFromSnapshot {
		if err := cluster.BeginAlone(b.machine, b.log, b.stores.snapshots, self); err != nil {
			return err
		}
	}
	if err := b.stores.checkLog(ctx); err != nil {
		return err
	}
	b.node, err = cluster.Start(ctx, b.clusterConfig(self))
	if errors.Is(err, cluster.ErrStateLost) {
		return explainLostState(b.cfg.DataDir, err)
	}
	if err != nil {
		return err
	}
	b.lateNode.set(b.node)
	b.admission.closeRemoved() // those that connected while the node was starting
	return nil
}

func (b *memberBuilder) clusterConfig(self cluster.Peer) cluster.Config {
	return cluster.Config{
		ID:        b.id.NodeID,
		Version:   Version,
		Name:      b.cfg.NodeName,
		Zone:      b.cfg.Zone,
		Bootstrap: b.mode == startBootstrap,
		Member:    b.mode == startExisting,
		Voters:    []cluster.Peer{self},

		Machine:   b.machine,
		Log:       b.log,
		Stable:    b.log,
		Snapshots: b.stores.snapshots,
		Transport: b.transport,
		Clock:     systemClock(),
		Rand:      rand.Reader,
		Signer:    core.Signer{Gate: b.gate, View: b.machine.View},
		Logger:    b.logger.With("part", "cluster"),

		Addresses:  b.addresses.peerAddress,
		Room:       b.dir.disk.HasRoom,
		Fatal:      b.removal.halt,
		Dismissed:  b.removal.handleRemoval,
		Removed:    b.admission.closeRemoved,
		JoinIndex:  b.admission.joinIndex,
		Fenced:     b.fencing.fence,
		SaveFenced: b.fencing.saveFenced,
		GrantKeys:  b.keys.answerUnsealRequest,
		Answer:     answerWith(b.lateQueries),
		Unsealed:   func() bool { return !b.gate.Sealed() },
		ReadOnly:   b.auditLog.readOnly,
		Lead:       b.runLeaderJobs,
		Synced:     b.logSyncs.Observe,
		GossipKeys: b.identity.currentGossipKeys,
		Trust:      b.trust.adopted.Load,

		HeartbeatTimeout:  b.cfg.Raft.Heartbeat,
		SnapshotThreshold: b.cfg.Raft.SnapshotThreshold,
		SnapshotInterval:  b.cfg.Raft.SnapshotInterval,
		SnapshotRetain:    snapshotRetain,
		PromoteStable:     b.cfg.Raft.PromoteAfter,
		DutyInterval:      min(max(b.cfg.Raft.PromoteAfter, minJobInterval), time.Second),
		DeadAfter:         b.cfg.Raft.deadAfter(),
		ReaderDeadAfter:   b.cfg.Raft.DeadReaderThreshold,
		MinQuorum:         b.cfg.Raft.MinQuorum,
	}
}

// runLeaderJobs runs the leader's jobs. The node may be elected before they are constructed.
func (b *memberBuilder) runLeaderJobs(ctx context.Context) {
	if jobs := b.lateJobs.await(ctx); jobs != nil {
		jobs.lead(ctx)
	}
}

func (b *memberBuilder) waitForRunningBackups() {
	if jobs := b.lateJobs.get(); jobs != nil {
		jobs.waitForRunningBackups(b.cfg.ShutdownTimeout)
	}
}

// closeRaftNode stops the Raft node. A leader first transfers leadership, which stalls writes for less time than an election.
func (b *memberBuilder) closeRaftNode() error {
	ctx, cancel := context.WithTimeout(context.Background(), b.cfg.ShutdownTimeout)
	defer cancel()
	if _, err := stepDown(ctx, b.node); err != nil {
		b.logger.Info("stopping without a leadership transfer", "error", err)
	}
	err := b.node.Close(ctx)
	if b.node.Dismissed() { // a node that learns of its removal while it starts still has its auto-unseal copy
		b.removal.eraseKeys()
	}
	return err
}

// openGossip starts listening. It does not wait to reach another node, because after a full cluster restart some node has to be first.
func (b *memberBuilder) openGossip() error {
	advertise, err := gossipAdvertised(b.cfg.Gossip)
	if err != nil {
		return err
	}
	port := b.listeners.gossip
	if err := port.release(); err != nil {
		return err
	}
	b.gossip, err = gossip.Start(gossip.Config{
		Keys:      b.identity.currentGossipKeys(),
		Bind:      port.address,
		Advertise: advertise,
		Changed:   b.addresses.saveAddresses,
		Logger:    b.logger.With("part", "gossip"),
		Meta: gossip.Meta{
			ID:            b.id.NodeID,
			Version:       Version,
			PeerAddress:   string(b.transport.LocalAddr()),
			APIAddress:    b.cfg.API.Advertise,
			HTTPURL:       b.listeners.httpURL,
			GossipAddress: gossipAddress(b.cfg.Gossip, port.address),
		},
	})
	if err != nil {
		return err
	}
	b.lateGossip.set(b.gossip)
	return nil
}

func (b *memberBuilder) leaveGossip() {
	if err := b.gossip.Leave(); err != nil {
		// There may be no node left to notify; the others detect the departure anyway.
		b.logger.Debug("leaving gossip", "error", err)
	}
}

// buildPipeline constructs the request pipeline, and the components that it calls.
func (b *memberBuilder) buildPipeline() {
	b.members = &memberList{self: b.id.NodeID, node: b.node, gossip: b.gossip, machine: b.machine, nameOf: b.addresses.nameOf}
	b.sites = &siteReporter{nodeID: b.id.NodeID, node: b.node, machine: b.machine, members: b.members}
	b.readiness = &readiness{
		nodeID:   b.id.NodeID,
		node:     b.node,
		members:  b.members,
		sites:    b.sites,
		gate:     b.gate,
		auditLog: b.auditLog,
		creds:    b.creds,
		clock:    b.clock,
	}
	if b.mode == startExisting {
		b.readiness.failure = cluster.ErrNoLeader // until the first probe: a rolling restart must wait for this node
	} else {
		b.readiness.succeeded = time.Now() // the request that made it a member has just reached the leader
	}
	b.peerQueries = newPeerQueries(b.cfg.NodeName, b.gate, b.node, b.addresses, b.processMetrics)
	limits := b.cfg.Limits
	b.pipeline = core.NewPipeline(core.Options{
		Gate:         b.gate,
		Ledger:       ledgerAdapter{b.node, b.machine},
		Clock:        systemClock(),
		WallClock:    b.clock.wallTime,
		Rand:         rand.Reader,
		Others:       b.peerQueries,
		Cleanup:      b.cleanup,
		Writable:     b.auditLog.writable,
		StoreRootKey: b.keys.stageRootKey,
		JobsStopped:  b.sites.whyJobsAreStopped,
		Behind:       b.readiness.failedFor,
		Overloaded:   b.clients.burst,
		MaxFailures:  limits.MaxFailures,
		LocalReads:   limits.LocalReads,

		NeededBySettings: b.auditLog.neededRecords,
		MaxInFlight:      limits.MaxInFlight,
		StorageLimits: core.StorageLimits{
			Cubbyhole:   limits.MaxCubbyholeBytes,
			Wrapped:     limits.MaxWrappedBytes,
			Idempotency: limits.MaxIdempotencyBytes,
		},
	})
	b.services = &grpc.Rooms{Pipeline: b.pipeline, Admission: core.NewAdmission(b.pipeline, b.clock.wallTime)}
}

// buildUnsealing constructs the components that unseal the node, and the renewal of its certificate, which follows each unsealing.
func (b *memberBuilder) buildUnsealing() {
	signer := b.services.Admission
	b.renewal = certs.NewRenewal(certs.RenewalConfig{
		Dir:         b.cfg.DataDir,
		Addresses:   []string{b.cfg.API.Advertise, b.cfg.Peer.Advertise},
		Credentials: b.creds,
		Now:         b.clock.wallTime,
		Sealed:      b.gate.Sealed,
		Ask:         renewalRequester(b.members, b.creds),
		Sign: func(old *x509.Certificate, addresses []string) ([]byte, error) {
			return signer.Certify(old, addresses...)
		},
		Shared:    func() ([]string, error) { return sharedHosts(signer, b.cfg.PublicURL) },
		Published: b.publishCA,
		Logger:    b.logger.With("part", "certificate"),
	})
	b.trust.certify = b.renewal.LookNow
	b.shares = openShareIntake(b.cfg.DataDir, b.nodeName(), b.gate, b.pipeline, b.logger)
	b.byPeers = peers.NewOpener(&peers.Node{
		ID:       b.id.NodeID,
		Gate:     b.gate,
		Pipeline: b.pipeline,
		View:     b.machine.View,
		Cluster:  b.node,
		Disk:     dataFile{b.cfg.DataDir, ticketFile},
		Keeper:   b.cfg.Unseal.keyWrapper(),
		Rand:     rand.Reader,
		Logger:   b.logger.With("part", "unseal"),
	})
	b.unsealing = &unsealCoordinator{
		nodeID:     b.id.NodeID,
		gate:       b.gate,
		keys:       b.keys,
		shares:     b.shares,
		machine:    b.machine,
		node:       b.node,
		gossip:     b.gossip,
		pipeline:   b.pipeline,
		renewal:    b.renewal,
		setServing: b.setServing,
		logger:     b.logger,
	}
}

// buildBackgroundWork constructs the leader's jobs, and the work that every node does without a request.
func (b *memberBuilder) buildBackgroundWork() {
	p, now := b.pipeline, b.clock.now
	targets := backupTargets{config: b.cfg.Snapshots, dataDir: b.dir.path}
	b.snapshots = &snapshotWriter{gate: b.gate, machine: b.machine, clock: b.clock, logger: b.logger}
	b.jobs = &leaderJobs{
		pipeline: p,
		members:  b.members,
		runner:   &jobs.Runner{Cluster: p, Now: now, Logger: b.logger.With("part", "jobs")},
		undoer:   duties.NewUndoer(p, now, b.logger.With("part", "undo"), duties.Pace{}),
		surveys:  oversight.Keeper{Cluster: p, Now: now, Logger: b.logger.With("part", "insight")},
		backups: &keeper.Keeper{
			Schedules: keeper.NewSchedules(p, now),
			NodeID:    b.id.NodeID,
			Save:      b.snapshots.write,
			Open:      targets.open,
			Logger:    b.logger.With("part", "backup"),
		},
		begun: make(chan struct{}),
	}
	if b.mode != startFromSnapshot {
		close(b.jobs.begun)
	}
	b.anchorer = newAuditAnchorer(b.id.NodeID, b.gate, p, b.auditLog)
	b.auditFiles = &auditFileKeeper{
		auditLog: b.auditLog,
		gate:     b.gate,
		machine:  b.machine,
		pipeline: p,
		targets:  targets,
		clock:    b.clock,
		logger:   b.logger,
	}
	b.auditLog.files.set(b.auditFiles)
	b.usage = &usageRecorder{pipeline: p, clock: b.clock, logger: b.logger}
	b.scrubber = &storeScrubber{log: b.log, machine: b.machine, disk: b.dir.disk, logger: b.logger}
	b.gossipKeys = &gossipKeyFollower{
		nodeID:    b.id.NodeID,
		identity:  b.identity,
		addresses: b.addresses,
		gate:      b.gate,
		machine:   b.machine,
		transport: b.transport,
		node:      b.node,
		gossip:    b.gossip,
		pipeline:  p,
		logger:    b.logger,
	}
	b.discovery = &discovery{
		joinAddresses: b.cfg.Join.Addresses,
		creds:         b.creds,
		identity:      b.identity,
		addresses:     b.addresses,
		node:          b.node,
		gossip:        b.gossip,
		gossipKeys:    b.gossipKeys,
		logger:        b.logger,
	}
}

// buildAdminComponents constructs the components that serve operators' requests.
func (b *memberBuilder) buildAdminComponents() {
	b.changes = &membershipChanger{node: b.node, members: b.members, pipeline: b.pipeline, logger: b.logger}
	b.departure = &clusterLeaver{
		nodeID:   b.id.NodeID,
		node:     b.node,
		pipeline: b.pipeline,
		keys:     b.keys,
		removal:  b.removal,
		usage:    b.usage,
		anchorer: b.anchorer,
		logger:   b.logger,
		stop: func() {
			b.setServing(false)
			b.fail(nil)
		},
	}
	b.standby = &sitePromoter{
		nodeID:    b.id.NodeID,
		catalog:   b.cfg.Catalog,
		machine:   b.machine,
		node:      b.node,
		members:   b.members,
		pipeline:  b.pipeline,
		queries:   b.peerQueries,
		snapshots: b.snapshots,
		shares:    b.shares,
		unsealing: b.unsealing,
		logger:    b.logger,
	}
	b.advancer = &clusterTimeAdvancer{nodeID: b.id.NodeID, node: b.node, machine: b.machine, clock: b.clock, queries: b.peerQueries, logger: b.logger}
	b.peerQueries.Topics[drillTopic] = inquiry.With(b.standby.recordDrill)
	b.peerQueries.Topics[advanceTopic] = inquiry.With(b.advancer.advance)
	b.metrics = &memberMetrics{
		gate:      b.gate,
		keys:      b.keys,
		node:      b.node,
		pipeline:  b.pipeline,
		readiness: b.readiness,
		members:   b.members,
		sites:     b.sites,
		jobs:      b.jobs.runner,
		scrubber:  b.scrubber,
		auditLog:  b.auditLog,
		cleanup:   b.cleanup,
		logSyncs:  b.logSyncs,
		logger:    b.logger,
		stateMetrics: &stateMetrics{
			machine:   b.machine,
			pipeline:  b.pipeline,
			undoer:    b.jobs.undoer,
			schedules: b.jobs.backups.Schedules,
			surveys:   b.jobs.surveys,
			now:       b.clock.now,
		},
	}
}

// resolveLateRefs gives the running Raft node access to the components that were constructed after it.
func (b *memberBuilder) resolveLateRefs() {
	b.keys.byPeers.set(b.byPeers)
	b.lateQueries.set(b.peerQueries)
	b.lateJobs.set(b.jobs)
}
