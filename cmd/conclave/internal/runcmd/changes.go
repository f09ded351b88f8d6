package runcmd

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/child"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// changes yields the changes of a path: the version of a kv secret, or 0 for other paths.
func (s *runSecrets) changes(ctx context.Context, path reference.Path) iter.Seq2[uint64, error] {
	return func(yield func(uint64, error) bool) {
		known, watched := s.last(path), path.API()
		if known.environment != nil {
			watched = known.environment.Name.Path()
		}
		if watched != "" {
			for _, err := range s.c.Paths.Watch(ctx, watched, client.WatchOptions{After: known.index}) {
				if !yield(0, err) {
					return
				}
			}
			return
		}
		for change, err := range s.c.Secrets.Watch(ctx, kvName(s.front, path), client.WatchOptions{}) {
			if !yield(change.Version.Number, err) {
				return
			}
		}
	}
}

// follow watches a secret, and restarts or signals the command whenever a change affects its environment.
func (s *runSecrets) follow(ctx context.Context, path reference.Path, restarts chan<- child.Restart) {
	told, first := false, true
	for ctx.Err() == nil {
		for version, err := range s.changes(ctx, path) {
			if err == nil {
				if !first { // after a restore or a forced promotion, a known number can be another version
					version = 0
				}
				told, first = false, false
				s.changed(ctx, path, version, restarts)
				continue
			}
			final := errors.Is(err, client.ErrDenied) || errors.Is(err, client.ErrInvalid)
			if s.last(path).environment != nil && !errors.Is(err, client.ErrUnauthenticated) {
				final = false // the next change may remove the reference that has failed
			}
			if errors.Is(err, client.ErrUnauthenticated) && s.inv.Replaceable() {
				final = false // there may be another token soon
			}
			if ctx.Err() == nil && !told {
				then := "the watch is retried"
				if final {
					then = "its changes are no longer detected"
				}
				show.Tell(s.inv.Err, "warning", fmt.Sprintf("watching %s: %v; the command keeps running, and %s", s.nameOf(path), err, then))
			}
			if final {
				return
			}
			told = true
		}
		backoff.Sleep(ctx, s.timeout)
	}
}

// changed reads a secret that has changed since the command started, unless it has that version. 0 is an unknown version.
func (s *runSecrets) changed(ctx context.Context, path reference.Path, version uint64, restarts chan<- child.Restart) {
	s.mu.Lock()
	before, had := s.env, s.found[path]
	s.mu.Unlock()
	// An environment is read after every event, even if no value changes, because a rotation waits for that read.
	if path.InKV() && had.environment == nil && version == had.version {
		return
	}
	if _, err := s.replace(ctx, path); err != nil {
		if ctx.Err() == nil {
			show.Tell(s.inv.Err, "warning", fmt.Sprintf("%s has changed, but the command keeps its old values: %v", s.nameOf(path), err))
		}
		return
	}
	if slices.Equal(before, s.environment()) {
		return
	}
	what := "restarting the command"
	if s.onChange != 0 {
		what = "notifying the command with " + child.SignalName(s.onChange)
	}
	show.Tell(s.inv.Err, "", fmt.Sprintf("conclave: %s has changed; %s", s.nameOf(path), what))
	select {
	case restarts <- child.Restart{Started: func() {}, Instead: s.onChange}:
	case <-ctx.Done():
	}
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
	paths := slices.Compact(slices.Sorted(slices.Values(pathsOf(s.needs))))
	return slices.DeleteFunc(paths, func(path reference.Path) bool { return s.found[path].lease != "" })
}
