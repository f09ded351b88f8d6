package database

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Backend is the engine. Its mounts share the connections of a node.
type Backend struct {
	plugins  []Plugin
	pools    pools
	prepared preparedPasswords

	// Timeout limits each database operation. 0 means 10 s.
	Timeout time.Duration
	// Idle is how long an unused pool of connections stays open. 0: one minute.
	Idle time.Duration
}

var (
	_ engine.Backend = (*Backend)(nil)
	_ engine.Effects = (*Backend)(nil)
	_ engine.Waker   = (*Backend)(nil)
)

// New returns a backend for the kinds of databases that the plug-ins support.
func New(plugins ...Plugin) *Backend { return &Backend{plugins: plugins} }

// Close closes all connections. Those in use are closed when their user is done.
func (b *Backend) Close() {
	b.pools.close()
	b.prepared.discard()
}

// WipeSecrets wipes the passwords that were prepared for future users. The core calls it when the node is sealed or unsealed.
func (b *Backend) WipeSecrets() { b.prepared.discard() }

// Type implements engine.Backend.
func (*Backend) Type() string { return "database" }

// Summary implements engine.Backend.
func (*Backend) Summary() string {
	return "database users that are created on demand and removed with their lease"
}

// Routes implements engine.Backend. There are no options.
func (b *Backend) Routes(map[string]string) ([]engine.Route, error) {
	return slices.Concat(b.configRoutes(), b.roles().Routes(), b.staticRoutes(), []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "creds/{name}", Writes: true, Parallel: true,
			Summary: "Generate database credentials for a role"}, b.createUser),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "roles/{name}/test", Writes: true, Parallel: true,
			Summary: "Test a role: create a user, log in as that user, and drop it"}, b.testRole),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "rotate-root/{name}", Writes: true,
			Summary: "Rotate the root password, so that only Conclave knows it"}, b.rotateRoot),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "reset/{name}", Writes: true,
			Summary: "Make all nodes reconnect to a database"}, b.reset),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "reconcile/{name}",
			Summary: "List database users that match Conclave's name template but have no lease"}, b.findUnknownUsers),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "reconcile/{name}",
			Summary: "Remove such users"}, b.removeUnknownUsers),
	}), nil
}

func (b *Backend) timeout() time.Duration { return cmp.Or(b.Timeout, 10*time.Second) }

func (b *Backend) idle() time.Duration { return cmp.Or(b.Idle, time.Minute) }

// Plugins returns the name of each kind of database, as configs show it.
func (b *Backend) Plugins() (names []string) {
	for _, p := range b.plugins {
		names = append(names, p.Names()[0])
	}
	return names
}

// plugin finds a plug-in by one of its names.
func (b *Backend) plugin(name string) (Plugin, error) {
	for _, p := range b.plugins {
		if slices.Contains(p.Names(), name) {
			return p, nil
		}
	}
	return nil, &engine.InvalidError{Why: "plugin_name must be one of " + strings.Join(b.Plugins(), ", ")}
}

// login runs f with a config's settings and password. If the database rejects that password, login tries those of unfinished
// rotations.
func (b *Backend) login(ctx context.Context, c *config, f func(context.Context, Plugin, Settings) error) error {
	p, err := b.plugin(c.Plugin)
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, b.timeout())
	defer cancel()
	for _, password := range c.passwords() {
		if err = f(ctx, p, c.settings(password)); !errors.Is(err, ErrLogin) {
			return err
		}
	}
	return err
}

// connected is like login, with a pooled connection.
func (b *Backend) connected(ctx context.Context, m engine.Mount, name string, c *config, f func(context.Context, Connection) error) error {
	return b.pooled(ctx, m, name, c, func(ctx context.Context, p *pool) error { return f(ctx, p.Connection) })
}

// queued is like connected, for client requests. They queue so that one connection always stays free for revoking users.
func (b *Backend) queued(ctx context.Context, m engine.Mount, name string, c *config, f func(context.Context, Connection) error) error {
	return b.pooled(ctx, m, name, c, func(ctx context.Context, p *pool) error {
		select {
		case p.clients <- struct{}{}:
			defer func() { <-p.clients }()
			return f(ctx, p.Connection)
		case <-ctx.Done():
			return &engine.OutsideError{System: name, Why: "its connections were busy for too long; max_open_connections allows more of them", Cause: ctx.Err()}
		}
	})
}

func (b *Backend) pooled(ctx context.Context, m engine.Mount, name string, c *config, f func(context.Context, *pool) error) error {
	return b.login(ctx, c, func(ctx context.Context, p Plugin, s Settings) error {
		key := poolKey(m.ID, name, c, s)
		pool, err := b.pools.take(key, s.Connections(), func() (Connection, error) { return p.Open(s) })
		if err != nil {
			return err
		}
		defer b.pools.put(key, pool, b.idle())
		return f(ctx, pool)
	})
}
