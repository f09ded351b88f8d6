package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// This workload follows the usual Vault benchmarks: 1,000 secrets of 100 bytes, 32 keep-alive connections and no TLS, on three
// nodes. Two clusters, with and without the audit log, are loaded in turns, so that the log's cost is a ratio within one run.

const (
	httpClients = 32
	liveTokens  = 100_000
	rounds      = 3
)

// A httpCluster is a cluster prepared for HTTP workloads.
type httpCluster struct {
	*testprocess.Cluster
	vaultAPI
}

func overHTTP(ctx context.Context, s settings, r *report) (err error) {
	if err := httpCeiling(ctx, s, r); err != nil {
		return err
	}
	audited, err := startHTTPCluster(ctx, s, "audited")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, audited.Stop()) }()
	if s.wants("http") {
		silent, err := startHTTPCluster(ctx, s, "silent", "--audit-disable")
		if err != nil {
			return err
		}
		err = secretsOverHTTP(ctx, s, r, audited, silent)
		if err := errors.Join(err, silent.Stop()); err != nil {
			return err
		}
	}
	if s.wants("login") {
		return loginsOverHTTP(ctx, s, r, audited)
	}
	return nil
}

// startHTTPCluster starts a cluster and creates what the workloads need.
func startHTTPCluster(ctx context.Context, s settings, name string, args ...string) (t *httpCluster, err error) {
	t = &httpCluster{kv: "secret", approle: "approle", policy: "bench"}
	if t.Cluster, err = s.startCluster(ctx, name, append(args, "--http-tls-disable")...); err != nil {
		return nil, err
	}
	for _, n := range t.Nodes {
		t.addresses = append(t.addresses, n.HTTP)
	}
	if err := t.populate(ctx, t.RootToken.Reveal()); err != nil {
		return nil, errors.Join(err, t.Stop())
	}
	return t, nil
}

// each runs one workload on all nodes, and measures their cost.
func (t *httpCluster) each(ctx context.Context, s settings, clients int, do func(w *httpConn, worker, n int) (code int, err error)) (outcome, error) {
	return t.drive(ctx, t.Cluster, clients, s.length, do)
}

// secretsOverHTTP loads both clusters in turns and compares.
func secretsOverHTTP(ctx context.Context, s settings, r *report, audited, silent *httpCluster) error {
	for _, load := range []struct {
		what string
		do   func(*httpCluster, *httpConn, int, int) (int, error)
		mark float64
	}{{"HTTP KV v2 read", (*httpCluster).readSecret, 10_000}, {"HTTP KV v2 write", (*httpCluster).writeSecret, 4_000}} {
		var with, without outcome
		for range rounds {
			for _, side := range []struct {
				t   *httpCluster
				out *outcome
			}{{audited, &with}, {silent, &without}} {
				out, err := side.t.each(ctx, s, httpClients, func(w *httpConn, worker, n int) (int, error) { return load.do(side.t, w, worker, n) })
				if err != nil {
					return err
				}
				if side.out.took == 0 || out.perSecond() > side.out.perSecond() {
					*side.out = out
				}
			}
		}
		r.add(load.what+", 32 clients", with.perSecond(), "/s", with.detail()+fmt.Sprintf("; best of %d", rounds)).atLeast(load.mark)
		r.add(load.what+", audit off", without.perSecond(), "/s", without.detail())
		cost := r.add(load.what+": audit costs", 100*(1-with.perSecond()/without.perSecond()), "%", "of the throughput without it")
		if load.what == "HTTP KV v2 read" {
			cost.atMost(10)
		}
	}
	return nil
}

// loginsOverHTTP measures logins with few and with many live tokens, and the storage per token.
func loginsOverHTTP(ctx context.Context, s settings, r *report, t *httpCluster) error {
	// Run longer than other workloads, so that the window includes a representative share of snapshots and compactions.
	s.length *= 3
	logins := func(what string) (outcome, error) {
		out, err := t.each(ctx, s, httpClients, t.logIn)
		if err != nil {
			return out, err
		}
		r.add(what, out.perSecond(), "/s", out.detail()).atLeast(3000)
		return out, nil
	}
	few, err := logins("AppRole login, 32 clients")
	if err != nil {
		return err
	}
	before, err := t.size(ctx)
	if err != nil {
		return err
	}
	memory, err := residentMiB(t.Cluster)
	if err != nil {
		return err
	}
	if err := t.logInTimes(ctx, liveTokens); err != nil {
		return err
	}
	after, err := t.size(ctx)
	if err != nil {
		return err
	}
	grown, err := residentMiB(t.Cluster)
	if err != nil {
		return err
	}
	many, err := logins(fmt.Sprintf("AppRole login, %d live tokens", few.done+liveTokens))
	if err != nil {
		return err
	}
	r.add("of the rate with few tokens", 100*many.perSecond()/few.perSecond(), "%", "").atLeast(90)
	r.add("disk a token and lease takes", float64(after-before)/liveTokens, "B", "growth of the state, sealed, with its indexes").atMost(1024)
	r.add("memory, after those logins", grown, "MiB", fmt.Sprintf("largest node; %.0f MiB before", memory))
	return nil
}

// logInTimes creates n tokens.
func (t *httpCluster) logInTimes(ctx context.Context, n int) (err error) {
	all, err := t.connect(ctx, httpClients)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, all.close()) }()
	return share(len(all), n, func(w, k int) error {
		code, err := t.logIn(all[w], 0, 0)
		if err == nil && code != http.StatusOK {
			err = fmt.Errorf("login %d answered %d", k, code)
		}
		if err != nil {
			return err
		}
		return ctx.Err()
	})
}

// size returns one node's state size on disk, in bytes, after background flushes and compactions have settled.
func (t *httpCluster) size(ctx context.Context) (size int64, err error) {
	const (
		look  = time.Second
		calm  = 4 // polls without a change
		looks = 60
	)
	for same, n := 0, 0; same < calm && n < looks; n++ {
		now, err := sizeOf(filepath.Join(t.Nodes[0].DataDir, "state"))
		if err != nil {
			return 0, err
		}
		same++
		if now != size {
			size, same = now, 0
		}
		if backoff.Sleep(ctx, look) != nil {
			return 0, ctx.Err()
		}
	}
	return size, nil
}

// sizeOf returns the total size of the files in a directory tree.
func sizeOf(dir string) (total int64, err error) {
	err = filepath.WalkDir(dir, func(_ string, e fs.DirEntry, err error) error {
		if errors.Is(err, fs.ErrNotExist) {
			return nil // a table that was compacted away meanwhile
		}
		if err != nil || e.IsDir() {
			return err
		}
		info, err := e.Info()
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err == nil {
			total += info.Size()
		}
		return err
	})
	return total, err
}

// httpCeiling measures a server with constant responses, under the same load.
func httpCeiling(ctx context.Context, s settings, r *report) (err error) {
	address, stop, err := startSelf(ctx, "-constant-server")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, stop()) }()
	all, err := (&vaultAPI{addresses: []string{address}}).connect(ctx, httpClients)
	if err != nil {
		return err
	}
	out := closedLoop(ctx, httpClients, s.length/2, func(_ context.Context, w, n int) error {
		_, _, err := all[w].exchange("GET", "secret/data/constant", "none", nil)
		return err
	})
	r.add("ceiling: HTTP constant, 32 clients", out.perSecond(), "/s", out.detail())
	return errors.Join(out.first, all.close())
}

// serveConstant runs that server's process: it prints its address and serves until EOF on standard input.
func serveConstant() error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	answer := []byte(`{"data": {"data": {"value": "` + strings.Repeat("x", httpValue) + `"}}}`)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		_, _ = w.Write(answer) // the client counts its own failures
	})}
	fmt.Println(l.Addr())
	go func() {
		_, _ = bufio.NewReader(os.Stdin).ReadByte() // exit with the parent
		_ = server.Close()                          // Serve returns either way
	}()
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return nil
}

// residentMiB is the memory of the largest node.
func residentMiB(c *testprocess.Cluster) (largest float64, err error) {
	for _, n := range c.Nodes {
		bytes, err := resident(n.PID())
		if err != nil {
			return 0, err
		}
		largest = max(largest, float64(bytes)/(1<<20))
	}
	return largest, nil
}
