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

// An assembly constructs the components of a member, and gives each its dependencies. start (member.go) has the order of its steps.
type assembly struct {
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

func newAssembly(m *member) *assembly {
	return &assembly{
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
func (a *assembly) addAdvice(reason error) error { return explainHalt(a.cfg, a.id.NodeID, reason) }

func (a *assembly) halt(reason error) { a.fail(a.addAdvice(reason)) }

func (a *assembly) nodeName() string { return cmp.Or(a.cfg.NodeName, a.id.NodeID) }

func (a *assembly) publishCA() error { return a.dir.publish(a.creds) }

// buildEarlyComponents constructs the components that need no open store.
func (a *assembly) buildEarlyComponents() {
	a.identity = newIdentityStore(a.cfg.DataDir, a.id)
	a.clock = &memberClock{node: a.lateNode}
	a.admission = &peerAdmission{node: a.lateNode, transport: a.lateTransport}
	a.auditLog = &auditManager{
		dir:    a.dir,
		file:   a.cfg.Audit.File,
		config: a.cfg.Audit,
		id:     a.id,
		name:   a.nodeName(),
		logger: a.logger,
	}
	a.addresses = &addressBook{
		nodeID:   a.id.NodeID,
		identity: a.identity,
		node:     a.lateNode,
		gossip:   a.lateGossip,
		readOnly: a.auditLog.readOnly,
		logger:   a.logger,
	}
	a.gate = core.NewGate(rand.Reader, a.cfg.Catalog, a.auditLog.open)
	a.keys = &keyKeeper{nodeID: a.id.NodeID, gate: a.gate, byProviders: newAutoUnsealer(a.cfg), byPeers: newLateRef[peers.Opener]()}
	a.removal = &removal{reader: cluster.IsReader(a.id.NodeID), keys: a.keys, fatal: a.halt, logger: a.logger}
}

func (a *assembly) openStateStore() (err error) {
	options := state.Options{CacheBytes: int64(a.cfg.Limits.CacheBytes), Fatal: a.halt, Logger: a.logger.With("part", "state")}
	a.state, err = state.Open(filepath.Join(a.cfg.DataDir, stateDir), a.dir.disk.Files(), options)
	if err != nil {
		return unusable(a.cfg.DataDir, stateDir, a.addAdvice(err))
	}
	return nil
}

// openMachine opens the state machine, and constructs the components that need nothing else.
func (a *assembly) openMachine() (err error) {
	a.machine, err = fsm.Open(a.state)
	if err != nil {
		return unusable(a.cfg.DataDir, stateDir, a.addAdvice(err))
	}
	a.cleanup = newCleanupGuard(a.cfg.DataDir, a.machine, a.clock, a.logger.With("part", "cleanup"))
	a.auditLog.cleanup = a.cleanup
	a.auditLog.view = a.machine.View
	a.fencing = &fencing{dataDir: a.cfg.DataDir, keys: a.keys, machine: a.machine, node: a.lateNode, logger: a.logger}
	a.gate.RefuseWhile(a.fencing.checkNotFenced)
	return nil
}

func (a *assembly) closeMachine() error {
	return errors.Join(a.gate.Close(), a.machine.Flush(), a.machine.Close())
}

func (a *assembly) openTransport() (err error) {
	listener := a.listeners.peer
	a.transport, err = peer.New(peer.Config{
		Listener:    listener,
		Address:     advertised(a.cfg.Peer, listener.Addr()),
		TLS:         a.creds.ForPeers(),
		Authorities: a.creds.Authorities,
		Allowed:     a.admission.allowed,
		Verified:    a.admission.noteJoined,
		Homes:       a.addresses.knownAddresses,
		Logger:      a.logger.With("part", "peer"),
		Tracer:      a.tracer,
	})
	if err != nil {
		return err
	}
	a.lateTransport.set(a.transport)
	a.trust = &trustFollower{
		identity:  a.identity,
		creds:     a.creds,
		gate:      a.gate,
		machine:   a.machine,
		transport: a.transport,
		published: a.publishCA,
		logger:    a.logger,
	}
	return nil
}

func (a *assembly) openRaftStores() error {
	a.stores = &raftStores{nodeID: a.id.NodeID, dir: a.dir, machine: a.machine, transport: a.transport, identity: a.identity, logger: a.logger}
	if err := a.stores.open(a.cfg.Raft, a.fail); err != nil {
		return err
	}
	a.log = a.stores.log
	return nil
}

func (a *assembly) openNode(ctx context.Context) (err error) {
	self := cluster.Peer{ID: a.id.NodeID, Address: string(a.transport.LocalAddr())}
	if a.mode == startFromSnapshot {
		if err := cluster.BeginAlone(a.machine, a.log, a.stores.snapshots, self); err != nil {
			return err
		}
	}
	if err := a.stores.checkLog(ctx); err != nil {
		return err
	}
	a.node, err = cluster.Start(ctx, a.clusterConfig(self))
	if errors.Is(err, cluster.ErrStateLost) {
		return explainLostState(a.cfg.DataDir, err)
	}
	if err != nil {
		return err
	}
	a.lateNode.set(a.node)
	a.admission.closeRemoved() // those that connected while the node was starting
	return nil
}

func (a *assembly) clusterConfig(self cluster.Peer) cluster.Config {
	return cluster.Config{
		ID:        a.id.NodeID,
		Version:   Version,
		Name:      a.cfg.NodeName,
		Zone:      a.cfg.Zone,
		Bootstrap: a.mode == startBootstrap,
		Member:    a.mode == startExisting,
		Voters:    []cluster.Peer{self},

		Machine:   a.machine,
		Log:       a.log,
		Stable:    a.log,
		Snapshots: a.stores.snapshots,
		Transport: a.transport,
		Clock:     systemClock(),
		Rand:      rand.Reader,
		Signer:    core.Signer{Gate: a.gate, View: a.machine.View},
		Logger:    a.logger.With("part", "cluster"),

		Addresses:  a.addresses.peerAddress,
		Room:       a.dir.disk.HasRoom,
		Fatal:      a.removal.halt,
		Dismissed:  a.removal.handle,
		Removed:    a.admission.closeRemoved,
		JoinIndex:  a.admission.joinIndex,
		Fenced:     a.fencing.fence,
		SaveFenced: a.fencing.saveFenced,
		GrantKeys:  a.keys.answerUnsealRequest,
		Answer:     answerWith(a.lateQueries),
		Unsealed:   func() bool { return !a.gate.Sealed() },
		ReadOnly:   a.auditLog.readOnly,
		Lead:       a.runLeaderJobs,
		Synced:     a.logSyncs.Observe,
		GossipKeys: a.identity.currentGossipKeys,
		Trust:      a.trust.adopted.Load,

		HeartbeatTimeout:  a.cfg.Raft.Heartbeat,
		SnapshotThreshold: a.cfg.Raft.SnapshotThreshold,
		SnapshotInterval:  a.cfg.Raft.SnapshotInterval,
		SnapshotRetain:    snapshotRetain,
		PromoteStable:     a.cfg.Raft.PromoteAfter,
		DutyInterval:      min(max(a.cfg.Raft.PromoteAfter, minJobInterval), time.Second),
		DeadAfter:         a.cfg.Raft.deadAfter(),
		ReaderDeadAfter:   a.cfg.Raft.DeadReaderThreshold,
		MinQuorum:         a.cfg.Raft.MinQuorum,
	}
}

// runLeaderJobs runs the leader's jobs. The node may be elected before they are constructed.
func (a *assembly) runLeaderJobs(ctx context.Context) {
	if jobs := a.lateJobs.await(ctx); jobs != nil {
		jobs.lead(ctx)
	}
}

func (a *assembly) waitForRunningBackups() {
	if jobs := a.lateJobs.get(); jobs != nil {
		jobs.waitForRunningBackups(a.cfg.ShutdownTimeout)
	}
}

// closeNode stops the Raft node. A leader first transfers leadership, which stalls writes for less time than an election.
func (a *assembly) closeNode() error {
	ctx, cancel := context.WithTimeout(context.Background(), a.cfg.ShutdownTimeout)
	defer cancel()
	if _, err := stepDown(ctx, a.node); err != nil {
		a.logger.Info("stopping without a leadership transfer", "error", err)
	}
	err := a.node.Close(ctx)
	if a.node.Dismissed() { // a node that learns of its removal while it starts still has its auto-unseal copy
		a.removal.eraseKeys()
	}
	return err
}

// openGossip starts listening. It does not wait to reach another node, because after a full cluster restart some node has to be first.
func (a *assembly) openGossip() error {
	advertise, err := gossipAdvertised(a.cfg.Gossip)
	if err != nil {
		return err
	}
	port := a.listeners.gossip
	if err := port.release(); err != nil {
		return err
	}
	a.gossip, err = gossip.Start(gossip.Config{
		Keys:      a.identity.currentGossipKeys(),
		Bind:      port.address,
		Advertise: advertise,
		Changed:   a.addresses.saveAddresses,
		Logger:    a.logger.With("part", "gossip"),
		Meta: gossip.Meta{
			ID:            a.id.NodeID,
			Version:       Version,
			PeerAddress:   string(a.transport.LocalAddr()),
			APIAddress:    a.cfg.API.Advertise,
			HTTPURL:       a.listeners.httpURL,
			GossipAddress: gossipAddress(a.cfg.Gossip, port.address),
		},
	})
	if err != nil {
		return err
	}
	a.lateGossip.set(a.gossip)
	return nil
}

func (a *assembly) leaveGossip() {
	if err := a.gossip.Leave(); err != nil {
		// There may be no node left to notify; the others detect the departure anyway.
		a.logger.Debug("leaving gossip", "error", err)
	}
}

// buildPipeline constructs the request pipeline, and the components that it calls.
func (a *assembly) buildPipeline() {
	a.members = &memberList{self: a.id.NodeID, node: a.node, gossip: a.gossip, machine: a.machine, nameOf: a.addresses.nameOf}
	a.sites = &siteReporter{nodeID: a.id.NodeID, node: a.node, machine: a.machine, members: a.members}
	a.readiness = &readiness{
		nodeID:   a.id.NodeID,
		node:     a.node,
		members:  a.members,
		sites:    a.sites,
		gate:     a.gate,
		auditLog: a.auditLog,
		creds:    a.creds,
		clock:    a.clock,
	}
	if a.mode == startExisting {
		a.readiness.failure = cluster.ErrNoLeader // until the first probe: a rolling restart must wait for this node
	} else {
		a.readiness.succeeded = time.Now() // the request that made it a member has just reached the leader
	}
	a.peerQueries = newPeerQueries(a.cfg.NodeName, a.gate, a.node, a.addresses, a.processMetrics)
	limits := a.cfg.Limits
	a.pipeline = core.NewPipeline(core.Options{
		Gate:         a.gate,
		Ledger:       ledger{a.node, a.machine},
		Clock:        systemClock(),
		WallClock:    a.clock.wallTime,
		Rand:         rand.Reader,
		Others:       a.peerQueries,
		Cleanup:      a.cleanup,
		Writable:     a.auditLog.writable,
		StoreRootKey: a.keys.stageRootKey,
		JobsStopped:  a.sites.whyJobsAreStopped,
		Behind:       a.readiness.failedFor,
		Overloaded:   a.clients.burst,
		MaxFailures:  limits.MaxFailures,
		LocalReads:   limits.LocalReads,
		MaxInFlight:  limits.MaxInFlight,
		StorageLimits: core.StorageLimits{
			Cubbyhole:   limits.MaxCubbyholeBytes,
			Wrapped:     limits.MaxWrappedBytes,
			Idempotency: limits.MaxIdempotencyBytes,
		},
	})
	a.services = &grpc.Rooms{Pipeline: a.pipeline, Admission: core.NewAdmission(a.pipeline, a.clock.wallTime)}
}

// buildUnsealing constructs the components that unseal the node, and the renewal of its certificate, which follows each unsealing.
func (a *assembly) buildUnsealing() {
	signer := a.services.Admission
	a.renewal = certs.NewRenewal(certs.RenewalConfig{
		Dir:         a.cfg.DataDir,
		Addresses:   []string{a.cfg.API.Advertise, a.cfg.Peer.Advertise},
		Credentials: a.creds,
		Now:         a.clock.wallTime,
		Sealed:      a.gate.Sealed,
		Ask:         renewalRequester(a.members, a.creds),
		Sign: func(old *x509.Certificate, addresses []string) ([]byte, error) {
			return signer.Certify(old, addresses...)
		},
		Shared:    signer.Names,
		Published: a.publishCA,
		Logger:    a.logger.With("part", "certificate"),
	})
	a.trust.certify = a.renewal.LookNow
	a.shares = openShareIntake(a.cfg.DataDir, a.nodeName(), a.gate, a.pipeline, a.logger)
	a.byPeers = peers.NewOpener(&peers.Node{
		ID:       a.id.NodeID,
		Gate:     a.gate,
		Pipeline: a.pipeline,
		View:     a.machine.View,
		Cluster:  a.node,
		Disk:     dataFile{a.cfg.DataDir, ticketFile},
		Keeper:   a.cfg.Unseal.keyWrapper(),
		Rand:     rand.Reader,
		Logger:   a.logger.With("part", "unseal"),
	})
	a.unsealing = &unsealing{
		nodeID:     a.id.NodeID,
		gate:       a.gate,
		keys:       a.keys,
		shares:     a.shares,
		machine:    a.machine,
		node:       a.node,
		gossip:     a.gossip,
		pipeline:   a.pipeline,
		renewal:    a.renewal,
		setServing: a.setServing,
		logger:     a.logger,
	}
}

// buildBackgroundWork constructs the leader's jobs, and the work that every node does without a request.
func (a *assembly) buildBackgroundWork() {
	p, now := a.pipeline, a.clock.now
	targets := backupTargets{config: a.cfg.Snapshots, dataDir: a.dir.path}
	a.snapshots = &snapshotWriter{gate: a.gate, machine: a.machine, clock: a.clock, logger: a.logger}
	a.jobs = &leaderJobs{
		pipeline: p,
		members:  a.members,
		runner:   &jobs.Runner{Cluster: p, Now: now, Logger: a.logger.With("part", "jobs")},
		undoer:   duties.NewUndoer(p, now, a.logger.With("part", "undo"), duties.Pace{}),
		surveys:  oversight.Keeper{Cluster: p, Now: now, Logger: a.logger.With("part", "insight")},
		backups: &keeper.Keeper{
			Schedules: keeper.NewSchedules(p, now),
			NodeID:    a.id.NodeID,
			Save:      a.snapshots.write,
			Open:      targets.open,
			Logger:    a.logger.With("part", "backup"),
		},
		begun: make(chan struct{}),
	}
	if a.mode != startFromSnapshot {
		close(a.jobs.begun)
	}
	a.anchorer = newAuditAnchorer(a.id.NodeID, a.gate, p, a.auditLog)
	a.auditFiles = &auditFileKeeper{
		auditLog: a.auditLog,
		gate:     a.gate,
		machine:  a.machine,
		pipeline: p,
		targets:  targets,
		clock:    a.clock,
		logger:   a.logger,
	}
	a.usage = &usageRecorder{pipeline: p, clock: a.clock, logger: a.logger}
	a.scrubber = &storeScrubber{log: a.log, machine: a.machine, disk: a.dir.disk, logger: a.logger}
	a.gossipKeys = &gossipKeyFollower{
		nodeID:    a.id.NodeID,
		identity:  a.identity,
		addresses: a.addresses,
		gate:      a.gate,
		machine:   a.machine,
		transport: a.transport,
		node:      a.node,
		gossip:    a.gossip,
		pipeline:  p,
		logger:    a.logger,
	}
	a.discovery = &discovery{
		joinAddresses: a.cfg.Join.Addresses,
		creds:         a.creds,
		identity:      a.identity,
		addresses:     a.addresses,
		node:          a.node,
		gossip:        a.gossip,
		gossipKeys:    a.gossipKeys,
		logger:        a.logger,
	}
}

// buildAdminComponents constructs the components that serve operators' requests.
func (a *assembly) buildAdminComponents() {
	a.changes = &memberChanges{node: a.node, members: a.members, pipeline: a.pipeline, logger: a.logger}
	a.departure = &departure{
		nodeID:   a.id.NodeID,
		node:     a.node,
		pipeline: a.pipeline,
		keys:     a.keys,
		removal:  a.removal,
		usage:    a.usage,
		anchorer: a.anchorer,
		logger:   a.logger,
		stop: func() {
			a.setServing(false)
			a.fail(nil)
		},
	}
	a.standby = &standby{
		nodeID:    a.id.NodeID,
		catalog:   a.cfg.Catalog,
		machine:   a.machine,
		node:      a.node,
		members:   a.members,
		pipeline:  a.pipeline,
		queries:   a.peerQueries,
		snapshots: a.snapshots,
		shares:    a.shares,
		unsealing: a.unsealing,
		logger:    a.logger,
	}
	a.advancer = &clockAdvancer{nodeID: a.id.NodeID, node: a.node, machine: a.machine, clock: a.clock, queries: a.peerQueries, logger: a.logger}
	a.peerQueries.Topics[drillTopic] = inquiry.With(a.standby.recordDrill)
	a.peerQueries.Topics[advanceTopic] = inquiry.With(a.advancer.advance)
	a.metrics = &memberMetrics{
		gate:      a.gate,
		keys:      a.keys,
		node:      a.node,
		pipeline:  a.pipeline,
		readiness: a.readiness,
		members:   a.members,
		sites:     a.sites,
		jobs:      a.jobs.runner,
		scrubber:  a.scrubber,
		auditLog:  a.auditLog,
		cleanup:   a.cleanup,
		logSyncs:  a.logSyncs,
		logger:    a.logger,
		stateMetrics: &stateMetrics{
			machine:   a.machine,
			pipeline:  a.pipeline,
			undoer:    a.jobs.undoer,
			schedules: a.jobs.backups.Schedules,
			surveys:   a.jobs.surveys,
			now:       a.clock.now,
		},
	}
}

// publishLateComponents lets the Raft node, which is already running, call the components that were constructed after it.
func (a *assembly) publishLateComponents() {
	a.keys.byPeers.set(a.byPeers)
	a.lateQueries.set(a.peerQueries)
	a.lateJobs.set(a.jobs)
}
