package process_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// A killed node loses less than a minute of usage data, and nothing is counted twice when it returns.
func TestKilledNodeLosesFewUses(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	node, all := c.Nodes[0], clientOf(t, c)
	for _, path := range []string{"often", "afterwards"} {
		if _, err := all.Secrets.Put(testwait.Context(t), path, client.Data{"a": client.Text("b")}, client.PutOptions{}); err != nil {
			t.Fatal(err)
		}
	}
	shown := func(ctx context.Context, path string) (times int, err error) {
		var detail insight.Detail
		answer, err := all.Paths.Read(ctx, insight.Find("secret").Path("secret/"+path), client.PathOptions{})
		if err == nil {
			err = answer.Decode(&detail)
		}
		for _, r := range detail.Readers.Rows {
			times += int(r.Times)
		}
		if err == nil && times == 0 {
			err = fmt.Errorf("no read of %s is shown", path)
		}
		return times, err
	}

	var reads []time.Time
	reader, unshown := clientOf(t, c, node), 0
	testwait.For(t, "reads are shown, and more are made", func(ctx context.Context) error {
		if _, err := reader.Secrets.Get(ctx, "often", client.GetOptions{}); err != nil {
			t.Fatal(err)
		}
		reads = append(reads, time.Now())
		if _, err := shown(ctx, "often"); err != nil {
			return err
		}
		if unshown++; unshown < 50 {
			return fmt.Errorf("only %d reads since", unshown)
		}
		return nil
	})
	killed := time.Now()
	for _, step := range []func() error{node.Kill, node.Start, func() error { return node.Unseal(testwait.Context(t)) },
		func() error { return node.AwaitRead(testwait.Context(t), "afterwards") }} {
		if err := step(); err != nil {
			t.Fatal(err)
		}
	}
	// When a later read of the node is shown, all that it had committed is.
	var times int
	testwait.For(t, "a read after the kill is shown", func(ctx context.Context) (err error) {
		if _, err = shown(ctx, "afterwards"); err == nil {
			times, err = shown(ctx, "often")
		}
		return err
	})
	if times > len(reads) {
		t.Fatalf("%d reads are shown, and %d were made", times, len(reads))
	}
	lost := killed.Sub(slices.Concat(reads, []time.Time{killed})[times])
	t.Logf("%d of %d reads are shown: those of the last %.1f s are lost", times, len(reads), lost.Seconds())
	if lost > time.Minute {
		t.Error("that is more than a minute")
	}
}

// The leader is killed right after it has returned a honeytoken, and stays down.
func TestHoneyAlertSurvivesAKill(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	p := limitProbe{T: t, root: clientOf(t, c)}
	awaitFeatureLevel(t, p.root)
	p.must(p.write("secret/data/bait", limitBody{"data": limitBody{"k": "v"}}))
	p.must(p.write("sys/alerts/honey", limitBody{"secret_path": "secret/bait"}))
	leader, err := c.Leader(testwait.Context(t))
	p.must(err)
	_, err = clientOf(t, c, leader).Secrets.Get(testwait.Context(t), "bait", client.GetOptions{})
	p.must(err)
	p.must(leader.Kill())
	testwait.For(t, "there is an alert", func(ctx context.Context) error {
		_, err := p.root.Paths.Read(ctx, "sys/alerts/id/1", client.PathOptions{})
		return err
	})
}
