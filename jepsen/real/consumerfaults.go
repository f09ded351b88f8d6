package real

import (
	"bytes"
	"context"
	"errors"
	"strconv"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
	"github.com/conclave-secrets/conclave/jepsen/internal/consumer"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// These faults belong to the consumer workload. Most outlast its bound.
var consumerFaults = []fault{
	{"node frozen", alone, 3, (*injection).freezeForLong},
	{"node lost", alone, 3, func(b *injection) error { return b.dropForLong(b.run.clientHost()) }},
	{"node isolated", alone, 3, func(b *injection) error { return b.dropForLong() }},
	{"all sealed", alone, 3, (*injection).sealAll},
	{"tokens revoked", process, 3, func(b *injection) error { return b.revoke("auth/approle/login") }},
	{"leases revoked", process, 3, func(b *injection) error { return b.revoke("database/creds/" + consumer.Role) }},
	{"writes lost in a restore", alone, 3, (*injection).restoreEarlier},
	{"outage during a rotation", alone, 3, (*injection).interruptRotation},
}

const (
	// guideRecovers is how long the clients of the gRPC guide may use a silent node.
	guideRecovers = 15 * time.Second
	// patience is how long the second static role waits for its readers.
	patience = 20 * time.Second
)

func (b *injection) holdPastBound() {
	b.holdFor(consumer.Bound+2*time.Second, consumer.Bound+4*time.Second)
}

// callersNode lets the applications recover from the last fault, and chooses the node that the SDK's caller or handle uses, or the leader.
func (b *injection) callersNode() int {
	b.holdFor(4*time.Second, 5*time.Second)
	_, used := b.run.consumers.oracle.Calls()
	id := []string{used[consumer.Caller], used["handle"], ""}[b.rng.IntN(3)]
	b.nodes = []int{b.leaderNow()}
	for node := range b.run.options.Nodes {
		if s, err := b.run.statusOf(context.WithoutCancel(b.ctx), node); err == nil && s.NodeID == id {
			b.nodes[0] = node
		}
	}
	return b.nodes[0]
}

// checkCalls holds the fault of one node, and checks that the applications have left that node in time.
func (b *injection) checkCalls() {
	oracle, ctx := b.run.consumers.oracle, context.WithoutCancel(b.ctx)
	before, _ := oracle.Calls()
	pause(ctx, guideRecovers)
	recovered, _ := oracle.Calls()
	pause(ctx, 6*time.Second)
	after, _ := oracle.Calls()
	if failed := after[consumer.Caller] - before[consumer.Caller]; failed > 1 {
		b.run.report("during %q, until %s, %d calls of the SDK failed", b.name, time.Now().Format(time.TimeOnly), failed)
	}
	for _, name := range []string{consumer.Python, consumer.Node} {
		if after[name] > recovered[name] {
			b.run.report("during %q, until %s, calls of %s still failed after %v", b.name, time.Now().Format(time.TimeOnly), name, guideRecovers)
		}
	}
}

func (b *injection) freezeForLong() error {
	n := b.run.node(b.callersNode())
	b.run.rack.noteBad() // to a paused process, its disk appears to have hung
	if err := n.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	b.prove("processes stopped", b.awaitStopped(n.PID()))
	b.checkCalls()
	return n.Signal(syscall.SIGCONT)
}

// dropForLong drops a node's packets to its peers, and to further hosts.
func (b *injection) dropForLong(hosts ...int) error {
	b.callersNode()
	b.net.imposeDuring(fabric.Effect{Cut: true}, fabric.Between(b.nodes, append(b.others(b.nodes), hosts...)), b.checkCalls)
	return nil
}

func (b *injection) sealAll() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), operatorTime)
	defer cancel()
	b.nodes = b.everyNode()
	for _, node := range b.nodes {
		if err := b.run.operatorClients[node].Operator.Seal(ctx); err != nil {
			return err
		}
		b.prove("nodes sealed", 1)
	}
	b.holdFor(4*time.Second, 2*consumer.Bound)
	return nil // healing unseals them
}

func (b *injection) revoke(prefix string) error {
	if err := b.run.consumers.write(context.WithoutCancel(b.ctx), "sys/leases/revoke-prefix/"+prefix, nil); err != nil {
		return err
	}
	b.prove("revocations", 1)
	b.holdPastBound()
	return nil
}

// restoreEarlier undoes a change that the applications have. Half of the time, they are cut off meanwhile.
func (b *injection) restoreEarlier() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), operatorTime)
	defer cancel()
	b.run.resting.Lock()
	defer b.run.resting.Unlock()
	c := b.run.consumers
	var file bytes.Buffer
	err := c.change(ctx)
	saved := strconv.Itoa(c.value)
	if _, failed := c.root.Snapshots.Save(ctx, &file); err != nil || failed != nil {
		return errors.Join(err, failed)
	}
	if err := c.change(ctx); err != nil {
		return err
	}
	b.holdFor(time.Second, 2*time.Second)
	if b.rng.IntN(2) == 0 {
		b.net.imposed = append(b.net.imposed, b.run.fabric.Impose(fabric.Effect{Cut: true}, fabric.Between(b.everyNode(), []int{b.run.clientHost()})...))
		b.holdFor(6*time.Second, 7*time.Second)
	}
	if err := c.oracle.Change(saved, func() error {
		_, err := c.root.Snapshots.Restore(ctx, bytes.NewReader(file.Bytes()), nil)
		return err
	}); err != nil {
		return err
	}
	b.net.liftAll()
	b.prove("snapshots restored", 1)
	b.holdPastBound()
	return nil
}

// interruptRotation stops the cluster for longer than a rotation waits for its readers. The password of a reader that does not watch
// must still work afterwards.
func (b *injection) interruptRotation() error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 5*time.Minute)
	defer cancel()
	c, role := b.run.consumers, workload.StaticRoles[1]
	made, err := c.root.Paths.Write(ctx, "auth/token/create", map[string]any{"policies": "consumer", "ttl": "10m"}, client.PathOptions{})
	if err := errors.Join(err, c.write(ctx, "database/rotate-role/"+role, map[string]any{"end_grace": true})); err != nil {
		return err
	}
	reader, err := b.run.node(b.leaderNow()).ClientWith(client.Config{Token: made.Auth.Token})
	if err != nil {
		return err
	}
	defer reader.Close()
	old, err := readPassword(ctx, reader, role)
	for now := old; err == nil && now.Password == old.Password; now, err = readPassword(ctx, c.root, role) {
		_ = rotateByHand(ctx, c.root, role) // the database may be down, and the read shows the outcome
		pause(ctx, time.Second)
	}
	b.nodes = b.everyNode()
	if err := errors.Join(err, b.end(b.nodes...)); err != nil {
		return err
	}
	pause(ctx, patience+5*time.Second)
	b.run.heal(ctx)
	pause(ctx, 3*time.Second)
	if accepted, err := c.accepts(ctx, old.Username, old.Password); err == nil && !accepted {
		b.run.report("after an outage, a rotation has revoked the password of a known reader at once")
	}
	return nil
}
