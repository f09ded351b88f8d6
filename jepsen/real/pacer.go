package real

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// pacers is the number of clients that write like applications, through an SDK client that knows all nodes and retries. Their
// longest pause is the outage that an application would see.
const pacers = 3

// paceFor is the timeout of one such write with all retries. It exceeds all faults but the longest.
const paceFor = 15 * time.Second

// pacer is such a client. It writes to its own secrets, one after another.
type pacer struct {
	*workload.Client
	run    *run
	number int
	rng    *rand.Rand
	client *client.Client
}

// writesEach is the number of writes to each secret of a pacer.
const writesEach = 90

func pacePath(pacer int, age int64) string { return fmt.Sprintf("pace/%d-%d", pacer, age) }

// pacedSoFar returns all secrets that pacers have written to.
func (r *run) pacedSoFar() (paths []string) {
	for i := range pacers {
		for age := range r.paced[i].Load()/writesEach + 1 {
			paths = append(paths, pacePath(i, age))
		}
	}
	return paths
}

func (r *run) newPacer(number int) *pacer {
	addresses := r.cluster.Addresses()
	first := number % len(addresses)
	c, err := client.New(client.Config{Addresses: slices.Concat(addresses[first:], addresses[:first]), CAFile: r.cluster.CAFile(), Token: r.cluster.RootToken,
		Timeout: paceFor, AttemptTimeout: 3 * time.Second, RetryFor: paceFor, Dial: r.dialFrom(r.clientHost())})
	if err != nil {
		r.report("making a client: %v", err)
	}
	p := &pacer{run: r, number: number, rng: newRand(r.options.Seed, uint64(50+number)), client: c}
	// Its ID follows those of the other clients and the final readers.
	p.Client = r.world.NewClient(r.options.Clients+r.options.Nodes+number, p.rng, p)
	return p
}

// Nodes implements workload.Cluster. The SDK chooses the node.
func (p *pacer) Nodes() int { return 1 }

// Send implements workload.Cluster.
func (p *pacer) Send(o *history.Op, _ int, key string) *workload.Answer {
	p.run.resting.RLock()
	defer p.run.resting.RUnlock()
	o.Sent++
	// The responding node is unknown, so give the response a unique process ID.
	a := &workload.Answer{Node: p.number % len(p.run.cluster.Nodes), Life: int(p.run.lifeSum.Add(1))}
	err := p.run.failure(o, call(context.Background(), p.client, o, key, a))
	if err := a.Conclude(o, err); err != nil {
		p.run.report("%v", err)
	}
	return a
}

// work writes, with pauses, until ctx is done.
func (p *pacer) work(ctx context.Context) {
	for ctx.Err() == nil {
		age := (p.run.paced[p.number].Add(1) - 1) / writesEach
		p.run.pacing.RLock()
		p.Put(pacePath(p.number, age), 0)
		p.run.pacing.RUnlock()
		pause(ctx, time.Duration(p.rng.Int64N(int64(p.run.options.Pause))))
	}
	if err := p.client.Close(); err != nil {
		p.run.report("closing a client: %v", err)
	}
}
