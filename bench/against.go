package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// A costWorkload is one kind of request whose cost is compared.
type costWorkload struct {
	part string // its name for -only
	what string
	// do sends a request to the cluster of one side. n is the number of a secret.
	do func(ctx context.Context, c *client.Client, side, n int) error
}

// costParts are the parts that against runs.
var costParts = []string{"put", "plain-put", "get", "roles", "values", "login"}

// against compares the CPU time that a request costs the three nodes of two binaries. Both clusters are loaded at the same time,
// because a shared machine's speed changes more from second to second than most optimisations gain.
func against(ctx context.Context, s settings, r *report) (err error) {
	var clusters [2]*testprocess.Cluster
	var logins [2]json.RawMessage
	for i, binary := range []string{s.binary, s.against} {
		s.binary = binary
		var t *httpCluster
		if t, err = startHTTPCluster(ctx, s, fmt.Sprintf("against%d", i)); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, t.Stop()) }()
		clusters[i], logins[i] = t.Cluster, t.login
		if s.pprof != 0 {
			s.pprof += len(t.Nodes)
		}
	}
	// Each secret gets a second version now, because that put also derives the fingerprints of the first.
	if err := share(2, 4, func(side, _ int) error { return fill(ctx, clusters[side], costSecrets) }); err != nil {
		return err
	}
	large := &point{secrets: 100, name: path, size: s.value}
	for _, w := range []costWorkload{
		{"roles", "get with 20 roles", func(ctx context.Context, c *client.Client, _, n int) error { return get(ctx, c, n) }},
		{"put", "put", func(ctx context.Context, c *client.Client, _, n int) error { return put(ctx, c, n) }},
		{"plain-put", "put without a key", func(ctx context.Context, c *client.Client, _, n int) error { return putWith(ctx, c, n, withoutKey) }},
		{"get", "get", func(ctx context.Context, c *client.Client, _, n int) error { return get(ctx, c, n) }},
		{"login", "login", func(ctx context.Context, c *client.Client, side, _ int) error {
			_, err := c.Paths.Write(ctx, "auth/approle/login", logins[side], client.PathOptions{WriteOptions: withoutKey.WriteOptions})
			return err
		}},
		{"values", fmt.Sprintf("put of %d bytes", s.value), func(ctx context.Context, c *client.Client, _, n int) error { return large.put(ctx, c, n) }},
	} {
		if !s.wants(w.part) {
			continue
		}
		var tokens [2]client.Token // empty: root
		if w.part == "roles" {
			if err := share(2, 2, func(side, _ int) (err error) { tokens[side], err = withRoles(ctx, clusters[side], 20); return err }); err != nil {
				return err
			}
		}
		for _, clients := range s.clients {
			if err := w.compare(ctx, s, clusters, tokens, clients, r); err != nil {
				return fmt.Errorf("%s: %w", w.what, err)
			}
		}
	}
	return nil
}

// withRoles returns a token with a role in each of n projects. The last one has the secrets.
func withRoles(ctx context.Context, cluster *testprocess.Cluster, n int) (token client.Token, err error) {
	var policies []string
	err = each(ctx, cluster, 1, n, func(ctx context.Context, c *client.Client, i int) error {
		project := fmt.Sprint("bench", i)
		if i == n-1 {
			project = "bench"
		}
		policies = append(policies, "roles/"+project+"/developer")
		if _, err := c.Paths.Write(ctx, "sys/projects/"+project, nil, client.PathOptions{}); err != nil || i < n-1 {
			return err
		}
		made, err := c.Paths.Write(ctx, "auth/token/create", map[string]any{"policies": policies}, client.PathOptions{})
		if err == nil {
			token = made.Auth.Token
		}
		return err
	})
	return token, err
}

// costSecrets is the number of secrets that the workloads use. It is small, so that the inventory scan costs little.
const costSecrets = 1000

// compare runs the turns of one workload.
func (w costWorkload) compare(ctx context.Context, s settings, clusters [2]*testprocess.Cluster, tokens [2]client.Token, clients int, r *report) error {
	var cost [2][]float64 // microseconds per request, by turn
	var ratios []float64
	for turn := range s.turns {
		err := share(2, 2, func(side, _ int) error {
			var out outcome
			took, err := processorTime(clusters[side], func() (err error) {
				// The last requests are not cancelled, so that all the work is counted.
				out, err = load{clients: clients, length: s.length, token: tokens[side], do: func(_ context.Context, c *client.Client, worker, n int) error {
					return w.do(ctx, c, side, spread(worker, n)%costSecrets)
				}}.run(ctx, clusters[side])
				return cmp.Or(err, out.first)
			})
			cost[side] = append(cost[side], float64(took.Microseconds())/float64(out.done))
			return err
		})
		if err != nil {
			return err
		}
		ratios = append(ratios, 100*cost[0][turn]/cost[1][turn])
	}
	turns := fmt.Sprintf("turns of %s", s.length)
	r.addMedian(fmt.Sprintf("%s, %d clients: CPU time", w.what, clients), cost[0], "µs", turns)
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
