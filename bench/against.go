package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// turnLength is the number of requests in one cluster's turn, and turnBytes limits a turn of large values.
const turnLength, turnBytes = 5000, 40_000_000

// against compares the cost of a request in two binaries. Both clusters run throughout and alternate in ABBA order, so background
// load affects both alike. It measures the CPU time of the three nodes, which is less sensitive to background load than
// throughput.
func against(ctx context.Context, s settings, r *report) (err error) {
	var clusters [2]*testprocess.Cluster
	for i, binary := range []string{s.binary, s.against} {
		s.binary = binary
		if clusters[i], err = s.startCluster(ctx, fmt.Sprintf("against%d", i)); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, clusters[i].Stop()) }()
		if err := fill(ctx, clusters[i], keys); err != nil {
			return err
		}
		if s.pprof != 0 {
			s.pprof += len(clusters[i].Nodes)
		}
	}
	if s.wants("put") {
		err = takeTurns(ctx, s, clusters, r, "put", turnLength, put)
	}
	if s.wants("get") && err == nil {
		err = takeTurns(ctx, s, clusters, r, "get", turnLength, get)
	}
	if s.wants("values") && err == nil {
		large := &point{secrets: 100, name: path, size: s.value}
		err = takeTurns(ctx, s, clusters, r, fmt.Sprintf("put of %d bytes", s.value), min(turnLength, turnBytes/s.value+1), large.put)
	}
	return err
}

// takeTurns alternates one kind of request between the clusters.
func takeTurns(ctx context.Context, s settings, clusters [2]*testprocess.Cluster, r *report, what string, length int,
	do func(context.Context, *client.Client, int) error) error {
	var cost [2][]float64 // microseconds per request, by turn
	var ratios []float64
	for turn := range 2 * s.turns {
		which, pair := (turn+1)/2%2, turn/2 // 0 1 1 0 0 1 …
		took, err := processorTime(clusters[which], func() error {
			return each(ctx, clusters[which], min(256, length/4+1), length, func(ctx context.Context, c *client.Client, n int) error {
				return do(ctx, c, (pair*length+n)%keys)
			})
		})
		if err != nil {
			return fmt.Errorf("%s: %w", what, err)
		}
		cost[which] = append(cost[which], float64(took.Microseconds())/float64(length))
		if turn%2 == 1 {
			ratios = append(ratios, 100*cost[0][pair]/cost[1][pair])
		}
	}
	turns := fmt.Sprintf("turns of %d", length)
	r.addMedian(what+", processor time of the nodes", cost[0], "µs", turns)
	r.addMedian("the same, "+filepath.Base(s.against), cost[1], "µs", turns)
	r.addMedian("here, of that", ratios, "%", turns).atMost(105)
	return nil
}

// addMedian adds the median of several measurements, with their range.
func (r *report) addMedian(what string, all []float64, unit, turns string) *row {
	slices.Sort(all)
	n := len(all)
	return r.add(what, (all[(n-1)/2]+all[n/2])/2, unit, fmt.Sprintf("%d %s: %.4g to %.4g", n, turns, all[0], all[n-1]))
}

// processorTime returns the CPU time that a cluster's nodes use during run.
func processorTime(c *testprocess.Cluster, run func() error) (sum time.Duration, err error) {
	before, err := readCPU(c)
	if err != nil {
		return 0, err
	}
	if err := run(); err != nil {
		return 0, err
	}
	after, err := readCPU(c)
	if err != nil {
		return 0, err
	}
	for i := range after.nodes {
		sum += after.nodes[i] - before.nodes[i]
	}
	return sum, nil
}
