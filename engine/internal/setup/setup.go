// Package setup has the steps that the engines' "init" commands share. Each can be repeated, and leaves what exists as it is.
package setup

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// A Session sends the requests of one command.
type Session struct {
	steps.Client
	Context    context.Context
	Cluster    *client.Client
	Invocation *cli.Invocation
}

// Run calls do with a session.
func Run(inv *cli.Invocation, do func(Session) error) error {
	return inv.WithCluster(func(ctx context.Context, c *client.Client) error {
		return do(Session{cli.Client(ctx, inv, c), ctx, c, inv})
	})
}

// Tell reports progress.
func (s Session) Tell(message string) { show.Tell(s.Invocation.Err, "", message) }

// Enable mounts an engine at a path without a final slash. config may be nil.
func (s Session) Enable(path, engine string, config map[string]any) error {
	var mounts map[string]struct{ Type string }
	if err := s.Read("sys/mounts", &mounts); err != nil {
		return err
	}
	if m, ok := mounts[path+"/"]; ok && m.Type != engine {
		return exit.UsageError("Choose another path with --mount.", "%s is a mount of type %s", path, m.Type)
	} else if ok {
		return nil
	}
	err := s.Write("sys/mounts/"+path, map[string]any{"type": engine, "config": config}, nil)
	if err == nil {
		s.Tell("enabled " + path + "/")
	}
	return err
}

// Create writes a path if reading it fails with absent.
func (s Session) Create(path string, absent error, body map[string]any) error {
	_, err := s.Cluster.Paths.Read(s.Context, path, client.PathOptions{})
	if err == nil {
		s.Tell(path + " exists, and is unchanged")
	}
	if !errors.Is(err, absent) {
		return err
	}
	if err = s.Write(path, body, nil); err == nil {
		s.Tell("created " + path)
	}
	return err
}
