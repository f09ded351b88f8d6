package real

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

// This file has two oracles for health: a node that keeps failing requests must fail its health check, and after each fault a new
// client with a correct clock must be served by every node.

const (
	// healthLag is how long a node may fail all requests and still report that it is healthy.
	healthLag = 5 * time.Second
	// monitorEvery is the pause between two rounds of a monitor, and monitorTimeout the timeout of each of its requests.
	monitorEvery   = 300 * time.Millisecond
	monitorTimeout = 3 * time.Second
	// freshClientWithin is how long after a fault a node may take to serve a new client.
	freshClientWithin = 30 * time.Second

	healthPath = "sys/health?standbyok=true"
)

// A healthOracle judges the rounds of one node's monitor. Each round is a request, followed by a health check.
type healthOracle struct {
	failing   bool
	since     time.Duration // when the first of the consecutive failed requests was sent
	suspected bool          // the last health check passed although requests had failed for healthLag
}

// request takes the result of a request that was sent at the given time. It returns true if a node that passed its last health
// check has failed requests both before and after that check, so that it cannot just have recovered.
func (o *healthOracle) request(sent time.Duration, ok bool) (violated bool) {
	violated, o.suspected = o.suspected && !ok, false
	if !o.failing || violated {
		o.since = sent
	}
	o.failing = !ok
	return violated
}

// health takes the result of a health check that was sent at the given time, and reports whether it had to fail.
func (o *healthOracle) health(sent time.Duration, healthy bool) (judged bool) {
	judged = o.failing && sent-o.since >= healthLag
	o.suspected = judged && healthy
	return judged
}

// monitorHealth sends a node requests and health checks until ctx is done. It runs on the operator's host, which network faults
// do not affect.
func (r *run) monitorHealth(ctx context.Context, node int) {
	web, err := r.webClientFrom(r.operatorHost())
	if err != nil {
		r.report("making an HTTP client: %v", err)
		return
	}
	defer web.CloseIdleConnections()
	var oracle healthOracle
	for life := int64(0); ctx.Err() == nil; pause(ctx, monitorEvery) {
		sent := r.now()
		failure := r.writeAndRead(ctx, web, node)
		if now := r.lives[node].Load(); now != life {
			life, oracle = now, healthOracle{} // a new process is not to blame for its predecessor
			continue
		}
		since := oracle.since
		if oracle.request(sent, failure == nil) && ctx.Err() == nil {
			r.report("node %d reported healthy after it had failed requests from %v to %v: %v", node, since, sent, failure)
		}
		sent = r.now()
		status, _, err := r.callNode(ctx, web, node, http.MethodGet, healthPath, "")
		if oracle.health(sent, status == http.StatusOK) && err == nil {
			r.healthChecks.Add(1)
		}
	}
}

// writeAndRead returns why a node does not serve. While every disk is full, reads are all that it must serve.
func (r *run) writeAndRead(ctx context.Context, web *http.Client, node int) error {
	path := fmt.Sprint("secret/data/health/", node)
	if !r.allDisksFull.Load() {
		if status, body, err := r.callNode(ctx, web, node, http.MethodPost, path, `{"data":{"v":"x"}}`); status != http.StatusOK {
			return errors.Join(fmt.Errorf("writing: status %d %s", status, body), err)
		}
	}
	// A restore may have removed the secret.
	if status, body, err := r.callNode(ctx, web, node, http.MethodGet, path, ""); status != http.StatusOK && status != http.StatusNotFound {
		return errors.Join(fmt.Errorf("reading: status %d %s", status, body), err)
	}
	return nil
}

// callNode sends one request with the root token. The status is 0 if there was no response.
func (r *run) callNode(ctx context.Context, web *http.Client, node int, method, path, body string) (status int, response string, err error) {
	ctx, cancel := context.WithTimeout(ctx, monitorTimeout)
	defer cancel()
	q, err := http.NewRequestWithContext(ctx, method, "https://"+r.node(node).HTTP+"/v1/"+path, strings.NewReader(body))
	if err != nil {
		return 0, "", err
	}
	q.Header.Set("X-Vault-Token", r.cluster.RootToken.Reveal())
	resp, err := web.Do(q)
	if err != nil {
		return 0, "", err
	}
	text, err := io.ReadAll(resp.Body)
	if err = errors.Join(err, resp.Body.Close()); err != nil {
		return 0, "", err
	}
	return resp.StatusCode, strings.TrimSpace(string(text)), nil
}

// checkFreshClients demands that every node serves clients that have no connection yet, and so verify its present certificate.
func (r *run) checkFreshClients(ctx context.Context, when string) {
	ctx, cancel := context.WithTimeout(ctx, freshClientWithin)
	defer cancel()
	var all sync.WaitGroup
	for node := range r.options.Nodes {
		all.Go(func() {
			err := r.serveFreshClient(ctx, node)
			for err != nil {
				pause(ctx, 100*time.Millisecond)
				again := r.serveFreshClient(ctx, node)
				if again != nil && ctx.Err() != nil {
					r.report("%s, node %d does not serve a new client: %v", when, node, err)
					return
				}
				err = again
			}
			r.freshClients.Add(1)
		})
	}
	all.Wait()
}

func (r *run) serveFreshClient(ctx context.Context, node int) error {
	web, err := r.webClientFrom(r.operatorHost())
	if err != nil {
		return err
	}
	defer web.CloseIdleConnections()
	if status, body, err := r.callNode(ctx, web, node, http.MethodGet, healthPath, ""); status != http.StatusOK {
		return errors.Join(fmt.Errorf("health check: status %d %s", status, body), err)
	}
	return r.lookUpSelf(ctx, node, r.cluster.RootToken)
}

// lookUpSelf uses a token on a new gRPC connection to a node.
func (r *run) lookUpSelf(ctx context.Context, node int, token client.Token) (err error) {
	c, err := r.node(node).ClientWith(client.Config{Token: token, AttemptTimeout: monitorTimeout, RetryFor: -1})
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	_, err = c.Paths.Read(ctx, "auth/token/lookup-self", client.PathOptions{})
	return err
}
