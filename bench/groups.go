package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// groupWrites compares the latency of writing a group among few and among many others.
func groupWrites(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) (err error) {
	const few, many = 200, 3000
	nodes, err := connect(cluster, 1)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, nodes.close()) }()
	write := func(ctx context.Context, group, n int) error {
		_, err := nodes[0].Paths.Write(ctx, fmt.Sprint("identity/group/name/g", group), map[string]any{"policies": fmt.Sprint("p", n)}, client.PathOptions{})
		return err
	}
	var medians []time.Duration
	stored := 0
	for _, count := range []int{few, many} {
		for ; stored < count; stored++ {
			if err := write(ctx, stored, 0); err != nil {
				return err
			}
		}
		out := closedLoop(ctx, 1, s.length/2, func(ctx context.Context, _, n int) error { return write(ctx, n%few, n) })
		if out.failed > 0 || out.done == 0 {
			return fmt.Errorf("among %d groups, %d of %d writes failed: %w", count, out.failed, out.done+out.failed, out.first)
		}
		medians = append(medians, out.percentile(.5))
	}
	r.add("group write, many to few", float64(medians[1])/float64(medians[0]), "x",
		fmt.Sprintf("p50 %.2f ms among %d groups, %.2f ms among %d", ms(medians[0]), few, ms(medians[1]), many)).atMost(1.5)
	return nil
}
