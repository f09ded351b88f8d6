package testcluster

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// A Replica is a node across restarts. Only one goroutine at a time may start and kill it; any may call Process.
type Replica struct {
	ID      string
	Clock   *Clock
	Trail   *Trail // its audit log
	sim     *Sim
	disk    *disk
	late    bool        // it joined after initialization
	ran     bool        // it has started before
	full    atomic.Bool // see NearlyFull
	noSpace atomic.Bool // see NoSpace

	certified atomic.Uint64 // see Join
	leaving   atomic.Bool   // see ExpectRemoval
	limit     atomic.Uint64 // see LimitCatchUp
	// forked is the index below which a promoted or fenced node applies entries that the old site may have replaced.
	forked atomic.Uint64

	// The applied index and the newest snapshot's last index when the last process died. Owned by the goroutine that starts and
	// kills.
	applied, covered uint64

	mu      sync.Mutex
	process *Process // guarded by mu; nil while the node is down
}

// ErrDown reports that the node is not running.
var ErrDown = errors.New("the node is down")

// Process returns the running process, or nil.
func (r *Replica) Process() *Process {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.process
}

// Start brings the node up from its disk, sealed.
func (r *Replica) Start() error {
	if r.Process() != nil {
		return fmt.Errorf("starting %s: it runs", r.ID)
	}
	p, err := r.open(r.disk)
	if err != nil {
		return fmt.Errorf("starting %s: %w", r.ID, err)
	}
	r.mu.Lock()
	r.process, r.ran = p, true
	r.mu.Unlock()
	r.sim.Network.CloseRemoved(r.ID)
	return nil
}

// A Death is how a process ends.
type Death uint8

const (
	// Killed: as by kill -9. What was written is there for the next life.
	Killed Death = iota
	// PowerCut: of what was written but not synced, any part may be gone.
	PowerCut
)

// Kill stops the node instantly: pending requests get no response, and nothing that it does afterwards reaches the network or its
// disk.
func (r *Replica) Kill(how Death) {
	r.mu.Lock()
	p := r.process
	r.process = nil
	r.mu.Unlock()
	if p == nil {
		return
	}
	if how == PowerCut {
		r.sim.Network.Vanish(r.ID)
	} else {
		r.sim.Network.Kill(r.ID)
	}
	keep := 100
	rng := r.sim.crash(p.Life)
	if how == PowerCut {
		keep = rng.IntN(100)
	}
	r.applied, _ = p.Machine.Applied()
	r.covered = p.covered()
	r.disk = p.disk.after(keep, rng)
	if lie := r.sim.options.Seams.Crash; lie != nil && how == PowerCut {
		lie(r.disk.log)
	}
	r.sim.addDead(p)
}

// Unseal unseals the node with the initial key shares.
func (r *Replica) Unseal(ctx context.Context) error { return r.UnsealWith(ctx, r.sim.initial.Shares) }

// UnsealWith submits as many of these key shares as the node needs.
func (r *Replica) UnsealWith(ctx context.Context, shares []string) error {
	p := r.Process()
	if p == nil {
		return fmt.Errorf("unsealing %s: %w", r.ID, ErrDown)
	}
	if err := r.submit(ctx, p, p.Gate, shares); err != nil {
		return fmt.Errorf("unsealing %s: %w", r.ID, err)
	}
	return nil
}

// sealConfig reads the seal configuration from the node's own state, once the
// state has it.
func (r *Replica) sealConfig(ctx context.Context, p *Process) (cfg seal.Config, err error) {
	if err := p.Node.WaitApplied(ctx, r.sim.initIndex); err != nil {
		return cfg, err
	}
	cfg, ok, err := custody.AppliedSealConfig(p.Machine.View)
	if err == nil && !ok {
		err = errors.New("the state has no seal configuration")
	}
	return cfg, err
}

// Seal seals the node, which keeps replicating.
func (r *Replica) Seal() error {
	p := r.Process()
	if p == nil {
		return fmt.Errorf("sealing %s: %w", r.ID, ErrDown)
	}
	return p.Gate.Close()
}

// Rot flips a bit in a stopped node's log, in the applied entry that is back entries before the last. It reports whether there
// was a suitable entry: one after the newest snapshot, so that the next start reads it, and committed in another node's log, so that
// it can be repaired.
func (r *Replica) Rot(back uint64) bool {
	if r.Process() != nil || r.applied <= r.covered+back {
		return false
	}
	index := r.applied - back
	for _, other := range r.sim.Nodes() {
		p := other.Process()
		if p == nil {
			continue
		}
		first, ferr := p.log.FirstIndex()
		last, lerr := p.log.LastIndex()
		if ferr == nil && lerr == nil && first != 0 && first <= index && index <= min(last, p.Node.Stats().Commit) {
			return r.disk.log.Corrupt(index)
		}
	}
	return false
}

// SlowDisk delays every log write of the current process by d. 0 ends the delay for later writes.
func (r *Replica) SlowDisk(d time.Duration) {
	p := r.Process()
	if p == nil {
		return
	}
	if d == 0 {
		p.disk.log.SetStall(nil)
		return
	}
	p.disk.log.SetStall(func() { <-time.After(d) })
}

// BreakDisk makes every log write fail with err, like a failed or full disk. The node must halt at the next write.
func (r *Replica) BreakDisk(err error) {
	if p := r.Process(); p != nil {
		p.doomed.Store(true)
		p.disk.log.SetFault(func(op string) error {
			switch op {
			case "StoreLogs", "DeleteRange", "Set":
				return err
			}
			return nil
		})
	}
}

// HangDisk blocks every log write of the current process until d has passed. The node must not halt.
func (r *Replica) HangDisk(d time.Duration) {
	if p := r.Process(); p != nil {
		until := time.Now().Add(d)
		p.disk.log.SetStall(func() { <-time.After(time.Until(until)) })
	}
}

// NearlyFull makes the node reject writes as if its disk were nearly full.
func (r *Replica) NearlyFull(is bool) { r.full.Store(is) }

// NoSpace makes the node reject log entries, as if its disk had only its reserve left. It still answers heartbeats.
func (r *Replica) NoSpace(is bool) { r.noSpace.Store(is) }

// ExpectHalt says that the current process may halt.
func (r *Replica) ExpectHalt() {
	if p := r.Process(); p != nil {
		p.doomed.Store(true)
	}
}

func (r *Replica) writable() error {
	if r.full.Load() {
		return &core.Error{Reason: conclavev1.Reason_REASON_DISK_FULL, Outcome: conclavev1.Outcome_OUTCOME_NOT_DONE, Message: "this node's disk is nearly full"}
	}
	return nil
}

// peer is how the others know the node.
func (r *Replica) peer() cluster.Peer { return cluster.Peer{ID: r.ID, Address: r.ID} }
