package real

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"
)

var processFaults = []fault{
	{"leader killed", process, 3, func(b *injection) error {
		b.isLeader = true
		return b.kill(b.leaderNow())
	}},
	{"node killed", process, 3, func(b *injection) error { return b.kill(b.anyNode()) }},
	{"all killed", process, 3, func(b *injection) error { return b.kill(b.everyNode()...) }},
	{"crash loop", process, 3, (*injection).crashLoop},
	{"leader paused", process, 3, func(b *injection) error { return b.freeze(b.leaderNow()) }},
	{"node paused", process, 3, func(b *injection) error { return b.freeze(b.anyNode()) }},
	{"all paused", process, 3, func(b *injection) error { return b.freeze(b.everyNode()...) }},
	{"leadership handed over", alone, 3, (*injection).transfer},
	{"leader sealed", process, 3, func(b *injection) error { return b.seal(b.leaderNow()) }},
	{"node sealed", process, 3, func(b *injection) error { return b.seal(b.anyNode()) }},
	{"snapshots while one sleeps", process, 3, (*injection).fallBehind},
	{"rolling restart", alone, 3, (*injection).roll},
}

// end kills nodes and records the effect.
func (b *injection) end(nodes ...int) error {
	var hands sync.WaitGroup
	failed := make([]error, len(nodes))
	for i, node := range nodes {
		hands.Go(func() { failed[i] = b.run.node(node).Kill() })
	}
	hands.Wait()
	gone := int64(0)
	for _, node := range nodes {
		if b.run.node(node).PID() == 0 {
			gone++
		}
	}
	b.prove("processes killed", gone)
	return errors.Join(failed...)
}

// kill kills nodes with SIGKILL and restarts them.
func (b *injection) kill(nodes ...int) error {
	b.nodes = nodes
	if err := b.end(nodes...); err != nil {
		return err
	}
	b.hold()
	return b.revive(nodes...)
}

// revive starts nodes and unseals them, if other faults permit.
func (b *injection) revive(nodes ...int) error {
	for _, node := range nodes {
		if err := b.run.node(node).Start(); err != nil {
			return err
		}
	}
	b.awaitAutoUnseal(nodes...)
	b.unseal(nodes...)
	return nil
}

// unseal unseals nodes. If a network fault prevents that, the later recovery does it.
func (b *injection) unseal(nodes ...int) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 4*time.Second)
	defer cancel()
	var hands sync.WaitGroup
	for _, node := range nodes {
		hands.Go(func() {
			if err := b.run.node(node).Unseal(ctx); err != nil && ctx.Err() == nil {
				b.run.report("unsealing after %q: %v", b.name, err)
			}
		})
	}
	hands.Wait()
}

// crashLoop kills a node repeatedly, just after it starts.
func (b *injection) crashLoop() error {
	node := b.anyNode()
	b.nodes = []int{node}
	for range 4 {
		if err := b.end(node); err != nil {
			return err
		}
		if err := b.run.node(node).Start(); err != nil {
			return err
		}
		b.holdFor(30*time.Millisecond, 700*time.Millisecond)
	}
	b.awaitAutoUnseal(node)
	b.unseal(node)
	return nil
}

// freeze pauses processes with SIGSTOP for a while, and resumes them.
func (b *injection) freeze(nodes ...int) error {
	b.nodes = nodes
	b.run.rack.noteBad() // to a paused process, its disk appears to have hung
	stopped := int64(0)
	for _, node := range nodes {
		if err := b.run.node(node).Signal(syscall.SIGSTOP); err != nil {
			return err
		}
		stopped += b.awaitStopped(b.run.node(node).PID())
	}
	b.prove("processes stopped", stopped)
	if most := 20 * time.Second; b.rng.IntN(5) == 0 && b.run.options.For > 6*most {
		b.holdFor(3*time.Second, most)
	} else {
		b.holdFor(100*time.Millisecond, 3*time.Second)
	}
	var errs []error
	for _, node := range nodes {
		errs = append(errs, b.run.node(node).Signal(syscall.SIGCONT))
	}
	return errors.Join(errs...)
}

// awaitStopped returns 1 once the kernel shows the process as stopped.
func (b *injection) awaitStopped(pid int) int64 {
	for range 100 {
		raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
		if err != nil {
			return 0
		}
		// The state follows the name, which stands in parentheses.
		if _, after, ok := strings.Cut(string(raw), ") "); ok && strings.HasPrefix(after, "T") {
			return 1
		}
		pause(b.ctx, time.Millisecond)
	}
	return 0
}

// transfer has the leader step down in favor of the most up-to-date voter.
func (b *injection) transfer() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 5*time.Second)
	defer cancel()
	before := b.leaderNow()
	b.nodes = []int{before}
	id, err := b.run.operatorClients[before].Operator.TransferLeadership(ctx, "")
	if err != nil {
		b.run.note("leadership was not handed over: %v", err)
	}
	for ctx.Err() == nil {
		now := b.run.leader(ctx)
		if now >= 0 && now != before {
			b.prove("leader changed", 1)
			return nil
		}
		if err != nil {
			return nil // no effect is recorded, so the run is invalid
		}
		pause(ctx, 20*time.Millisecond)
	}
	return fmt.Errorf("%s was said to lead, and does not", id)
}

// seal seals a node and unseals it again.
func (b *injection) seal(node int) error {
	b.nodes = []int{node}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 10*time.Second)
	defer cancel()
	failed := b.run.operatorClients[node].Operator.Seal(ctx)
	if failed != nil {
		b.run.note("sealing a node failed: %v", failed)
	}
	opened := b.run.autoUnsealCount(node)
	if s, err := b.run.statusOf(ctx, node); err == nil && s.Sealed {
		b.prove("nodes sealed", 1)
	}
	b.hold()
	if failed == nil && b.run.autoUnsealCount(node) != opened {
		b.run.report("node %d was sealed on purpose, and was unsealed without shares", node)
	}
	b.unseal(node)
	return nil
}

// fallBehind pauses a node until the others have compacted the entries that it lacks, so that it must install a snapshot.
func (b *injection) fallBehind() error {
	node := b.anyNode()
	b.nodes = []int{node}
	n, ctx := b.run.node(node), context.WithoutCancel(b.ctx)
	before, installs := b.snapshots(node), installed(n.LogFile)
	from := b.highest(ctx)
	b.run.rack.noteBad() // to a paused process, its disk appears to have hung
	if err := n.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	for range 100 { // on a busy machine a few hundred entries take a while
		pause(ctx, 500*time.Millisecond)
		if b.ctx.Err() != nil {
			break // the clients have stopped
		}
		if b.highest(ctx) > from+entriesKept && b.snapshots(node) != before {
			b.prove("others took snapshots", 1)
			break
		}
	}
	if err := n.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	for range 30 {
		if more := installed(n.LogFile) - installs; more > 0 {
			b.prove("snapshots installed", int64(more))
			break
		}
		pause(ctx, 100*time.Millisecond)
	}
	return nil
}

// Nodes take snapshots often, and keep few entries behind them.
const (
	snapshotEvery = 100
	entriesKept   = 4 * snapshotEvery
)

// highest returns the highest applied index of any node.
func (b *injection) highest(ctx context.Context) (index uint64) {
	leader := b.run.leader(ctx)
	if leader < 0 {
		return 0
	}
	s, err := b.run.statusOf(ctx, leader)
	if err != nil {
		return 0 // retry
	}
	return s.AppliedIndex
}

// installed counts the snapshot installs in a node's log.
func installed(log string) int {
	raw, err := os.ReadFile(log)
	if err != nil {
		return 0
	}
	return strings.Count(string(raw), "Installed remote snapshot")
}

// snapshots names all snapshots of all nodes but one.
func (b *injection) snapshots(but int) string {
	var all []string
	for i := range b.run.options.Nodes {
		if i == but {
			continue
		}
		names, err := filepath.Glob(filepath.Join(b.run.rack.files(i), "snapshots", "*"))
		if err != nil {
			b.run.report("listing snapshots: %v", err)
		}
		all = append(all, names...)
	}
	return strings.Join(all, "\n")
}

// roll performs a graceful rolling restart.
func (b *injection) roll() error {
	b.nodes = b.everyNode()
	for _, node := range b.nodes {
		before := b.run.node(node).PID()
		if err := b.run.node(node).Terminate(); err != nil {
			return err
		}
		if err := b.revive(node); err != nil {
			return err
		}
		if after := b.run.node(node).PID(); after != 0 && after != before {
			b.prove("processes replaced", 1)
		}
	}
	return nil
}
