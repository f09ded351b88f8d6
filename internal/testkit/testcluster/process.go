package testcluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/core/peers"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/kv"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// snapshotRetain is how many snapshots a simulated node keeps.
const snapshotRetain = 2

// A Process is one run of a node, from Start to Kill. Its fields do not change.
type Process struct {
	Life     int // numbers the runs of all nodes in the simulation
	Node     *cluster.Node
	Machine  *fsm.Machine
	Ledger   core.Ledger // the replicated state as the request path sees it
	Gate     *core.Gate
	Pipeline *core.Pipeline
	Trail    *Trail // the node's audit log
	// Opener and Wallet are nil without Options.Peers.
	Opener *peers.Opener
	Wallet *Wallet

	disk      *disk
	snapshots *snapshot.Store
	store     *state.Store
	log       *raftlog.Store
	transport cluster.Transport
	granting  atomic.Pointer[peers.Opener] // peers may send requests before startup is complete
	desk      atomic.Pointer[inquiry.Desk] // likewise

	ctx          context.Context // canceled when the process dies
	die          context.CancelFunc
	dead         atomic.Bool
	doomed       atomic.Bool // a disk fault was injected, so a halt is expected
	entering     sync.Mutex  // orders Enter against shutdown
	requests     sync.WaitGroup
	closed       chan struct{} // everything is closed
	closeTimeout time.Duration // timeout for closing
	failed       error         // of closing; read after closed
}

// ledger adapts the replicated state to core.Ledger.
type ledger struct {
	*cluster.Node
	machine *fsm.Machine
}

// View implements core.Ledger.
func (l ledger) View() (*fsm.View, error) {
	v, err := l.machine.View()
	if err == nil {
		v.AsOf(l.Present())
	}
	return v, err
}

// Enter starts a request to the process. The context is canceled when the process dies. leave ends the request and reports
// whether the response was delivered, which it is not if the process died meanwhile. ok is false if the process was already dead.
func (p *Process) Enter(ctx context.Context) (within context.Context, leave func() (answered bool), ok bool) {
	p.entering.Lock()
	defer p.entering.Unlock()
	if p.dead.Load() {
		return nil, nil, false
	}
	p.requests.Add(1)
	within, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(p.ctx, cancel)
	return within, func() bool {
		stop()
		cancel()
		p.requests.Done()
		return !p.dead.Load()
	}, true
}

// Dead reports whether the process was killed. A sole voter can still finish a write then, on a disk that is discarded.
func (p *Process) Dead() bool { return p.dead.Load() }

// open brings a node up from its disk, sealed.
func (r *Replica) open(d *disk) (p *Process, err error) {
	p = &Process{Life: r.sim.nextLife(), disk: d, Trail: r.Trail, closeTimeout: r.sim.options.slow(time.Minute), closed: make(chan struct{})}
	p.ctx, p.die = context.WithCancel(context.Background())
	dice := newSeededRand(r.sim.options.Seed, fmt.Sprint("life", p.Life))
	var files vfs.FS = d.fs
	if wrap := r.sim.options.Seams.State; wrap != nil {
		files = wrap(files)
	}
	if p.store, err = state.Open("state", files, state.Options{CacheBytes: 1 << 20, MemTableBytes: 256 << 10}); err != nil {
		return nil, err
	}
	if p.Machine, err = fsm.Open(p.store); err != nil {
		return nil, errors.Join(err, p.store.Close())
	}
	p.Gate = core.NewGate(dice, r.sim.catalog(), r.openTrail)
	if err := r.join(p, dice); err != nil {
		return nil, errors.Join(err, p.Machine.Close(), p.store.Close())
	}
	var l core.Ledger = ledger{p.Node, p.Machine}
	if wrap := r.sim.options.Seams.Ledger; wrap != nil {
		l = wrap(p, l)
	}
	p.Ledger = l
	desk := p.newDesk(r.ID)
	p.Pipeline = core.NewPipeline(core.Options{Gate: p.Gate, Ledger: l, Clock: r.Clock, Rand: dice,
		Writable: r.writable, Others: desk})
	p.desk.Store(desk)
	if r.sim.options.Peers {
		r.openByPeers(p, dice)
	}
	return p, nil
}

// catalog returns the types that simulated nodes can mount. Default mounts of other types have no routes.
func (s *Sim) catalog() core.Catalog {
	all := core.Catalog{
		Engines: map[string]engine.Backend{sys.Backend{}.Type(): sys.Backend{}, kv.Backend{}.Type(): kv.Backend{}},
		Auth:    map[string]engine.Backend{sys.Tokens{}.Type(): sys.Tokens{}},
		Drivers: map[connection.Type]connection.Driver{},
	}
	if s.options.Mount != nil {
		s.options.Mount(all)
	}
	return all
}

// openTrail opens the node's audit log.
func (r *Replica) openTrail(*seal.Barrier) (core.Recorder, error) {
	var t core.Recorder = r.Trail
	if wrap := r.sim.options.Seams.Recorder; wrap != nil {
		t = wrap(t)
	}
	return t, nil
}

// openLog opens the log and snapshots, and checks that they have everything that the node acknowledged.
func (r *Replica) openLog(p *Process, transport cluster.Transport) (err error) {
	o := r.sim.options
	p.snapshots, err = snapshot.New("snapshots", p.disk.fs, snapshotRetain, snapshot.WithLogger(o.Logger))
	if err != nil {
		return err
	}
	newest := newestOf(p.snapshots)
	var inner raftlog.Inner = p.disk.log
	if wrap := o.Seams.Log; wrap != nil {
		inner = wrap(p.disk.log)
	}
	p.log, err = raftlog.New(raftlog.Options{
		Inner: inner, LastSnapshot: newest, Logger: o.Logger,
		Fail:   func(error) {}, // the node gets the same error, and halts
		Repair: func(index uint64) (*raft.Log, error) { return r.refetch(p.ctx, transport, index) },
	})
	if err != nil {
		return err
	}
	covered, err := newest()
	if err == nil {
		applied, _ := p.Machine.Applied()
		err = p.log.CheckAgainst(applied, covered)
	}
	if err == nil {
		err = r.sim.acks.verify(r.ID, p.log, covered, r.sim.Witness.term)
	}
	if err != nil {
		return errors.Join(err, p.log.Close())
	}
	return nil
}

// newestOf returns a function for the last index of the newest snapshot.
func newestOf(snapshots *snapshot.Store) func() (uint64, error) {
	return func() (uint64, error) {
		list, err := snapshots.List()
		if err != nil || len(list) == 0 {
			return 0, err
		}
		return list[0].Index, nil
	}
}

// join starts the consensus node on its log and snapshots.
func (r *Replica) join(p *Process, dice *seededRand) error {
	o := r.sim.options
	var transport cluster.Transport = limitedTransport{recordingTransport{r.sim.Network.Transport(r.ID), r.sim.acks}, r.sim}
	if wrap := o.Seams.Transport; wrap != nil {
		transport = wrap(p, transport)
	}
	p.transport = transport
	err := r.openLog(p, transport)
	if err != nil {
		return err
	}
	var inside cluster.Machine = p.Machine
	if wrap := o.Seams.Machine; wrap != nil {
		inside = wrap(r, inside)
	}
	machine := &watchedMachine{Machine: inside, inner: p.Machine, witness: r.sim.Witness, node: r.ID, forked: &r.forked, dead: &p.dead}
	var clock cluster.Clock = r.Clock
	if wrap := o.Seams.Clock; wrap != nil {
		clock = wrap(clock)
	}
	ctx, cancel := context.WithTimeout(context.Background(), r.sim.options.slow(time.Minute))
	defer cancel()
	var lead func(context.Context)
	if o.Lead != nil {
		lead = func(ctx context.Context) { o.Lead(ctx, p) }
	}
	var knows uint64
	if o.Knows != nil {
		knows = o.Knows(r.ID)
	}
	p.Node, err = cluster.Start(ctx, cluster.Config{
		ID: r.ID, Machine: machine,
		Log: watchedLog{p.log, r.sim.Witness}, Stable: p.log, Snapshots: p.snapshots, Transport: transport,
		Clock: clock, Rand: dice, Logger: o.Logger.With("node", r.ID),
		Bootstrap: !r.late && !r.ran, Member: r.ran, Voters: r.sim.founders,
		JoinIndex:         func(id string) uint64 { return r.sim.replica(id).certified.Load() },
		Addresses:         r.sim.currentAddress,
		Removed:           func() { r.sim.Network.CloseRemoved(r.ID) },
		Room:              func(_ int64, vital bool) bool { return vital || !r.noSpace.Load() },
		Dismissed:         func() { r.sim.halted(r, p, cluster.ErrRemoved) },
		Fatal:             func(err error) { r.sim.halted(r, p, err) },
		Unsealed:          func() bool { return !p.Gate.Sealed() },
		Fenced:            func() { r.fence(p) },
		SaveFenced:        p.Machine.Flush,
		Signer:            r.sim.signer(p),
		RPCTimeout:        o.RPCTimeout,
		SnapshotThreshold: o.SnapshotThreshold, SnapshotInterval: o.SnapshotInterval, SnapshotRetain: snapshotRetain,
		GrantKeys: p.GrantKeys,
		Answer:    p.answer,
		Lead:      lead, FeatureLevel: knows,
		HashInterval:     o.slow(time.Second),
		HeartbeatTimeout: o.slow(300 * time.Millisecond), CommitTimeout: o.slow(50 * time.Millisecond),
		DiskSlow: o.slow(2 * time.Second), DutyInterval: o.slow(time.Second),
		PromoteStable: o.slow(300 * time.Millisecond),
	})
	if err != nil {
		return errors.Join(err, p.log.Close())
	}
	machine.runs.Store(true)
	return nil
}

// covered returns the last index of the newest snapshot, or the maximum index if that is unknown.
func (p *Process) covered() uint64 {
	list, err := p.snapshots.List()
	switch {
	case err != nil:
		return math.MaxUint64 >> 1
	case len(list) == 0:
		return 0
	}
	return list[0].Index
}

// refetch fetches a replacement for a corrupt log entry from another node. It retries until one responds.
func (r *Replica) refetch(ctx context.Context, via cluster.Caller, index uint64) (*raft.Log, error) {
	ctx, cancel := context.WithTimeout(ctx, r.sim.options.slow(30*time.Second))
	defer cancel()
	var others []cluster.Peer
	for _, other := range r.sim.Nodes() {
		if other != r {
			others = append(others, other.peer())
		}
	}
	for {
		attempt, cancel := context.WithTimeout(ctx, r.sim.options.slow(time.Second))
		entry, err := cluster.FetchEntry(attempt, via, others, index)
		cancel()
		if err == nil {
			r.sim.repaired()
			if change := r.sim.options.Seams.Repair; change != nil {
				entry = change(entry)
			}
			return entry, nil
		}
		if backoff.Sleep(ctx, r.sim.options.slow(100*time.Millisecond)) != nil {
			return nil, err
		}
	}
}

// end disconnects the process and closes its resources.
func (p *Process) end() {
	p.entering.Lock()
	first := !p.dead.Swap(true)
	p.entering.Unlock()
	if !first {
		return
	}
	p.die()
	go func() {
		defer close(p.closed)
		ctx, cancel := context.WithTimeout(context.Background(), p.closeTimeout)
		defer cancel()
		err := p.Node.Close(ctx)
		if p.doomed.Load() && errors.Is(err, context.DeadlineExceeded) {
			err = nil // a leadership transfer that was queued when the disk failed never completes (L15)
		}
		p.requests.Wait()
		p.failed = errors.Join(err, p.Gate.Close(), p.closeLog(), p.Machine.Close(), p.store.Close())
	}()
}

// closeLog closes the log. A failed log returns its error again.
func (p *Process) closeLog() error {
	err := p.log.Close()
	if p.doomed.Load() {
		return nil
	}
	return err
}

// crash returns the seeded random source for the power cut of one run.
func (s *Sim) crash(life int) *rand.Rand {
	return rand.New(rand.NewPCG(s.options.Seed, uint64(life)))
}

// Doomed reports whether a disk fault was injected, so that the process must halt.
func (p *Process) Doomed() bool { return p.doomed.Load() }
