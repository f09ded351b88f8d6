package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

const syncedSecrets = 10_000

// A syncReceiver is a webhook that stores secrets. Requests to /slow never finish.
type syncReceiver struct {
	stored   sync.Map // the response to get_secret, by name
	awaited  sync.Map // a channel to close, by value
	writes   atomic.Int64
	requests atomic.Int64
}

func (h *syncReceiver) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q struct {
		Action, Name, Owner, Revision string
		Fields                        map[string]string
	}
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil || r.URL.Path == "/slow" {
		<-r.Context().Done()
		return
	}
	h.requests.Add(1)
	if q.Action == "put_secret" {
		h.writes.Add(1)
		h.stored.Store(q.Name, fmt.Sprintf(`{"exists": true, "owner": %q, "revision": %q}`, q.Owner, q.Revision))
		if arrived, ok := h.awaited.LoadAndDelete(q.Fields["key"]); ok {
			close(arrived.(chan struct{}))
		}
	}
	response, _ := h.stored.LoadOrStore(q.Name, `{"exists": false}`)
	fmt.Fprint(w, response)
}

// syncs measures a sync of 10,000 secrets to a webhook: the first delivery, the cost at rest and of a check, and the time from a write to
// its arrival while another sync of the same secrets hangs.
func syncs(ctx context.Context, s settings, cluster *testprocess.Cluster, r *report) (err error) {
	hook := &syncReceiver{}
	server := httptest.NewServer(hook)
	defer server.Close()
	defer server.CloseClientConnections()
	c, err := cluster.Client()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	write := func(ctx context.Context, path string, body map[string]any) error {
		_, err := c.Paths.Write(ctx, path, body, client.PathOptions{})
		return err
	}
	put := func(ctx context.Context, n int, value string) error {
		return write(ctx, fmt.Sprint("secret/data/synced/s", n%syncedSecrets), map[string]any{"data": map[string]any{"key": value}})
	}
	create := func(name string) error {
		return errors.Join(write(ctx, "sys/connections/"+name, map[string]any{"type": "webhook", "url": server.URL + "/" + name, "username": "u", "password": "p"}),
			write(ctx, "sys/syncs/"+name, map[string]any{"source": "secret/synced/", "connection": name}))
	}
	if err := share(32, syncedSecrets, func(_, n int) error { return put(ctx, n, "first") }); err != nil {
		return err
	}
	if err := syncAtRest(ctx, c, cluster, hook, r, func() error { return create("fast") }); err != nil {
		return err
	}
	if err := create("slow"); err != nil {
		return err
	}
	out := closedLoop(ctx, 8, s.length, func(ctx context.Context, worker, n int) error {
		value, arrived := fmt.Sprint(worker, "-", n), make(chan struct{})
		hook.awaited.Store(value, arrived)
		if err := put(ctx, worker*1000+n%1000, value); err != nil {
			return err
		}
		select {
		case <-arrived:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
	r.add("sync: write to arrival, p99", ms(out.percentile(.99)), "ms", "8 writers, and a second sync that hangs; "+out.detail()).atMost(2000)
	return nil
}

// rest is how long the cluster is left alone before its memory is measured.
const rest = 30 * time.Second

func syncAtRest(ctx context.Context, c *client.Client, cluster *testprocess.Cluster, hook *syncReceiver, r *report, create func() error) error {
	backoff.Sleep(ctx, rest)
	before, err := residentMiB(cluster)
	if err != nil {
		return err
	}
	timed := func(what string, start func() error) error {
		began, writes := time.Now(), hook.writes.Load()
		err := start()
		for status := (syncapi.Status{}); err == nil && (status.Checking || status.Counts[syncapi.Synced] < syncedSecrets); {
			var answer *client.Answer
			if err = backoff.Sleep(ctx, time.Second); err == nil {
				answer, err = c.Paths.Read(ctx, "sys/syncs/fast/status", client.PathOptions{})
			}
			status = (syncapi.Status{})
			if err == nil {
				err = answer.Decode(&status)
			}
		}
		r.add("sync: "+what, time.Since(began).Seconds(), "s", fmt.Sprintf("%d secrets; %d writes at the destination", syncedSecrets, hook.writes.Load()-writes))
		return err
	}
	if err := timed("first delivery", create); err != nil {
		return err
	}
	requests := hook.requests.Load()
	backoff.Sleep(ctx, rest)
	after, err := residentMiB(cluster)
	if err != nil {
		return err
	}
	r.add("sync: requests at rest", float64(hook.requests.Load()-requests), "", fmt.Sprint("in ", rest)).atMost(0)
	r.add("sync: more memory at rest", after-before, "MiB", fmt.Sprintf("of the largest node, which had %.0f MiB", before)).atMost(50)
	return timed("a check for drift", func() error {
		_, err := c.Paths.Write(ctx, "sys/syncs/fast/run", nil, client.PathOptions{})
		return err
	})
}
