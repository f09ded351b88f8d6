package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// fleetReads is the number of secrets that each instance reads.
const fleetReads = 5

// fleet starts instances at once against a large store, with and without a leader kill half-way. Each is an application that uses
// the SDK at its defaults, over its own TLS connection: it logs in, reads secrets, and gets a PostgreSQL user and a certificate.
func fleet(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) (err error) {
	server, err := testpostgres.Start()
	if err != nil {
		return err
	}
	unlimit := server.LimitCPUShare()
	defer func() { err = errors.Join(err, unlimit(), server.Stop()) }()
	first := cluster.Nodes[0].HTTP
	trust, err := trustOf(first, cluster.CAFile())
	if err != nil {
		return err
	}
	t := &httpCluster{cluster, vaultAPI{addresses: []string{first}, trust: trust, kv: "secret", approle: "approle", policy: "bench"}}
	logins, err := t.prepareFleet(ctx, s, server)
	if err != nil {
		return err
	}
	var ratios []float64
	failed := 0
	for range burstRounds {
		var took [2]time.Duration
		for i, what := range []string{"undisturbed", "leader killed"} {
			before, err := t.term(ctx)
			if err != nil {
				return err
			}
			out, err := startFleet(ctx, s, cluster, logins, i == 1)
			if err != nil {
				return err
			}
			after, err := t.term(ctx)
			if err != nil {
				return err
			}
			r.add(fmt.Sprintf("%d instances, %s", s.burst, what), out.took.Seconds(), "s", fmt.Sprintf("%.0f new Raft terms; %s", after-before, out.detail()))
			took[i], failed = out.took, failed+out.failed
		}
		ratios = append(ratios, took[1].Seconds()/took[0].Seconds())
	}
	r.addMedian("  times as long with the kill", ratios, "", "rounds").atMost(1.5)
	r.add("  instances that failed", float64(failed), "", fmt.Sprintf("with %d secrets stored", s.secrets)).atMost(0)
	return nil
}

// prepareFleet stores the secrets, mounts the engines, and returns a login for each instance.
func (t *httpCluster) prepareFleet(ctx context.Context, s settings, server *testpostgres.Server) ([]client.Login, error) {
	root := t.RootToken.Reveal()
	pki := engineWorkloads[slices.IndexFunc(engineWorkloads, func(e engineWorkload) bool { return e.part == "pki" })]
	if err := errors.Join(keepSecrets(ctx, s, t.Cluster, s.secrets), t.populate(ctx, root), pki.populate(ctx, &t.vaultAPI, root)); err != nil {
		return nil, err
	}
	bodies, err := t.createRoles(ctx, s.burst, server)
	logins := make([]client.Login, len(bodies))
	for i, body := range bodies {
		var fields map[string]string
		err = errors.Join(err, json.Unmarshal(body, &fields))
		logins[i] = client.AppRole(fields["role_id"], fields["secret_id"])
	}
	return logins, err
}

// startFleet runs all instances. With kill, it kills the leader when half of their requests are done, and restarts it afterwards.
func startFleet(ctx context.Context, s settings, cluster *testprocess.Cluster, logins []client.Login, kill bool) (outcome, error) {
	leader, err := cluster.Leader(ctx)
	if err != nil {
		return outcome{}, err
	}
	var steps atomic.Int64
	var killErr error
	progress := func() {
		if steps.Add(1) == int64(len(logins)*(fleetReads+2)/2) && kill {
			killErr = leader.Kill()
		}
	}
	out := outcome{each: make([]time.Duration, len(logins))}
	users, failures := make([]string, len(logins)), make([]error, len(logins))
	addresses, began := cluster.Addresses(), time.Now()
	var group sync.WaitGroup
	for i, login := range logins {
		group.Go(func() {
			k := i % len(addresses)
			cfg := client.Config{Addresses: slices.Concat(addresses[k:], addresses[:k]), CAFile: cluster.CAFile(), Login: login}
			users[i], failures[i] = runInstance(ctx, s, cfg, progress)
			out.each[i] = time.Since(began)
		})
	}
	group.Wait()
	slices.Sort(out.each)
	failures = slices.DeleteFunc(failures, func(err error) bool { return err == nil })
	out.took, out.failed, out.done = time.Since(began), len(failures), len(logins)-len(failures)
	out.first = errors.Join(failures[:min(1, len(failures))]...)
	slices.Sort(users)
	if unique := len(slices.DeleteFunc(slices.Compact(users), func(u string) bool { return u == "" })); unique != out.done {
		return out, fmt.Errorf("%d instances got %d users", out.done, unique)
	}
	if kill {
		err = errors.Join(killErr, leader.Start(), leader.Unseal(ctx), leader.AwaitRead(ctx, s.secretName(0)))
	}
	return out, err
}

// runInstance makes the requests of one starting instance, and returns its database user. It calls progress after each.
func runInstance(ctx context.Context, s settings, cfg client.Config, progress func()) (user string, err error) {
	c, err := client.New(cfg)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	for range fleetReads {
		if _, err := c.Secrets.Get(ctx, s.secretName(rand.IntN(s.secrets)), client.GetOptions{}); err != nil {
			return "", err
		}
		progress()
	}
	if _, err := c.Paths.Write(ctx, "bench-pki/issue/web", map[string]string{"common_name": "www.example.com"}, client.PathOptions{}); err != nil {
		return "", err
	}
	progress()
	answer, err := c.Paths.Read(ctx, "database/creds/app", client.PathOptions{})
	if err != nil {
		return "", err
	}
	progress()
	var credential struct{ Username string }
	err = answer.Decode(&credential)
	return credential.Username, err
}
