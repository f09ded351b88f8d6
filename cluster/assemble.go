package cluster

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster/clocks"
	"github.com/conclave-secrets/conclave/cluster/entries"
)

// assemble constructs the components of a node in dependency order. It starts nothing.
func assemble(c Config) *Node {
	n := &Node{cfg: c, started: time.Now()}
	n.assembleBase(&n.cfg)
	n.assembleStores(&n.cfg)
	n.assembleJobs(&n.cfg)
	n.transport.forgot = n.manager.demoteTruncated // set late, because the transport is constructed before the manager
	return n
}

// assembleBase constructs the components that need neither the log nor other nodes.
func (n *Node) assembleBase(cfg *Config) {
	ctx, cancel := context.WithCancelCause(context.Background())
	n.life = &lifecycle{cfg: cfg, ctx: ctx, cancel: cancel, stop: ctx.Done(), halted: n.endRaft}
	n.space = &diskSpace{cfg: cfg}
	n.applyWait, n.links = &applyWait{}, &links{}
	n.committed = &committedConfig{logger: cfg.Logger, removed: func() { n.life.spawn(n.excludeRemoved) }}
	n.leadership = newLeadership(ctx)
	n.pace = &slewedClock{Clock: cfg.Clock}
	n.times, n.offset = clocks.NewKeeper(n.pace), &clocks.Offset{Logger: cfg.Logger}
	n.disk = newDisk(cfg, n.life.halt)
	n.receiving = &snapshotTracker{applyWait: n.applyWait}
	n.raft = &raftHandle{cfg: cfg, life: n.life, receiving: n.receiving, started: make(chan struct{})}
	n.rollback = &rollbackGuard{cfg: cfg, life: n.life, raft: n.raft, applyWait: n.applyWait}
	n.receiving.check = n.rollback.checkSnapshot
	n.epochs = &epochs{cfg: cfg, life: n.life, disk: n.disk, raft: n.raft, applyWait: n.applyWait, mu: make(waitLock, 1), gate: make(waitLock, 1)}
	n.history = &historyGuard{cfg: cfg, life: n.life, epochs: n.epochs, rollback: n.rollback}
	n.eligibility = &eligibility{cfg: cfg, life: n.life, disk: n.disk, applyWait: n.applyWait, space: n.space, receiving: n.receiving, epochs: n.epochs}
}

// assembleStores constructs the log store, transport, FSM and snapshot store that hashicorp/raft uses.
func (n *Node) assembleStores(cfg *Config) {
	n.entries = entries.New(&watchedLog{cfg.Log, n.disk, n.raft})
	n.transport = newTrackedTransport(n.life.ctx, cfg, n.entries, n.eligibility, n.raft, n.links)
	n.transport.rollback, n.transport.history = n.rollback, n.history
	n.entries.Cut = (&compactor{cfg: cfg, transport: n.transport, entries: n.entries}).truncateIndex
	n.applier = &applier{machine: cfg.Machine, log: n.entries, applyWait: n.applyWait, halt: n.life.halt,
		committedMembers: n.committed.update, preserve: n.epochs.saveFenced, moved: make(chan struct{}, 1)}
	n.images = &snapshots{SnapshotStore: cfg.Snapshots, machine: cfg.Machine, stable: cfg.Stable, committed: n.committed, applier: n.applier,
		tally: n.entries.Tally, transport: n.transport, space: cfg.Room, leads: n.raft.isLeader, logger: cfg.Logger}
	n.applier.full = n.space.full
	n.applier.settle = func() {
		n.images.replaceWithMarker()
		n.committed.removed() // the snapshot may cover both the join and the removal of a node
	}
	index, _ := cfg.Machine.Applied()
	n.applier.earlier = index
	n.applyWait.advance(index)
}

// assembleJobs constructs the components that use Raft and call other nodes.
func (n *Node) assembleJobs(cfg *Config) {
	n.members = &membership{cfg: cfg, raft: n.raft, transport: n.transport, leadership: n.leadership, links: n.links,
		eligibility: n.eligibility}
	n.leadership.check = n.members.checkLeaderLink
	n.prober = &prober{cfg: cfg, life: n.life, raft: n.raft, links: n.links, members: n.members, eligibility: n.eligibility}
	n.poller = &statusPoller{cfg: cfg, life: n.life, times: n.times, members: n.members, prober: n.prober}
	n.clusterTime = &clusterClock{cfg: cfg, leadership: n.leadership, times: n.times, members: n.members, poller: n.poller,
		wall: &wallClock{clock: cfg.Clock, others: map[string]wallSample{}}, pace: n.pace}
	n.proposer = &proposer{cfg: cfg, life: n.life, raft: n.raft, applyWait: n.applyWait, leadership: n.leadership, space: n.space, eligibility: n.eligibility,
		members: n.members, load: &load{maxBatches: cfg.QueueBatches, maxBytes: cfg.QueueBytes}, orders: newQueue(cfg.QueueBatches, cfg.QueueBytes),
		forwards: newQueue(cfg.QueueBatches, cfg.QueueBytes)}
	n.proposer.sessions = newSessions(cfg.Rand, n.proposer.deliver, cfg.Machine.Time)
	n.reads = &reads{cfg: cfg, life: n.life, raft: n.raft, transport: n.transport, applyWait: n.applyWait, leadership: n.leadership, space: n.space,
		eligibility: n.eligibility, clusterTime: n.clusterTime, proposer: n.proposer, rounds: newRounds()}
	n.heartbeats = &heartbeats{cfg: cfg, life: n.life, raft: n.raft, disk: n.disk, eligibility: n.eligibility, history: n.history,
		others: make(chan raft.RPC, waitingRPCs)}
	n.elector = &elector{cfg: cfg, life: n.life, raft: n.raft, eligibility: n.eligibility, members: n.members,
		heartbeats: n.heartbeats, succession: succession{fresh: cfg.HeartbeatTimeout}}
	n.manager = &memberManager{cfg: cfg, life: n.life, raft: n.raft, transport: n.transport, applyWait: n.applyWait,
		committed: n.committed, leadership: n.leadership, disk: n.disk,
		space: n.space, members: n.members, poller: n.poller, status: n.Status, transfer: make(chan struct{}, 1), votersLock: make(chan struct{}, 1)}
	n.sites = &siteWatch{cfg: cfg, life: n.life, members: n.members, epochs: n.epochs, space: n.space, heard: map[string]siteReport{}}
	n.comparer = &comparer{cfg: cfg, life: n.life, members: n.members, epochs: n.epochs}
	n.jobs = &leaderJobs{cfg: cfg, applier: n.applier, members: n.members, poller: n.poller, proposer: n.proposer}
}
