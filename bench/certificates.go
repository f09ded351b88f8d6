package main

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// A certificateStore is one node with a PKI mount. One node is enough, because each has the whole state.
type certificateStore struct {
	*testprocess.Cluster
	issued int
}

// certificates compares a nearly empty PKI mount with one that has s.secrets certificates, a tenth of them revoked.
func certificates(ctx context.Context, s settings, r *report) error {
	s.nodes = 1
	return withCertificateStore(ctx, s, "certificates", func(full *certificateStore) error {
		if err := full.fill(ctx, s.secrets, r); err != nil {
			return err
		}
		if err := withCertificateStore(ctx, s, "no-certificates", func(empty *certificateStore) error {
			return compareCertificateStores(ctx, s, r, [2]*certificateStore{empty, full})
		}); err != nil {
			return err
		}
		return full.read(ctx, r)
	})
}

func withCertificateStore(ctx context.Context, s settings, name string, use func(*certificateStore) error) (err error) {
	cluster, err := s.startCluster(ctx, name, "--limits-cache-bytes=67108864") // the default grows with the machine's memory
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, cluster.Stop()) }()
	if err := each(ctx, cluster, 1, 1, func(ctx context.Context, c *client.Client, _ int) (err error) {
		write := func(path string, body map[string]any) {
			if err == nil {
				_, err = c.Paths.Write(ctx, path, body, client.PathOptions{})
			}
		}
		write("sys/mounts/pki", map[string]any{"type": "pki"})
		write("pki/root/generate/internal", map[string]any{"common_name": "Bench CA", "key_type": "ec"})
		write("pki/roles/web", map[string]any{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "ec"})
		return err
	}); err != nil {
		return err
	}
	return use(&certificateStore{Cluster: cluster})
}

// compareCertificateStores lets an empty and a full store issue in turns, so that other load on the machine affects both alike.
func compareCertificateStores(ctx context.Context, s settings, r *report, stores [2]*certificateStore) (err error) {
	var starting, issuing, cost [2]time.Duration
	for n, store := range stores {
		if starting[n], err = store.restart(ctx); err != nil {
			return err
		}
	}
	sample := max(min(20_000, s.secrets/10)/s.turns, 1)
	for turn := range 2 * s.turns {
		n, began := turn%2, time.Now()
		used, err := processorTime(stores[n].Cluster, func() error { return stores[n].issue(ctx, sample) })
		if err != nil {
			return err
		}
		issuing[n], cost[n] = issuing[n]+time.Since(began), cost[n]+used
	}
	total := float64(sample * s.turns)
	r.add("issuing, full ÷ empty", issuing[0].Seconds()/issuing[1].Seconds(), "×", fmt.Sprintf("%.0f a second when empty", total/issuing[0].Seconds())).atLeast(0.9)
	r.add("issuing, CPU time when full", cost[1].Seconds()*1e6/total, "µs", fmt.Sprintf("%.0f µs when empty", cost[0].Seconds()*1e6/total))
	r.add("start-up when full", starting[1].Seconds(), "s", fmt.Sprintf("%.2f s when empty", starting[0].Seconds()))
	return nil
}

func certificateName(n int) string { return fmt.Sprintf("host-%d.example.com", n%100_000) }

func (store *certificateStore) issue(ctx context.Context, n int) error {
	first := store.issued
	store.issued += n
	return each(ctx, store.Cluster, 128, n, func(ctx context.Context, c *client.Client, i int) error {
		body := map[string]any{"common_name": certificateName(first + i), "ttl": fmt.Sprint(24+i%600, "h")}
		_, err := c.Paths.Write(ctx, "pki/issue/web", body, client.PathOptions{WriteOptions: withoutKey.WriteOptions})
		return err
	})
}

// fill revokes the first tenth with an early renewal, which puts many revocations into each commit.
func (store *certificateStore) fill(ctx context.Context, total int, r *report) error {
	if err := store.issue(ctx, max(total/10, 1)); err != nil {
		return err
	}
	began, revoked := time.Now(), 0
	if err := each(ctx, store.Cluster, 1, 1, func(ctx context.Context, c *client.Client, _ int) error {
		_, err := c.Paths.Write(ctx, "pki/early-renewals/all", map[string]any{"all": true}, client.PathOptions{})
		for after := ""; err == nil; {
			var page struct {
				Revoked int
				Next    string
			}
			answer, err := c.Paths.Write(ctx, "pki/early-renewals/all/revoke", map[string]any{"include_pending": true, "after": after}, client.PathOptions{})
			if err != nil {
				return err
			}
			err = answer.Decode(&page)
			if revoked, after = revoked+page.Revoked, page.Next; err != nil || after == "" {
				return err
			}
		}
		return err
	}); err != nil {
		return err
	}
	r.add("revocations by an early renewal", float64(revoked)/time.Since(began).Seconds(), "/s", fmt.Sprintf("%d of %d certificates", revoked, total))
	if err := store.issue(ctx, total-store.issued); err != nil {
		return err
	}
	return store.memory("memory while issuing and revoking, peak", r)
}

func (store *certificateStore) memory(what string, r *report) error {
	bytes, err := peakResident(store.Nodes[0].PID())
	if err == nil {
		r.add(what, float64(bytes)/(1<<20), "MiB", "resident").atMost(500)
	}
	return err
}

// restart returns the time from the start of the process to its first response.
func (store *certificateStore) restart(ctx context.Context) (time.Duration, error) {
	node := store.Nodes[0]
	if err := node.Terminate(); err != nil {
		return 0, err
	}
	began := time.Now()
	if err := errors.Join(node.Start(), node.Unseal(ctx)); err != nil {
		return 0, err
	}
	err := each(ctx, store.Cluster, 1, 1, func(ctx context.Context, c *client.Client, _ int) error {
		_, err := c.Paths.Read(ctx, "pki/roles/web", client.PathOptions{})
		return err
	})
	return time.Since(began), err
}

// A certificateQuery is a read that is timed. Its parameters may differ with each repetition.
type certificateQuery struct {
	what, path  string
	repetitions int
	parameters  func(n int) url.Values
	search      bool // it has the target of a search
}

func (store *certificateStore) queries() []certificateQuery {
	fixed := func(v url.Values) func(int) url.Values { return func(int) url.Values { return v } }
	return []certificateQuery{
		{"search by name", "pki/certs/search", 100, func(n int) url.Values { return url.Values{"name": {certificateName(n * store.issued / 101)}} }, true},
		{"search by expiry, 1,000 results", "pki/certs/search", 5, fixed(url.Values{"expires_within": {"30d"}, "limit": {"1000"}}), true},
		{"search by a role without certificates, one page", "pki/certs/search", 5, fixed(url.Values{"role": {"other"}}), true},
		{"expiry inventory", "sys/insight/expiry", 3, fixed(nil), false},
		{"CRL after a revocation", "pki/crl", 1, fixed(nil), false},
		{"CRL from the cache", "pki/crl", 5, fixed(nil), false},
	}
}

func (store *certificateStore) read(ctx context.Context, r *report) error {
	return each(ctx, store.Cluster, 1, 1, func(ctx context.Context, c *client.Client, _ int) error {
		for _, q := range store.queries() {
			var slowest time.Duration
			cost, err := processorTime(store.Cluster, func() error {
				for n := range q.repetitions {
					parameters, began := q.parameters(n), time.Now()
					answer, err := c.Paths.Read(ctx, q.path, client.PathOptions{Parameters: parameters})
					if err != nil {
						return err
					}
					slowest = max(slowest, time.Since(began))
					found := new(struct{ Certificates []struct{} })
					if q.search && !parameters.Has("role") {
						if err := answer.Decode(found); err != nil || len(found.Certificates) == 0 {
							return errors.Join(err, errors.New("it found nothing"))
						}
					}
				}
				return nil
			})
			if err != nil {
				return fmt.Errorf("%s: %w", q.what, err)
			}
			note := fmt.Sprintf("slowest of %d; CPU time %.0f ms each", q.repetitions, cost.Seconds()*1000/float64(q.repetitions))
			figure := r.add(q.what, slowest.Seconds()*1000, "ms", note)
			if q.search {
				figure.atMost(200)
			}
		}
		return store.memory("memory after a restart, searches and CRLs, peak", r)
	})
}
