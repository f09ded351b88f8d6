package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// A curve shows how read and write rates depend on one parameter. Each starts with a new cluster and 1,000 secrets. Each point
// is measured in turns with a reference cluster that stays as it began, so that a machine's changing speed cancels out.
type curve struct {
	part  string // its name for -only
	name  string
	steps []int
	// grow raises the parameter from the previous step, or from 0, to this one.
	grow func(ctx context.Context, p *point, from, to int) error
}

// A point is the configuration at one step.
type point struct {
	cluster *testprocess.Cluster
	clients int
	token   client.Token
	secrets int              // that the loads use
	name    func(int) string // of those that are read
	size    int              // of a value, in bytes
}

const curveSecrets, curveClients, curveRounds = 1000, 32, 3

func pointAt(cluster *testprocess.Cluster) *point {
	return &point{cluster: cluster, clients: curveClients, token: cluster.RootToken, secrets: curveSecrets, name: path, size: valueSize}
}

var allCurves = []curve{
	{"clients", "clients", []int{1, 8, 32, 256, 2000}, func(_ context.Context, p *point, _, to int) error { p.clients = to; return nil }},
	{"idle-leases", "leases", []int{0, 10_000, 100_000}, moreLeases},
	{"policies", "policies of the token", []int{1, 10, 100}, morePolicies},
	{"mounts", "mounts", []int{0, 100, 1000}, moreMounts},
	{"values", "bytes a value", []int{100, 10_000, 100_000, 1_000_000}, largerValues},
}

// curves measures all curves for the part "curves", or those that -only names.
func curves(ctx context.Context, s settings, r *report) error {
	wanted := slices.DeleteFunc(slices.Clone(allCurves), func(c curve) bool { return !s.wants("curves") && !s.wants(c.part) })
	nodes := s.wants("curves") || s.wants("nodes")
	if len(wanted) == 0 && !nodes {
		return nil
	}
	return onCluster(ctx, s, "reference", func(reference *point) error {
		for _, c := range wanted {
			if err := onCluster(ctx, s, c.part, func(p *point) error { return c.measure(ctx, s, p, reference, r) }); err != nil {
				return fmt.Errorf("%s: %w", c.name, err)
			}
		}
		if !nodes {
			return nil
		}
		for _, s.nodes = range []int{1, 5} {
			name := fmt.Sprint(s.nodes, " nodes")
			if err := onCluster(ctx, s, name, func(p *point) error { _, err := p.measure(ctx, s, name, reference, r); return err }); err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
		}
		return nil
	})
}

// measure measures each step, and prints the curve as a Mermaid chart.
func (c curve) measure(ctx context.Context, s settings, p, reference *point, r *report) error {
	var steps, gets, puts []string
	from := 0
	for _, to := range c.steps {
		if err := c.grow(ctx, p, from, to); err != nil {
			return err
		}
		ratios, err := p.measure(ctx, s, fmt.Sprintf("%d %s", to, c.name), reference, r)
		if err != nil {
			return err
		}
		steps, gets, puts = append(steps, fmt.Sprintf(`"%d"`, to)), append(gets, figure(ratios[0])), append(puts, figure(ratios[1]))
		from = to
	}
	fmt.Printf("\nxychart-beta\n  x-axis %q [%s]\n  y-axis \"gets (bars) and puts (line) ÷ reference\"\n  bar [%s]\n  line [%s]\n\n",
		c.name, strings.Join(steps, ", "), strings.Join(gets, ", "), strings.Join(puts, ", "))
	if p.size > valueSize {
		return p.measureSmallPuts(ctx, s, r)
	}
	return nil
}

func onCluster(ctx context.Context, s settings, name string, run func(*point) error) (err error) {
	if strings.HasPrefix(name, "reference") {
		s.pprof = 0 // the ports are for the cluster that changes
	}
	cluster, err := s.startCluster(ctx, name)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()
	p := pointAt(cluster)
	if err := errors.Join(fill(ctx, cluster, curveSecrets), morePolicies(ctx, p, 0, 1)); err != nil {
		return err
	}
	return run(p)
}

// growth is the curve for the number of secrets, from 1,000 to -secrets. Reads are spread over all of them.
func growth(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) error {
	c := curve{name: "secrets", grow: func(ctx context.Context, p *point, _, to int) error {
		p.secrets = to
		return keepSecrets(ctx, s, cluster, to)
	}}
	for n := curveSecrets; n <= s.secrets; n *= 10 {
		c.steps = append(c.steps, n)
	}
	p := pointAt(cluster)
	p.name = s.secretName
	if err := errors.Join(fill(ctx, cluster, curveSecrets), morePolicies(ctx, p, 0, 1)); err != nil {
		return err
	}
	return onCluster(ctx, s, "reference of growth", func(reference *point) error { return c.measure(ctx, s, p, reference, r) })
}

func (p *point) get(ctx context.Context, c *client.Client, n int) error {
	_, err := c.Secrets.Get(ctx, p.name(n%p.secrets), client.GetOptions{})
	return err
}

func (p *point) put(ctx context.Context, c *client.Client, n int) error {
	_, err := c.Secrets.Put(ctx, p.name(n%p.secrets), client.Data{"value": client.Binary(make([]byte, p.size))}, client.PutOptions{})
	return err
}

// run loads the point with one kind of request. Each load continues with other secrets than the last.
func (p *point) run(ctx context.Context, s settings, do func(*point, context.Context, *client.Client, int) error) (outcome, error) {
	first := rand.IntN(p.secrets)
	out, err := load{clients: p.clients, length: s.length, token: p.token, do: func(ctx context.Context, c *client.Client, w, n int) error {
		return do(p, ctx, c, first+spread(w, n)*977) // a prime stride, so that consecutive requests are not adjacent on disk
	}}.run(ctx, p.cluster)
	return out, cmp.Or(err, out.first)
}

// measure adds the rates of gets and puts, and each node's memory and disk use afterwards. It returns their ratios to the reference's.
func (p *point) measure(ctx context.Context, s settings, what string, reference *point, r *report) (medians [2]float64, err error) {
	for i, do := range []func(*point, context.Context, *client.Client, int) error{(*point).get, (*point).put} {
		var rates, ratios []float64
		var outs [2]outcome
		for turn := range 2 * curveRounds {
			which := (turn + 1) / 2 % 2 // 0 1 1 0 0 1
			if outs[which], err = []*point{p, reference}[which].run(ctx, s, do); err != nil {
				return medians, err
			}
			if turn%2 == 1 {
				rates, ratios = append(rates, outs[0].perSecond()), append(ratios, outs[0].perSecond()/outs[1].perSecond())
			}
		}
		r.addMedian(what+": "+[]string{"get", "put"}[i], rates, "/s", "rounds, the last with "+outs[0].detail())
		medians[i] = r.addMedian("  times the reference", ratios, "", "rounds").Value
	}
	var each []string
	var most int64
	for _, n := range p.cluster.Nodes {
		memory, err := resident(n.PID())
		all, err2 := sizeOf(n.DataDir)
		audit, err3 := sizeOf(filepath.Join(n.DataDir, "audit"))
		if err := errors.Join(err, err2, err3); err != nil {
			return medians, err
		}
		most, each = max(most, memory), append(each, fmt.Sprintf("%d, %d and %d", memory>>20, (all-audit)>>20, audit>>20))
	}
	r.add(what+": memory", float64(most)/(1<<20), "MiB", "the largest node; memory, data and audit log of each: "+strings.Join(each, "; "))
	return medians, nil
}

// measureSmallPuts adds the latency of 20 small puts a second, while the point's clients write large values as fast as they can.
func (p *point) measureSmallPuts(ctx context.Context, s settings, r *report) error {
	s.length *= curveRounds
	var large outcome
	var largeErr error
	var group sync.WaitGroup
	group.Go(func() { large, largeErr = p.run(ctx, s, (*point).put) })
	small, err := load{clients: 20, rate: 20, length: s.length, do: func(ctx context.Context, c *client.Client, w, n int) error {
		return put(ctx, c, p.secrets+spread(w, n)%p.secrets)
	}}.run(ctx, p.cluster)
	group.Wait()
	if err := cmp.Or(err, largeErr, small.first); err != nil {
		return err
	}
	r.add("small puts beside the largest, p50", ms(small.percentile(.5)), "ms", fmt.Sprintf("p99 %.0f ms; the large ones: %.1f MB/s, p50 %.0f ms",
		ms(small.percentile(.99)), large.perSecond()*float64(p.size)/1e6, ms(large.percentile(.5))))
	return nil
}

func moreLeases(ctx context.Context, p *point, from, to int) error {
	_, _, err := grant(ctx, p.cluster, to-from, farExpiry())
	return err
}

// morePolicies gives the load a token with that many policies of ten rules each.
func morePolicies(ctx context.Context, p *point, _, to int) error {
	names := make([]string, to)
	return each(ctx, p.cluster, 1, to, func(ctx context.Context, c *client.Client, n int) error {
		text := `path "secret/data/*" { capabilities = ["create", "read", "update"] }`
		for rule := range 9 {
			text += fmt.Sprintf("\npath \"secret/data/team%d/+/app%d/*\" { capabilities = [\"read\"] }", n, rule)
		}
		names[n] = fmt.Sprint("p", n)
		_, err := c.Paths.Write(ctx, "sys/policies/acl/"+names[n], map[string]any{"policy": text}, client.PathOptions{})
		if err != nil || n < to-1 {
			return err
		}
		made, err := c.Paths.Write(ctx, "auth/token/create", map[string]any{"policies": names}, client.PathOptions{})
		if err == nil {
			p.token = made.Auth.Token
		}
		return err
	})
}

func moreMounts(ctx context.Context, p *point, from, to int) error {
	return each(ctx, p.cluster, 1, to-from, func(ctx context.Context, c *client.Client, n int) error {
		_, err := c.Paths.Write(ctx, fmt.Sprint("sys/mounts/team", from+n), map[string]any{"type": "kv-v2"}, client.PathOptions{})
		return err
	})
}

// largerValues has the loads use 100 secrets of that size.
func largerValues(ctx context.Context, p *point, _, to int) error {
	p.secrets, p.size = 100, to
	return each(ctx, p.cluster, 8, p.secrets, p.put)
}
