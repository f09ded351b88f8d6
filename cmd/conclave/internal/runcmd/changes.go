package runcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/child"
	"github.com/conclave-secrets/conclave/internal/command/offline"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// follow watches a secret, and restarts or signals the command whenever a change affects its environment.
func (s *runSecrets) follow(ctx context.Context, path reference.Path, restarts chan<- child.Restart) {
	known, outdated := s.last(path), new(atomic.Bool)
	f := client.Follower{After: known.index, Stale: s.tellWatch(path, outdated),
		Read: func(ctx context.Context) error { return s.changed(ctx, path, restarts, outdated) },
		Retry: func(err error) bool {
			if errors.Is(err, client.ErrUnauthenticated) {
				return s.inv.Replaceable() // there may be another token soon
			}
			if errors.Is(err, client.ErrDenied) && s.inv.LogsInItself() {
				return true // a later login may have the permission
			}
			// The next change of an environment may remove the reference that has failed.
			return known.environment != nil || !errors.Is(err, client.ErrDenied) && !errors.Is(err, client.ErrInvalid)
		}}
	var err error
	switch {
	case known.environment != nil:
		err = s.c.Paths.Follow(ctx, known.environment.Name.Path(), nil, f)
	case path.InKV():
		err = s.c.Secrets.Follow(ctx, kvName(s.front, path), f)
	default:
		err = s.c.Paths.Follow(ctx, path.API(), nil, f)
	}
	if ctx.Err() == nil {
		show.Tell(s.inv.Err, "warning", fmt.Sprintf("watching %s: %v; the command keeps running, and its changes are no longer detected", s.nameOf(path), err))
	}
}

// tellFreshness returns the function that reports when the command's value of a path may be stale.
func (s *runSecrets) tellFreshness(path reference.Path) func(error) {
	name := s.nameOf(path)
	return func(err error) {
		if err != nil {
			show.Tell(s.inv.Err, "warning", fmt.Sprintf("watching %s: %v; the command keeps running, and the watch is retried", name, err))
		} else {
			show.Tell(s.inv.Err, "", fmt.Sprintf("conclave: watching %s works again", name))
		}
	}
}

// tellWatch is tellFreshness for a watch, which can work again while the command still keeps old values.
func (s *runSecrets) tellWatch(path reference.Path, outdated *atomic.Bool) func(error) {
	tell := s.tellFreshness(path)
	return func(err error) {
		if err != nil || !outdated.Load() {
			tell(err)
		}
	}
}

// changed reads a secret that may have changed. It returns an error if another attempt can succeed without another change.
// outdated is set while the command keeps old values.
func (s *runSecrets) changed(ctx context.Context, path reference.Path, restarts chan<- child.Restart, outdated *atomic.Bool) error {
	before := s.environment()
	lastRead := s.last(path)
	switch next, err := s.replace(ctx, path); {
	case ctx.Err() != nil, offline.Silence(next.err) != "", errors.Is(next.err, client.ErrQuota), errors.Is(next.err, client.ErrUnauthenticated):
		return next.err
	case err != nil:
		show.Tell(s.inv.Err, "warning", fmt.Sprintf("%s has changed, but the command keeps its old values: %v", s.nameOf(path), err))
		outdated.Store(true)
		return nil
	case outdated.Swap(false):
		s.tellFreshness(path)(nil)
	}
	deadline := s.rotationDeadline(path, lastRead)
	// Without a new value, the password that the command still uses may have been revoked while its restart is delayed.
	graceEnded := lastRead.previous != nil && s.last(path).previous == nil
	expedite := graceEnded && !deadline.IsZero() && !s.commandIsCurrent()
	if slices.Equal(before, s.environment()) && !expedite {
		return nil
	}
	what := "restarting the command"
	if s.onChange != 0 {
		what = "notifying the command with " + child.SignalName(s.onChange)
	}
	show.Tell(s.inv.Err, "", fmt.Sprintf("conclave: %s has changed; %s%s", s.nameOf(path), what, s.restart.within(deadline)))
	select {
	case restarts <- child.Restart{Started: func() {}, Instead: s.onChange, Deadline: deadline}:
	case <-ctx.Done():
	}
	return nil
}

// nameOf names a path in messages.
func (s *runSecrets) nameOf(path reference.Path) string {
	if e := s.last(path).environment; e != nil {
		return e.Name.String()
	}
	return string(path)
}

// followed returns the paths to watch. A dynamic secret that was created for this command has a lease instead.
func (s *runSecrets) followed() []reference.Path {
	s.mu.Lock()
	defer s.mu.Unlock()
	paths := sliceops.SortedSet(pathsOf(s.needs))
	return slices.DeleteFunc(paths, func(path reference.Path) bool { return s.found[path].lease != "" })
}
