package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/compat/releases"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// "bench regress" runs the workloads of "bench compare" on this build and on the last release, in alternating turns. It fails if
// throughput, p99 latency or memory is worse by more than noise explains.

// A regressWorkload is a workload that can run on a cluster of any release.
type regressWorkload struct {
	part, name string
	prepare    func(context.Context, *httpCluster) error // may be nil
	run        func(ctx context.Context, t *httpCluster, clients int) (outcome, error)
}

func regressWorkloads(s settings) []regressWorkload {
	type runner = func(context.Context, *httpCluster, int) (outcome, error)
	viaHTTP := func(do func(*vaultAPI, *httpConn, int, int) (int, error)) runner {
		return func(ctx context.Context, t *httpCluster, clients int) (outcome, error) {
			if err := t.sendTo(ctx, atLeader); err != nil {
				return outcome{}, err
			}
			return t.each(ctx, s, clients, func(w *httpConn, worker, n int) (int, error) { return do(&t.vaultAPI, w, worker, n) })
		}
	}
	viaGRPC := func(do func(context.Context, *client.Client, int) error) runner {
		return func(ctx context.Context, t *httpCluster, clients int) (outcome, error) {
			return load{clients: clients, length: s.length, do: func(ctx context.Context, c *client.Client, worker, n int) error {
				return do(ctx, c, spread(worker, n)%costSecrets)
			}}.run(ctx, t.Cluster)
		}
	}
	store := func(ctx context.Context, t *httpCluster) error { return fill(ctx, t.Cluster, costSecrets) }
	all := []regressWorkload{
		{"read", "KV read", nil, viaHTTP((*vaultAPI).readSecret)},
		{"write", "KV write", nil, viaHTTP((*vaultAPI).writeSecret)},
		{"login", "AppRole login", nil, viaHTTP((*vaultAPI).logIn)},
		{"get", "linearizable get", store, viaGRPC(get)},
		{"put", "put", store, viaGRPC(put)},
	}
	for _, e := range engineWorkloads {
		mount := func(ctx context.Context, t *httpCluster) error {
			return e.populate(ctx, &t.vaultAPI, t.RootToken.Reveal())
		}
		all = append(all, regressWorkload{e.part, e.name, mount, viaHTTP(e.request)})
	}
	return slices.DeleteFunc(all, func(w regressWorkload) bool { return !s.wants(w.part) })
}

func regress(ctx context.Context, s settings, r *report) (err error) {
	workloads := regressWorkloads(s)
	if len(workloads) != len(s.only) {
		return fmt.Errorf("-only takes each of these at most once: %s", headlineParts)
	}
	if s.turns < minRounds {
		return fmt.Errorf("-turns must be at least %d, to estimate the noise", minRounds)
	}
	if s.against == "" {
		fmt.Printf("building the release %s …\n", releases.Last().Commit)
		if s.against, err = testprocess.BuildRelease(ctx, s.dir, releases.Last().Commit); err != nil {
			return err
		}
	}
	for _, w := range workloads {
		if err := w.compare(ctx, s, r); err != nil {
			return fmt.Errorf("%s: %w", w.name, err)
		}
	}
	return nil
}

// compare starts new clusters, so that the data and the memory of one workload do not count for the next.
func (w regressWorkload) compare(ctx context.Context, s settings, r *report) (err error) {
	var sides [2]*httpCluster
	for i, binary := range []string{s.binary, s.against} {
		s.binary = binary
		if sides[i], err = startHTTPCluster(ctx, s, fmt.Sprint(w.part, i)); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, sides[i].Stop()) }()
		if w.prepare != nil {
			if err := w.prepare(ctx, sides[i]); err != nil {
				return err
			}
		}
		if _, err := w.measure(ctx, sides[i], httpClients); err != nil { // fills the caches
			return err
		}
	}
	for _, clients := range s.clients {
		rounds, err := runRounds(s.turns, func(side int) (sample, error) { return w.measure(ctx, sides[side], clients) })
		if err != nil {
			return fmt.Errorf("%d clients: %w", clients, err)
		}
		for _, q := range quantities {
			c := q.compare(rounds)
			detail := fmt.Sprintf("%s; %.2f to %.2f in %d rounds; %.4g against %.4g %s", c.verdict, c.low, c.high, len(rounds), c.ours, c.theirs, q.unit)
			r.add(fmt.Sprintf("%s, %d clients: %s", w.name, clients, q.name), c.ours/c.theirs, "times", detail).Verdict = c.verdict
		}
	}
	return nil
}

// A sample is the result of one turn.
type sample struct{ perSecond, p99, peakMiB float64 }

func (w regressWorkload) measure(ctx context.Context, t *httpCluster, clients int) (sample, error) {
	if err := forgetPeaks(t.Cluster); err != nil {
		return sample{}, err
	}
	out, err := w.run(ctx, t, clients)
	if err != nil {
		return sample{}, err
	}
	if err := ctx.Err(); err != nil {
		return sample{}, err
	}
	if out.first != nil {
		return sample{}, out.first
	}
	if out.done == 0 {
		return sample{}, errors.New("no request was answered: give the turns more time with -for")
	}
	peak, err := largestPeak(t.Cluster)
	return sample{out.perSecond(), ms(out.percentile(.99)), peak}, err
}

// A round has a sample of this build, and one of the other.
type round [2]sample

// runRounds runs n rounds, and twice as many more if a result is not fine. The sides take turns at being first.
func runRounds(n int, measure func(side int) (sample, error)) (all []round, err error) {
	suspect := func(q quantity) bool { return q.compare(all).verdict != fine }
	for i := range 3 * n {
		if i == n && !slices.ContainsFunc(quantities, suspect) {
			break
		}
		var next round
		for _, side := range []int{i % 2, 1 - i%2} {
			if next[side], err = measure(side); err != nil {
				return nil, err
			}
		}
		all = append(all, next)
	}
	return all, nil
}

// A quantity is one figure of a sample.
type quantity struct {
	name, unit string
	of         func(sample) float64
	tolerated  float64 // the worst ratio that is fine; below 1 if more is better
}

var quantities = []quantity{
	{"throughput", "/s", func(s sample) float64 { return s.perSecond }, 0.9},
	{"p99", "ms", func(s sample) float64 { return s.p99 }, 1.25},
	{"memory", "MiB", func(s sample) float64 { return s.peakMiB }, 1.15},
}

// A verdict says how a build compares with another.
type verdict string

const (
	fine         verdict = "fine"         // the ratio is within the tolerance
	inconclusive verdict = "inconclusive" // it is not, but noise could explain that
	regression   verdict = "regression"
)

const minRounds = 3

// A comparison has the geometric means of both builds, and the range of their ratio within three standard errors.
type comparison struct {
	ours, theirs, low, high float64
	verdict                 verdict
}

func (q quantity) compare(rounds []round) comparison {
	n := float64(len(rounds))
	var ours, theirs, variance float64
	for _, r := range rounds {
		ours += math.Log(q.of(r[0])) / n
		theirs += math.Log(q.of(r[1])) / n
	}
	mean := ours - theirs
	for _, r := range rounds {
		deviation := math.Log(q.of(r[0])/q.of(r[1])) - mean
		variance += deviation * deviation / (n - 1)
	}
	noise := 3 * math.Sqrt(variance/n)
	c := comparison{ours: math.Exp(ours), theirs: math.Exp(theirs), low: math.Exp(mean - noise), high: math.Exp(mean + noise)}
	switch {
	case mean/math.Log(q.tolerated) <= 1:
		c.verdict = fine
	case math.Abs(mean) <= noise:
		c.verdict = inconclusive
	default:
		c.verdict = regression
	}
	return c
}

// regressions returns an error that names the rows whose verdict is not fine.
func (r *report) regressions() error {
	var lines []string
	for _, row := range r.Rows {
		if row.Verdict != "" && row.Verdict != fine {
			lines = append(lines, fmt.Sprintf("  %s is %.2f times that of the other build (%s)", row.What, row.Value, row.Verdict))
		}
	}
	if lines == nil {
		return nil
	}
	return fmt.Errorf("some results are worse; repeat an inconclusive one on an idle machine, with -only and more -turns:\n%s", strings.Join(lines, "\n"))
}
