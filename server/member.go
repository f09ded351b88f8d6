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
	life *lifetime

	// These exist before the Raft node, which calls them.
	identity  *identityStore
	addresses *addressBook
	admission *peerAdmission
	clock     *memberClock
	auditLog  *auditManager
	gate      *core.Gate
	keys      *keyKeeper
	removal   *removal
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
	unsealing   *unsealing
	snapshots   *snapshotWriter
	changes     *memberChanges
	departure   *departure
	standby     *standby
	advancer    *clockAdvancer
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
	m := &member{memberOptions: o, life: &lifetime{logger: o.logger}}
	if err := newAssembly(m).start(ctx); err != nil {
		if cerr := m.life.close(); cerr != nil {
			o.logger.Debug("closing after a failed start", "error", cerr) // usually the same error again
		}
		return nil, err
	}
	return m, nil
}

// start opens the components, beginning with storage, and then starts their background work. At shutdown they stop in the reverse
// order.
func (a *assembly) start(ctx context.Context) error {
	life := a.life
	a.buildEarlyComponents()
	life.closeLater(withoutError(a.auditLog.closeDisk))
	if err := a.dir.claim(a.id); err != nil {
		return err
	}

	if err := a.openStateStore(); err != nil {
		return err
	}
	life.closeLater(a.state.Close)
	if err := a.openMachine(); err != nil {
		return err
	}
	life.closeLater(a.closeMachine)

	if err := a.openTransport(); err != nil {
		return err
	}
	life.closeLater(a.transport.Close)
	life.closeLater(withoutError(a.waitForRunningBackups))
	if err := a.openRaftStores(); err != nil {
		return err
	}
	life.closeLater(a.log.Close)
	if err := a.openNode(ctx); err != nil {
		return err
	}
	life.closeLater(a.closeNode)
	if err := a.openGossip(); err != nil {
		return err
	}
	life.closeLater(withoutError(a.leaveGossip))

	a.buildPipeline()
	a.buildUnsealing()
	a.buildBackgroundWork()
	a.buildAdminComponents()
	a.publishLateComponents()

	life.runUntilClosed(a.discovery.run)
	life.runUntilClosed(a.gossipKeys.run)
	life.closeLater(a.scrubber.start(a.fail))
	life.runUntilClosed(a.shares.run)
	if !a.cfg.Audit.Disable {
		life.closeLater(withoutError(func() { a.anchorer.anchor(context.Background(), finalAnchorTimeout) }))
		life.runUntilClosed(a.auditFiles.run)
		life.runUntilClosed(a.anchorer.run)
	}
	life.closeLater(withoutError(func() { a.usage.flush(context.Background()) }))
	life.runUntilClosed(a.usage.run)
	life.runUntilClosed(a.readiness.probe)
	life.runUntilClosed(func(ctx context.Context) { saveClockState(ctx, a.cfg.DataDir, a.cleanup, a.logger) })
	life.runUntilClosed(a.addresses.saveNamesPeriodically)
	life.runUntilClosed(a.renewal.Run)
	life.runUntilClosed(a.trust.run)
	life.runUntilClosed(a.unsealing.followKeyChanges)
	life.runUntilClosed(a.unsealing.unsealFromPeers)
	target := &terminationTarget{nodeID: a.id.NodeID, gate: a.gate, node: a.node, departure: a.departure}
	a.lastNotice = watchNotices(a.cfg, life, target, a.logger.With("part", "termination"))
	go warnOfKeyFiles(a.cfg, a.logger) // a key file on a network file system may hang
	return nil
}

func withoutError(f func()) func() error {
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
