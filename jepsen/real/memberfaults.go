package real

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// replacedWhileDown needs all nodes to be voters.
const replacedWhileDown = "member replaced with one down"

var memberFaults = []fault{
	{"member replaced", alone, 3, (*injection).replaceMember},
	{replacedWhileDown, alone, 5, (*injection).replaceWhileDown},
	{"removed member returns", alone, 3, (*injection).returnRemoved},
	{"member away for long", process, 3, (*injection).stayAway},
}

// memberTime is the timeout of a membership change in a healthy cluster.
const memberTime = 45 * time.Second

// replaceMember removes a running member and adds a new one on the same host, with a new disk.
func (b *injection) replaceMember() error {
	node := b.leaderOrAny()
	b.nodes = []int{node}
	if err := b.remove(node); err != nil {
		return err
	}
	b.hold() // the removed node keeps running for a while
	return b.join(node)
}

// replaceWhileDown replaces a voter while another is down. Then it kills so many others that the absent node and the new one, which
// it has never heard of, are both needed for a majority. Three voters would need a fourth host; TestRollingReplacement has that.
func (b *injection) replaceWhileDown() error {
	order := b.everyNode()
	replaced, absent, quorum := order[0], order[1], len(order)/2+1
	b.nodes = order[:2]
	if err := b.end(absent); err != nil {
		return err
	}
	if err := b.remove(replaced); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), memberTime)
	defer cancel()
	if err := b.joinWithNewDisk(ctx, replaced); err != nil {
		return err
	}
	if err := b.run.awaitVotersExcept(ctx, 1); err != nil {
		return err
	}
	b.holdFor(0, time.Second)
	if err := b.end(order[quorum:]...); err != nil {
		return err
	}
	if err := b.revive(absent); err != nil {
		return err
	}
	b.net.checkServes(order[:quorum])
	return b.revive(order[quorum:]...)
}

// returnRemoved restarts a member that was removed while it was down. It must notice that and exit.
func (b *injection) returnRemoved() error {
	node := b.anyNode()
	b.nodes = []int{node}
	if err := b.end(node); err != nil {
		return err
	}
	if err := b.remove(node); err != nil {
		return err
	}
	b.hold()
	if err := b.awaitRefusal(node, "was removed from the cluster"); err != nil {
		return err
	}
	return b.join(node)
}

// stayAway keeps a node down until the others have compacted the entries that it lacks.
func (b *injection) stayAway() error {
	node := b.anyNode()
	b.nodes = []int{node}
	if err := b.end(node); err != nil {
		return err
	}
	from, ctx := b.highest(b.ctx), context.WithoutCancel(b.ctx)
	for range 40 {
		pause(ctx, 500*time.Millisecond)
		if b.ctx.Err() != nil {
			break // the clients have stopped
		}
		if b.highest(ctx) > from+entriesKept+snapshotEvery {
			b.prove("times that the others went on without it", 1)
			break
		}
	}
	return b.revive(node)
}

// remove removes a node from the cluster and records the effect.
func (b *injection) remove(node int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), memberTime)
	defer cancel()
	id, err := b.run.rack.idOf(node)
	if err != nil {
		return err
	}
	if err := b.run.cluster.Remove(ctx, b.run.node(node), id); err != nil {
		return err
	}
	b.prove("members removed", 1)
	return nil
}

// join adds a new member in place of a removed one.
func (b *injection) join(node int) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), memberTime)
	defer cancel()
	if err := b.joinWithNewDisk(ctx, node); err != nil {
		return err
	}
	if err := b.run.awaitVoters(ctx); err != nil {
		return err
	}
	b.prove("members joined", 1)
	return nil
}

func (b *injection) joinWithNewDisk(ctx context.Context, node int) error {
	if err := b.run.node(node).Kill(); err != nil {
		return err
	}
	old, err := b.run.rack.disks[node].swap("")
	if err != nil {
		return fmt.Errorf("replacing the disk of node %d: %w", node, err)
	}
	b.run.rack.retire(old)
	return b.run.cluster.Join(ctx, b.run.node(node))
}

// replace replaces a node whose disk is lost, as an operator would.
func (b *injection) replace(node int) error {
	if err := b.run.node(node).Kill(); err != nil {
		return err
	}
	if err := b.remove(node); err != nil {
		return err
	}
	return b.join(node)
}

// awaitVoters waits until every node is live and unsealed, and the voters are those of the leader's site.
func (r *run) awaitVoters(ctx context.Context) error { return r.awaitVotersExcept(ctx, 0) }

// awaitVotersExcept is awaitVoters while some nodes are down.
func (r *run) awaitVotersExcept(ctx context.Context, down int) error {
	last := errors.New("there is no leader")
	for ctx.Err() == nil {
		if leader := r.leader(ctx); leader >= 0 {
			if last = r.countVoters(ctx, leader, down); last == nil {
				return nil
			}
		}
		pause(ctx, 50*time.Millisecond)
	}
	return fmt.Errorf("waiting for %d voters: %w", r.options.Nodes, last)
}

func (r *run) countVoters(ctx context.Context, leader, down int) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	members, _, err := r.operatorClients[leader].Operator.Members(ctx)
	if err != nil {
		return err
	}
	ready := 0
	for _, m := range members {
		if m.Voter != m.Standby && m.Alive && !m.Sealed {
			ready++
		}
	}
	if ready != r.options.Nodes-down || len(members) != r.options.Nodes {
		return fmt.Errorf("of %d members %d are live, unsealed, and voters or standbys as their sites require", len(members), ready)
	}
	return nil
}

// refusalTime is how long a node may take to notice that it cannot serve. A removed node learns it from the members.
const refusalTime = 40 * time.Second

// awaitRefusal starts a node that must exit by itself, with the reason and a hint.
func (b *injection) awaitRefusal(node int, why string) error {
	ended, said, err := b.startDoubtful(b.run.node(node), refusalTime, false)
	if err != nil {
		return err
	}
	if !ended || !strings.Contains(said, why) {
		b.run.report("node %d should have ended because it %s; ended: %v, and said: %s", node, why, ended, said)
		return nil
	}
	b.prove("nodes that refused to serve", 1)
	return nil
}

// startDoubtful starts a node that may refuse to serve, and waits until it exits or, if requested, is unsealed. It is a violation
// if the node does neither, or exits without a reason and a hint.
func (b *injection) startDoubtful(n *testprocess.Node, timeout time.Duration, unseal bool) (ended bool, said string, err error) {
	before := size(n.LogFile)
	if err := n.Start(); err != nil {
		return false, "", err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), timeout)
	defer cancel()
	unsealing := errors.New("it was left sealed")
	if unseal {
		if unsealing = n.Unseal(ctx); unsealing == nil {
			return false, "", nil
		}
	}
	select {
	case <-n.Exited():
	case <-ctx.Done():
		b.run.report("%s neither serves nor ends after %q: %v", n.Name, b.name, unsealing)
		return false, "", nil
	}
	if err := n.Kill(); err != nil { // only marks the node as down
		return true, "", err
	}
	raw, err := os.ReadFile(n.LogFile)
	if err != nil {
		return true, "", err
	}
	said = string(raw[min(before, len(raw)):])
	_, message, explained := strings.Cut(said, "error: ")
	if !explained || !strings.Contains(message, "hint: ") {
		b.run.report("%s ended after %q without saying why and what to do: …%s", n.Name, b.name, said[max(0, len(said)-1500):])
	}
	return true, message, nil
}

// size returns a log file's size, or 0 if it does not exist.
func size(path string) int {
	info, err := os.Stat(path)
	if err != nil {
		return 0
	}
	return int(info.Size())
}
