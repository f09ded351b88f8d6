package process_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/seal/auto/autotest"
)

// Each node is replaced under load while another is down. Then so many others are killed that a majority needs both the absent node
// and the new one, of which it has never heard. No write is lost, and no version is acknowledged twice. The pauses are only printed.
func TestRollingReplacement(t *testing.T) {
	t.Parallel()
	for _, size := range []int{3, 5} {
		t.Run(fmt.Sprint(size, " nodes"), func(t *testing.T) {
			c := startCluster(t, testprocess.Options{Nodes: size, Args: []string{"--raft-snapshot-threshold", "256", "--raft-snapshot-interval", "500ms"}})
			for range size { // the writers need all addresses
				_, err := c.AddNode()
				autotest.Must(t, err)
			}
			seed := uint64(time.Now().UnixNano())
			t.Logf("seed %d", seed)
			r := &replacement{t: t, c: c, load: startLoad(t, c), dice: rand.New(rand.NewPCG(seed, 1))}
			for i := range size {
				r.replace(c.Nodes[i], c.Nodes[i+size], slices.Clone(c.Nodes[i+1:i+size]))
			}
			autotest.Must(t, r.load.stop())
			c.Nodes = c.Nodes[size:]
			awaitAgreement(t, c, 1)
			r.load.acks.verify(t, c)
		})
	}
}

type replacement struct {
	t    *testing.T
	c    *testprocess.Cluster
	load *load
	dice *rand.Rand
}

// kill kills nodes after a random number of writes.
func (r *replacement) kill(nodes ...*testprocess.Node) {
	awaitWrites(r.t, r.load, r.load.acks.count()+r.dice.IntN(30))
	for _, n := range nodes {
		autotest.Must(r.t, n.Kill())
	}
}

func (r *replacement) replace(old, newcomer *testprocess.Node, others []*testprocess.Node) {
	t, c := r.t, r.c
	r.dice.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	absent, victims := others[0], others[len(others)/2:]
	status, err := statusOf(testwait.Context(t), c, old)
	autotest.Must(t, err)

	r.kill(absent)
	autotest.Must(t, c.Join(testwait.Context(t), newcomer))
	operator := clientOf(t, c, newcomer).Operator
	testwait.For(t, newcomer.Name+" votes", func(ctx context.Context) error {
		members, _, err := operator.Members(ctx)
		if slices.ContainsFunc(members, func(m client.Member) bool { return !m.Voter }) {
			return fmt.Errorf("the members are %+v", members)
		}
		return err
	})
	autotest.Must(t, c.Remove(testwait.Context(t), old, status.NodeID))
	r.kill(victims...)

	began := time.Now()
	revive(t, absent)
	_, err = clientOf(t, c, absent).Secrets.Put(testwait.Context(t), "through/"+absent.Name, client.Data{"v": client.Text("1")}, client.PutOptions{})
	autotest.Must(t, err)
	t.Logf("after the replacement of %s, %s served a write %v after its start", old.Name, absent.Name, time.Since(began).Round(time.Millisecond))
	r.kill(old)
	revive(t, victims...)
}
