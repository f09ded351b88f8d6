package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// lostSecrets is the number of secrets read through each node. It is large enough that repeated reads are buffered in batches,
// the worst case for loss.
const lostSecrets = 600

func lostName(node, n int) string { return fmt.Sprintf("lost/%d/%d", node, n) }

// lostUses kills each node during reads, and compares the recorded usage with the reads that succeeded. The kills are one Pace
// apart, after each node's first batch.
func lostUses(ctx context.Context, _ settings, cluster *testprocess.Cluster, r *report) (err error) {
	err = each(ctx, cluster, 64, len(cluster.Nodes)*lostSecrets, func(ctx context.Context, c *client.Client, n int) error {
		_, err := c.Secrets.Put(ctx, lostName(n/lostSecrets, n%lostSecrets), client.Data{"password": client.Text(passwordOf(n))}, withoutKey)
		return err
	})
	if err != nil {
		return err
	}
	victims := make([]victim, len(cluster.Nodes))
	group, running := errgroup.WithContext(ctx)
	for i, node := range cluster.Nodes {
		group.Go(func() error { return victims[i].run(running, node, i, time.Duration(9+i)*usage.Pace-2*time.Second) })
	}
	if err := group.Wait(); err != nil {
		return err
	}
	c, err := cluster.Client()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	if err := forceAggregation(ctx, c); err != nil {
		return err
	}
	longest, detail := time.Duration(0), ""
	for i, v := range victims {
		lost, span, err := v.compare(ctx, c, i)
		if err != nil {
			return err
		}
		longest, detail = max(longest, span), fmt.Sprintf("%s%d reads of %.0f s, ", detail, lost, span.Seconds())
	}
	r.add("uses lost by kill -9, max", longest.Seconds(), "s", detail+"and none was counted that had not happened").atMost(60)
	return nil
}

// A victim is a node to kill, with its reading client.
type victim struct {
	reads  [lostSecrets][]time.Time
	killed time.Time
}

// run reads for a time, kills the node, and starts it again.
func (v *victim) run(ctx context.Context, node *testprocess.Node, number int, length time.Duration) error {
	c, err := node.Client()
	if err != nil {
		return err
	}
	for n, end := 0, time.Now().Add(length); err == nil && time.Now().Before(end); n = (n + 1) % lostSecrets {
		_, err = c.Secrets.Get(ctx, lostName(number, n), client.GetOptions{})
		v.reads[n] = append(v.reads[n], time.Now())
		if err == nil {
			err = backoff.Sleep(ctx, 5*time.Millisecond)
		}
	}
	v.killed = time.Now()
	if err := errors.Join(err, node.Kill(), c.Close(), node.Start()); err != nil {
		return err
	}
	return node.Unseal(ctx)
}

// compare returns how many reads are missing from the usage data, and how long before the kill the first of them was.
func (v *victim) compare(ctx context.Context, c *client.Client, number int) (lost int, span time.Duration, err error) {
	for n, reads := range v.reads {
		d, err := detailOf(ctx, c, lostName(number, n))
		if err != nil {
			return 0, 0, err
		}
		counted := 0
		for _, r := range d.Readers.Rows {
			counted += int(r.Times)
		}
		if counted > len(reads) {
			return 0, 0, fmt.Errorf("%s was read %d times, and insight says %d", lostName(number, n), len(reads), counted)
		}
		if counted < len(reads) {
			lost, span = lost+len(reads)-counted, max(span, v.killed.Sub(reads[counted]))
		}
	}
	return lost, span, nil
}

// forceAggregation opens an incident, which makes the leader aggregate buffered reads immediately.
func forceAggregation(ctx context.Context, c *client.Client) error {
	plan := incident.Incident{Since: time.Now(), Target: incident.Target{Kind: incident.OfSecret, Name: "secret/" + lostName(0, 0)}}
	if _, err := c.Paths.Write(ctx, incident.Mount, map[string]any{"incident": plan}, client.PathOptions{}); err != nil {
		return err
	}
	return backoff.Sleep(ctx, insight.Lag)
}
