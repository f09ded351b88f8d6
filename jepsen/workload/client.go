package workload

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/model"
)

// A Cluster sends the requests of one client. Two may be in flight at once.
type Cluster interface {
	// Nodes returns the number of nodes.
	Nodes() int
	// Send makes one attempt at o on a node, with a timeout, and with an idempotency key unless that is empty. It increments o.Sent.
	Send(o *history.Op, node int, key string) *Answer
}

// A Client sends requests sequentially, each to a random node. Not safe for concurrent use.
type Client struct {
	world    *World
	id       int
	rng      *rand.Rand
	cluster  Cluster
	serial   int               // counts its requests
	seen     uint64            // the highest index in a response
	versions map[string]uint64 // the newest known version, by secret
}

// NewClient returns a client. Its id must be unique in this World.
func (w *World) NewClient(id int, rng *rand.Rand, c Cluster) *Client {
	return &Client{world: w, id: id, rng: rng, cluster: c, versions: map[string]uint64{}}
}

// Work sends requests, with pauses, until ctx is done.
func (c *Client) Work(ctx context.Context) {
	for ctx.Err() == nil {
		c.request(c.world.draw(c.rng))
		pauseUnless(ctx, time.Duration(c.rng.Int64N(int64(c.world.options.Pause))), *c.world.wake.Load())
	}
}

// Pause waits for d or until ctx is done.
func Pause(ctx context.Context, d time.Duration) { pauseUnless(ctx, d, nil) }

func pauseUnless(ctx context.Context, d time.Duration, roused <-chan struct{}) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-roused:
	case <-ctx.Done():
	}
}

// Put writes a new value to a secret, once, under an idempotency key.
func (c *Client) Put(path string, node int) {
	o := c.secretOp(history.Put, path)
	c.begin(o)
	c.settle(o, c.attempt(o, node, c.key()))
}

// request sends a workload's next request, with a random retry strategy.
func (c *Client) request(name Name) {
	node := c.rng.IntN(c.cluster.Nodes())
	if name == Lists {
		c.appendTo(c.listNow(), node)
		return
	}
	o := c.pick(name)
	switch again := c.rng.Float64(); {
	case model.IsAccess(o.Kind), name == Transfers, name == Credentials, name == Passwords: // it has no idempotency key
		c.send(o, node)
	case o.Kind.Writes() && again < 0.12:
		c.sendTwice(o, node)
	case o.Kind.Writes() && again < 0.65:
		c.sendUntilKnown(o, node)
	default:
		c.send(o, node)
	}
}

// pick chooses the next request of a workload.
func (c *Client) pick(name Name) *history.Op {
	switch name {
	case Leases:
		return c.pickLease()
	case Tokens:
		return c.pickTokens()
	case Policies:
		return c.pickPolicies()
	case Wrapping:
		return c.pickWrapping()
	case Transfers:
		return c.pickTransfers()
	case Credentials:
		return c.pickCredentials()
	case Passwords:
		return c.pickPasswords()
	}
	return c.pickSecrets()
}

// send makes one attempt and records it.
func (c *Client) send(o *history.Op, node int) {
	c.begin(o)
	c.settle(o, c.attempt(o, node, ""))
}

// sendUntilKnown sends o again, under its idempotency key and through other
// nodes, as long as its outcome is unknown, at most three times.
func (c *Client) sendUntilKnown(o *history.Op, node int) {
	c.begin(o)
	key := c.key()
	var last *Answer
	for i := range 3 {
		a := c.attempt(o, node+i, key)
		// "Not done" applies only to this attempt; an earlier one may have taken effect.
		if last == nil || a.Outcome == history.Done {
			last = a
		}
		if a.Outcome != history.Unknown && (i == 0 || a.Outcome == history.Done) {
			break
		}
	}
	c.settle(o, last)
}

// sendTwice sends o through two nodes at once under one idempotency key.
func (c *Client) sendTwice(o *history.Op, node int) {
	c.begin(o)
	key := c.key()
	var a, b *Answer
	second := *o
	var other sync.WaitGroup
	other.Go(func() { b = c.attempt(&second, node+1, key) })
	a = c.attempt(o, node, key)
	other.Wait()
	o.Sent += second.Sent
	if a.differs(b) {
		c.world.watch.Report("sent twice under one key, answered differently: %v\n\t%+v\n\t%+v", o, *a, *b)
	}
	c.settle(o, either(a, b))
}

func (c *Client) attempt(o *history.Op, node int, key string) *Answer {
	return c.cluster.Send(o, node%c.cluster.Nodes(), key)
}

// key returns the idempotency key of the current request.
func (c *Client) key() string { return fmt.Sprintf("c%d-%d", c.id, c.serial) }

func (c *Client) begin(o *history.Op) {
	c.serial++
	o.Client, o.Called = c.id, c.world.watch.Now()
}

// settle records the result of o in the history.
func (c *Client) settle(o *history.Op, a *Answer) {
	o.Returned = c.world.watch.Now()
	o.LogTime = c.world.watch.LogTime()
	o.Faulty = c.world.watch.Disturbed(o.Called)
	o.Node, o.Life, o.Epoch, o.Outcome, o.Reason = a.Node, a.Life, a.Epoch, a.Outcome, a.Reason
	o.Number, o.Read, o.Index, o.Expires = a.Number, a.Read, a.Index, a.Expires
	c.seen = max(c.seen, a.Index)
	switch {
	case o.Kind == history.Grant && a.Outcome == history.Done:
		o.Key = a.ID
		c.world.keepLease(granted{id: a.ID, ttl: o.TTL})
	case o.Kind == history.IssueCredential:
		o.Key = a.ID
	case a.Number > 0 && o.Version == 0 && (o.Kind == history.Put || o.Kind == history.Get):
		c.versions[o.Key] = a.Number
	}
	c.world.Book.Add(o)
}
