package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/scan/match"
)

const (
	// candidates is the number of values in one match request. One in matchedOf is a stored secret.
	candidates = 10_000
	matchedOf  = 100
	// scannerPolicy allows matching, but no reading of secrets.
	scannerPolicy = `path "sys/match/*" { capabilities = ["read", "update"] }`
)

// matches measures how long matching many values takes, and its cost to writes.
func matches(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) (err error) {
	fmt.Printf("writing %d secrets …\n", s.secrets)
	err = each(ctx, cluster, 128, s.secrets, func(ctx context.Context, c *client.Client, n int) error { return putPassword(ctx, c.Secrets, n) })
	if err != nil {
		return err
	}
	root, err := cluster.Client()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, root.Close()) }()
	scanner, err := newScanner(ctx, root)
	if err != nil {
		return err
	}
	ask := func(n int) (time.Duration, error) {
		var all []redact.Bytes
		kept := 0
		for i := range n {
			if i%matchedOf == 0 {
				all, kept = append(all, redact.New([]byte(passwordOf(i%s.secrets)))), kept+1
			} else {
				all = append(all, redact.New(fmt.Appendf(nil, "nobody-keeps-%d", i)))
			}
		}
		began := time.Now()
		found, err := match.Ask(ctx, scanner, all, match.Options{})
		took := time.Since(began)
		if err != nil {
			return 0, err
		}
		for _, a := range found.Answers {
			if a.Kept {
				kept--
			}
		}
		if kept != 0 {
			return 0, fmt.Errorf("%d values that the cluster keeps were not found", kept)
		}
		return took, nil
	}
	if err := firstMatch(ctx, s, cluster, r, func() (time.Duration, error) { return ask(1) }); err != nil {
		return err
	}
	one, err := ask(1)
	if err != nil {
		return err
	}
	r.add("the next question", one.Seconds(), "s", "1 value")
	many, err := ask(candidates)
	if err != nil {
		return err
	}
	r.add(fmt.Sprintf("%d values", candidates), many.Seconds(), "s", fmt.Sprintf("against %d secrets; 1 of %d is kept", s.secrets, matchedOf)).atMost(10)
	return writesBeside(ctx, s, cluster, root, r)
}

// firstMatch measures the first match after an unseal, which builds the index, and its effect on clients at a fixed rate.
func firstMatch(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report, ask func() (time.Duration, error)) error {
	others := load{clients: 32, rate: 200, length: s.length, do: func(ctx context.Context, c *client.Client, w, n int) error {
		if n%4 == 0 {
			return putPassword(ctx, c.Secrets, spread(w, n)%s.secrets)
		}
		_, err := c.Secrets.Get(ctx, path((w*7919+n)%s.secrets), client.GetOptions{})
		return err
	}}
	calm, err := others.run(ctx, cluster)
	if err != nil {
		return err
	}
	r.add("200 requests/s, p99", ms(calm.percentile(.99)), "ms", calm.detail())
	loading, stop := context.WithCancel(ctx)
	defer stop()
	type answer struct {
		took time.Duration
		err  error
	}
	answered := make(chan answer, 1)
	go func() {
		defer stop()
		took, err := ask()
		answered <- answer{took, err}
	}()
	others.length = 10 * time.Minute
	busy, err := others.run(loading, cluster)
	first := <-answered
	if err := errors.Join(err, first.err); err != nil {
		return err
	}
	r.add("first question after unsealing", first.took.Seconds(), "s",
		fmt.Sprintf("1 value; the node prepares %d secrets on half of its processors", s.secrets))
	r.add("200 requests/s during it, p99", ms(busy.percentile(.99)), "ms", busy.detail())
	return nil
}

// passwordOf returns the value of secret n.
func passwordOf(n int) string { return fmt.Sprintf("password-of-secret-%d", n) }

func putPassword(ctx context.Context, at client.Secrets, n int) error {
	_, err := at.Put(ctx, path(n), client.Data{"password": client.Text(passwordOf(n))}, client.PutOptions{})
	return err
}

// newScanner returns a client that may only match values. A root token would bypass the rate limit.
func newScanner(ctx context.Context, root *client.Client) (*client.Client, error) {
	if _, err := root.Paths.Write(ctx, "sys/policies/acl/scanner", map[string]string{"policy": scannerPolicy}, client.PathOptions{}); err != nil {
		return nil, err
	}
	made, err := root.Paths.Write(ctx, "auth/token/create", map[string]string{"policies": "scanner"}, client.PathOptions{})
	if err != nil {
		return nil, err
	}
	return root.WithToken(made.Auth.Token)
}

// writesBeside compares writes to two mounts in turns. Only one has matching enabled.
func writesBeside(ctx context.Context, s settings, cluster *testprocess.Cluster, root *client.Client, r *report) error {
	const turnLength = 5000
	mounts := [2]string{"matched", "unmatched"}
	for i, options := range []map[string]string{{"version": "2"}, {"version": "2", "match": "off"}} {
		if _, err := root.Paths.Write(ctx, "sys/mounts/"+mounts[i], map[string]any{"type": "kv", "options": options}, client.PathOptions{}); err != nil {
			return err
		}
	}
	var cost [2][]float64 // microseconds per write, by turn
	var ratios []float64
	for turn := range 2 * s.turns {
		which, pair := (turn+1)/2%2, turn/2 // 0 1 1 0 0 1 …
		took, err := processorTime(cluster, func() error {
			return each(ctx, cluster, 256, turnLength, func(ctx context.Context, c *client.Client, n int) error {
				return putPassword(ctx, c.Secrets.At(mounts[which]), n)
			})
		})
		if err != nil {
			return err
		}
		cost[which] = append(cost[which], float64(took.Microseconds())/turnLength)
		if turn%2 == 1 {
			ratios = append(ratios, 100*cost[0][pair]/cost[1][pair])
		}
	}
	turns := fmt.Sprintf("turns of %d", turnLength)
	r.addMedian("put, processor time of the nodes", cost[0], "µs", turns)
	r.addMedian("the same with match=off", cost[1], "µs", turns)
	r.addMedian("with matching, of that", ratios, "%", turns).atMost(105)
	return nil
}
