// Package agent provides a token and secrets to the applications of one machine or pod, in files and through a local API.
//
// Invariant: a file is replaced atomically, and only by a template that has all its secrets, except deleted ones (execution.go).
// After any failure it is unchanged. The offline cache is used only while no node is available, and drops every entry that the cluster denies.
//
// The SDK logs in and renews the token. One goroutine tracks that token (token.go), one renders templates (render.go), one per
// secret waits for changes (secret.go), one confirms rotated credentials (delivery.go), and one saves the cache (cache.go).
// Start reading at Run.
package agent

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/consumer"
)

// A World holds an agent's dependencies.
type World struct {
	Client *client.Client // logs in automatically
	// Nodes returns the HTTP API URLs of the nodes that can currently be discovered.
	Nodes func(context.Context) []string
	// CopyKey returns the encryption key of the offline cache. It may change while the agent runs.
	CopyKey func() (string, error)
	// Tell logs an event, whose text contains no secret. It is called from several goroutines.
	Tell func(warning bool, text string)
	// Env is the environment of templates and commands. Out receives the commands' output.
	Env []string
	Out io.Writer
	// Host is the machine's name in the status of a rotation. It may be empty.
	Host string
}

// Backoff between failed attempts, and the interval at which files are checked for outside changes.
const (
	minBackoff       = 250 * time.Millisecond
	maxBackoff       = 5 * time.Second
	filePollInterval = 5 * time.Second
)

type agent struct {
	World
	config Config
	token  *tokenState
	cache  *offlineCache
	tasks  sync.WaitGroup
	// consumer confirms the rotated credentials that the templates have delivered.
	consumer *consumer.Consumer

	protected []*sinkState // owned by the caller of writeSinks

	mu       sync.Mutex
	failures map[string]string // the last failure of each activity; guarded by mu
}

// Run runs the agent until ctx is done, or for one pass if c.Once is set. It revokes nothing on exit, because applications keep
// using the token and the database users in the files.
func Run(ctx context.Context, c Config, w World) (err error) {
	ctx, stop := context.WithCancel(ctx)
	a := &agent{World: w, config: c, token: newTokenState(), failures: map[string]string{}, consumer: consumer.New(w.Host)}
	a.cache = a.openCache()
	for _, sink := range c.ProtectedSinks {
		a.protected = append(a.protected, &sinkState{ProtectedSink: sink})
	}
	defer func() {
		stop()
		a.tasks.Wait()
		a.reportFailure(savingCache, a.cache.save())
	}()
	r, err := a.newRenderer()
	if err != nil {
		return err
	}
	if c.Once {
		if err := a.checkToken(ctx, false); len(c.Sinks)+len(c.ProtectedSinks) > 0 && err != nil {
			return err
		}
		failures := errors.Join(a.writeSinks(ctx), r.round(ctx))
		a.reportFailure(confirming, a.consumer.Confirm(ctx))
		return failures
	}
	if err := a.serve(ctx); err != nil {
		return err
	}
	a.tasks.Go(func() { a.followToken(ctx) })
	a.tasks.Go(func() { a.persistCache(ctx) })
	a.tasks.Go(func() { a.consumer.Run(ctx, func(err error) { a.reportFailure(confirming, err) }) })
	r.run(ctx)
	return nil
}

// reportFailure logs a failure once, and logs the recovery from it. It reports whether err is a failure.
func (a *agent) reportFailure(activity string, err error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	last, had := a.failures[activity]
	switch {
	case errors.Is(err, context.Canceled):
	case err == nil && had:
		delete(a.failures, activity)
		a.Tell(false, activity+" works again")
	case err != nil && err.Error() != last:
		a.failures[activity] = err.Error()
		a.Tell(true, fmt.Sprintf("%s: %v", activity, err))
	}
	return err != nil
}

// A notifier wakes one goroutine. Pending notifications are coalesced.
type notifier chan struct{}

func newNotifier() notifier { return make(notifier, 1) }

func (b notifier) notify() {
	select {
	case b <- struct{}{}:
	default:
	}
}

// await waits for d, or until earlier is ready. It returns false if ctx is done.
func await(ctx context.Context, d time.Duration, earlier <-chan struct{}) bool {
	select {
	case <-ctx.Done():
	case <-earlier:
	case <-time.After(d):
	}
	return ctx.Err() == nil
}

func nextBackoff(pause time.Duration) time.Duration { return min(max(2*pause, minBackoff), maxBackoff) }
