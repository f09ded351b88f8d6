package server

import (
	"context"
	"errors"
	"log/slog"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/cluster/gossip"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/transport/grpc"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// A member is the set of components of a node that belongs to a cluster. It only opens, connects and closes them.
//
// Invariant: no component refers to the member, or to the Node. Each lists its dependencies as fields, and owns its state.
type member struct {
	memberOptions
	life *shutdownStack

	// These are constructed before the Raft node, because it calls them.
	identity  *identityStore
	addresses *addressBook
	admission *peerAdmission
	clock     *memberClock
	auditLog  *auditManager
	gate      *core.Gate
	keys      *keyKeeper
	removal   *removalHandler
	fencing   *fencing
	trust     *trustFollower

	// These store and replicate the state.
	machine   *fsm.Machine
	transport *peer.Transport
	log       *raftlog.Store
	node      *cluster.Node
	gossip    *gossip.Gossip

	// These serve requests.
	members     *memberList
	sites       *siteReporter
	readiness   *readiness
	peerQueries *inquiry.Desk
	services    *grpc.Rooms
	shares      *shareIntake
	unsealing   *unsealCoordinator
	snapshots   *snapshotWriter
	changes     *membershipChanger
	departure   *clusterLeaver
	standby     *sitePromoter
	advancer    *clusterTimeAdvancer
	metrics     *memberMetrics

	// These work in the background.
	jobs       *leaderJobs
	anchorer   *auditAnchorer
	auditFiles *auditFileKeeper
	usage      *usageRecorder
	lastNotice func() // stops watching for termination notices, after a final check; nil if there is no watch
}

// memberOptions has what a member gets from its Node.
type memberOptions struct {
	cfg       Config
	id        *identity
	mode      startMode
	dir       *dataDir
	creds     *certs.Credentials
	listeners listeners
	clients   *connections
	logger    *slog.Logger
	tracer    *span.Tracer

	processMetrics func(context.Context) metrics.Samples // returns the metrics of the whole node
	setServing     func(bool)                            // sets the status of the gRPC health check
	fail           func(error)                           // stops the node; nil means that it has left the cluster
}

// startMode says how a node enters its cluster.
type startMode int

const (
	startBootstrap    startMode = iota // a new cluster, with itself as the only member
	startJoin                          // a cluster that has just admitted it
	startExisting                      // a cluster that it belonged to before this start
	startFromSnapshot                  // a cluster recovered from the state in its data directory, without the other members
)

// openMember opens a member. After an error, nothing of it remains open.
func openMember(ctx context.Context, o memberOptions) (*member, error) {
	m := &member{memberOptions: o, life: &shutdownStack{logger: o.logger}}
	if err := newMemberBuilder(m).start(ctx); err != nil {
		if cerr := m.life.close(); cerr != nil {
			o.logger.Debug("closing after a failed start", "error", cerr) // usually the same error again
		}
		return nil, err
	}
	return m, nil
}

// start opens the components, beginning with storage, and then starts their background work. At shutdown they stop in the reverse
// order.
func (b *memberBuilder) start(ctx context.Context) error {
	life := b.life
	b.buildComponentsWithoutStorage()
	life.closeLater(asCloser(b.auditLog.closeDisk))
	if err := b.dir.claim(b.id); err != nil {
		return err
	}

	if err := b.openStateStore(); err != nil {
		return err
	}
	life.closeLater(b.state.Close)
	if err := b.openStateMachine(); err != nil {
		return err
	}
	life.closeLater(b.closeStateMachine)

	if err := b.openTransport(); err != nil {
		return err
	}
	life.closeLater(b.transport.Close)
	life.closeLater(asCloser(b.waitForRunningBackups))
	if err := b.openRaftStores(); err != nil {
		return err
	}
	life.closeLater(b.log.Close)
	if err := b.openRaftNode(ctx); err != nil {
		return err
	}
	life.closeLater(b.closeRaftNode)
	if err := b.openGossip(); err != nil {
		return err
	}
	life.closeLater(asCloser(b.leaveGossip))

	b.buildPipeline()
	b.buildUnsealing()
	b.buildBackgroundWork()
	b.buildAdminComponents()
	b.resolveLateRefs()

	life.runUntilClosed(b.discovery.run)
	life.runUntilClosed(b.gossipKeys.run)
	life.closeLater(b.scrubber.start(b.fail))
	life.runUntilClosed(b.shares.run)
	if !b.cfg.Audit.Disable {
		life.closeLater(asCloser(func() { b.anchorer.anchor(context.Background(), finalAnchorTimeout) }))
		life.runUntilClosed(b.auditFiles.run)
		life.runUntilClosed(b.anchorer.run)
	}
	life.closeLater(asCloser(func() { b.usage.flush(context.Background()) }))
	life.runUntilClosed(b.usage.run)
	life.runUntilClosed(b.readiness.probe)
	life.runUntilClosed(func(ctx context.Context) { saveClockState(ctx, b.cfg.DataDir, b.cleanup, b.logger) })
	life.runUntilClosed(b.addresses.saveNamesPeriodically)
	life.runUntilClosed(b.renewal.Run)
	life.runUntilClosed(b.trust.run)
	life.runUntilClosed(b.unsealing.followKeyChanges)
	life.runUntilClosed(b.unsealing.unsealFromPeers)
	target := &terminationTarget{nodeID: b.id.NodeID, gate: b.gate, node: b.node, departure: b.departure}
	b.lastNotice = watchNotices(b.cfg, life, target, b.logger.With("part", "termination"))
	return nil
}

func asCloser(f func()) func() error {
	return func() error {
		f()
		return nil
	}
}

// shutDown closes the member. A read replica first leaves the cluster, and joins as a new node at its next start.
func (m *member) shutDown() error {
	if m.lastNotice != nil && !m.removal.gone.Load() && m.node.Halted() == nil {
		m.lastNotice()
	}
	if !cluster.IsReader(m.id.NodeID) {
		removed := errors.Is(m.node.Halted(), cluster.ErrRemoved)
		err := m.life.close()
		if removed && m.cfg.Join.AfterRemoval {
			folder, errAside := m.dir.setAside(true)
			m.logger.Info("this node was removed, so its data is moved aside", "folder", folder)
			return errors.Join(err, errAside)
		}
		return err
	}
	if !m.removal.gone.Load() && m.node.Halted() == nil {
		ctx, cancel := context.WithTimeout(context.Background(), m.cfg.ShutdownTimeout/2)
		defer cancel()
		if err := m.departure.leave(ctx); err != nil {
			m.logger.Warn("this read replica is stopping without having left the cluster; the leader removes it unless it returns soon", "error", err)
		}
	}
	err := m.life.close()
	if m.removal.gone.Load() {
		err = errors.Join(err, forgetMembership(m.cfg.DataDir, m.id.NodeID))
	}
	return err
}
