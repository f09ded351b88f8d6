package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"path/filepath"
	"regexp"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// The cost of many leases: at rest, at node startup, at a leader failure, and when all expire at once.

// leaseClients is the number of concurrent clients, so that commits are batched.
const leaseClients = 1024

// overLeases runs the parts about leases, each on a cluster of its own.
func overLeases(ctx context.Context, s settings, r *report) error {
	for _, part := range []struct {
		name string
		run  func(context.Context, settings, *httpCluster, *report) error
	}{{"leases", manyLeases}, {"storm", storm}, {"burst", burst}, {"crowd", crowd}, {"pods", pods}} {
		if !s.wants(part.name) {
			continue
		}
		t, err := startHTTPCluster(ctx, s, part.name)
		if err == nil {
			err = errors.Join(part.run(ctx, s, t, r), t.Stop())
		}
		if err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
	}
	return nil
}

// manyLeases measures a cluster with many idle leases.
func manyLeases(ctx context.Context, s settings, t *httpCluster, r *report) error {
	bare, _, err := t.restart(ctx, t.Nodes[1])
	if err != nil {
		return err
	}
	ids, took, err := grant(ctx, t.Cluster, s.leases, farExpiry())
	if err != nil {
		return err
	}
	r.add(fmt.Sprintf("grant %d leases", s.leases), float64(s.leases)/took.Seconds(), "/s", fmt.Sprintf("%d clients", leaseClients))
	out, err := load{clients: leaseClients, length: s.length, do: func(ctx context.Context, c *client.Client, _, _ int) error {
		_, err := c.Leases.Renew(ctx, ids[rand.IntN(len(ids))], 0, client.WriteOptions{NoIdempotencyKey: true})
		return err
	}}.run(ctx, t.Cluster)
	if err != nil {
		return err
	}
	r.add(fmt.Sprintf("renewals among %d leases", s.leases), out.perSecond(), "/s", out.detail()).atLeast(5000)
	full, started, err := t.restart(ctx, t.Nodes[1])
	if err != nil {
		return err
	}
	r.add(fmt.Sprintf("start-up with %d leases", s.leases), started.Seconds(), "s", "process start, unsealing, first linearizable read").atMost(5)
	r.add("heap an idle lease takes", max(0, full-bare)/float64(s.leases), "B",
		fmt.Sprintf("of a node that was started anew: %.1f MiB, and %.1f MiB without leases", full/(1<<20), bare/(1<<20))).atMost(200)
	gaps, err := killGaps(ctx, s, t.Cluster)
	if err != nil {
		return err
	}
	r.addGaps(fmt.Sprintf("gap after kill -9, %d leases", s.leases), gaps).atMost(1)
	return nil
}

// restart restarts a node, and returns its heap size in bytes and the time until it served requests.
func (t *httpCluster) restart(ctx context.Context, n *testprocess.Node) (heap float64, took time.Duration, err error) {
	if err := n.Terminate(); err != nil {
		return 0, 0, err
	}
	began := time.Now()
	if err := errors.Join(n.Start(), n.Unseal(ctx)); err != nil {
		return 0, 0, err
	}
	c, err := n.Client()
	if err != nil {
		return 0, 0, err
	}
	_, err = c.Secrets.Get(ctx, "bench/s0000", client.GetOptions{})
	took = time.Since(began)
	if err := errors.Join(err, c.Close()); err != nil {
		return 0, 0, err
	}
	w, err := dial(ctx, n.HTTP)
	if err != nil {
		return 0, 0, err
	}
	heap, err = minHeap(ctx, w, t.RootToken)
	return heap, took, err
}

// minHeap returns an idle node's minimum heap size. It polls through three garbage collections, which the polls themselves
// trigger. It closes the connection.
func minHeap(ctx context.Context, w *httpConn, token client.Token) (least float64, err error) {
	defer func() { err = errors.Join(err, w.conn.Close()) }()
	first, err := gauge(w, token.Reveal(), "gc_cycles_total")
	if err != nil {
		return 0, err
	}
	least = math.Inf(1)
	for cycles := first; cycles < first+3 && ctx.Err() == nil; {
		now, err := gauge(w, token.Reveal(), "heap_bytes")
		if err != nil {
			return 0, err
		}
		least = min(least, now)
		if cycles, err = gauge(w, token.Reveal(), "gc_cycles_total"); err != nil {
			return 0, err
		}
	}
	return least, ctx.Err()
}

// gauge reads one metric from sys/metrics. It adds up the series of one that has labels.
func gauge(w *httpConn, token, name string) (sum float64, err error) {
	code, text, err := w.exchange("GET", "sys/metrics?format=prometheus", token, nil)
	if err != nil {
		return 0, err
	}
	series := regexp.MustCompile(`(?m)^conclave_`+name+`(?:\{.*\})? (\S+)$`).FindAllSubmatch(text, -1)
	if series == nil {
		return 0, fmt.Errorf("answered %d, without %s", code, name)
	}
	for _, match := range series {
		value, err := strconv.ParseFloat(string(match[1]), 64)
		if err != nil {
			return 0, err
		}
		sum += value
	}
	return sum, nil
}

// farExpiry returns an expiry after the end of any run.
func farExpiry() time.Time { return time.Now().Add(24 * time.Hour) }

// grant creates n leases with the same expiry, under a few hundred prefixes.
func grant(ctx context.Context, cluster *testprocess.Cluster, n int, until time.Time) (ids []string, took time.Duration, err error) {
	p, err := connect(cluster, 2*len(cluster.Nodes))
	if err != nil {
		return nil, 0, err
	}
	defer func() { err = errors.Join(err, p.close()) }()
	ids = make([]string, n)
	failures := make([]error, leaseClients)
	var next atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for w := range leaseClients {
		group.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && failures[w] == nil; i = int(next.Add(1)) - 1 {
				var made client.Lease
				made, failures[w] = p[w%len(p)].Leases.Grant(ctx, client.LeaseRequest{Prefix: fmt.Sprintf("bench/d%03d", i%200), TTL: time.Until(until),
					NoIdempotencyKey: true})
				ids[i] = made.ID
			}
		})
	}
	group.Wait()
	return ids, time.Since(began), errors.Join(failures...)
}

// storm lets many leases expire in the same second. It measures how long that takes, and the effect on clients at a fixed rate
// and at full load.
func storm(ctx context.Context, s settings, t *httpCluster, r *report) error {
	// Time a sample of grants first, because all grants must finish before the leases expire.
	_, took, err := grant(ctx, t.Cluster, longLeases, farExpiry())
	if err != nil {
		return err
	}
	mixed := func(ctx context.Context, c *client.Client, w, n int) error {
		if n%4 == 0 {
			return put(ctx, c, spread(w, n)%keys)
		}
		_, err := c.Secrets.Get(ctx, fmt.Sprintf("bench/s%04d", (w*7919+n)%httpSecrets), client.GetOptions{})
		return err
	}
	took = took * time.Duration(s.storm) / longLeases
	if err := t.stormOver(ctx, s.storm, took, load{clients: 32, rate: 200, do: mixed}, "200 requests/s", r); err != nil {
		return err
	}
	return t.stormOver(ctx, s.storm, took, load{clients: 8, do: mixed}, "8 busy clients", r)
}

// longLeases is the number of leases that outlive the storm.
const longLeases = 2000

// stormOver lets n leases expire under load. took is the time needed to grant them.
func (t *httpCluster) stormOver(ctx context.Context, n int, took time.Duration, others load, name string, r *report) error {
	const spare = 10 * time.Second
	due := time.Now().Add(2*took + spare)
	if _, _, err := grant(ctx, t.Cluster, n, due); err != nil {
		return err
	}
	if time.Until(due) < time.Second {
		return errors.New("the first leases ended before the last were granted: the machine is too busy")
	}
	leader, err := t.Leader(ctx)
	if err != nil {
		return err
	}
	term, err := t.term(ctx)
	if err != nil {
		return err
	}
	others.length = time.Until(due) - time.Second/2
	calm, err := others.run(ctx, t.Cluster)
	if err != nil {
		return err
	}
	r.add(name+" before a storm, p99", ms(calm.percentile(.99)), "ms", calm.detail()+"; a quarter writes")
	loading, stop := context.WithCancel(ctx)
	defer stop()
	over := make(chan error, 1)
	var ended time.Duration
	go func() {
		defer stop()
		err := t.awaitLeases(loading, longLeases)
		ended = time.Since(due)
		over <- err
	}()
	others.length = 2 * time.Minute
	out, err := others.run(loading, t.Cluster)
	if err := errors.Join(err, <-over); err != nil {
		return err
	}
	r.add(fmt.Sprintf("%d leases expire at once", n), ended.Seconds(), "s", "until none is left").atMost(60)
	r.add(name+" during it, p99", ms(out.percentile(.99)), "ms", out.detail()).atMost(50)
	after, err := t.Leader(ctx)
	if err != nil {
		return err
	}
	newTerm, err := t.term(ctx)
	if err != nil {
		return err
	}
	r.add("changes of leader during it", newTerm-term, "", leader.Name+" led before, "+after.Name+" after").atMost(0)
	return nil
}

// term returns the first node's Raft term.
func (t *httpCluster) term(ctx context.Context) (term float64, err error) {
	all, err := t.connect(ctx, 1)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	return gauge(all[0], t.RootToken.Reveal(), "raft_term")
}

// awaitLeases waits until no more than n leases are left.
func (t *httpCluster) awaitLeases(ctx context.Context, n int) (err error) {
	w, err := dial(ctx, t.addresses[0])
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.conn.Close()) }()
	for {
		code, text, err := w.exchange("GET", "sys/leases/count", t.RootToken.Reveal(), nil)
		if err != nil {
			return err
		}
		var answer struct {
			Data struct {
				Count int `json:"lease_count"`
			}
		}
		if err := json.Unmarshal(text, &answer); err != nil || code != 200 {
			return fmt.Errorf("counting leases: answered %d: %w", code, err)
		}
		if answer.Data.Count <= n {
			return nil
		}
		if err := backoff.Sleep(ctx, 50*time.Millisecond); err != nil {
			return err
		}
	}
}

// dirOf returns a directory for the cluster's other files.
func (t *httpCluster) dirOf(name string) string {
	return filepath.Join(filepath.Dir(t.Nodes[0].DataDir), name)
}
