package database

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/internal/nametemplate"
	"github.com/conclave-secrets/conclave/internal/access/cached"
)

// createdUser is stored with a user's lease, to renew and revoke it. It includes the statements, so that the role can be changed
// or deleted while its users exist. It omits the root credentials, which may change and are looked up when needed.
type createdUser struct {
	Config     string     `json:"config"`
	Role       string     `json:"role"`
	Name       string     `json:"name"`
	Revocation Statements `json:"revocation"`
	Renewal    Statements `json:"renewal"`
	Server     int        `json:"server,omitempty"` // of the config; see servers.go
}

type credentials struct {
	Username string `json:"username"`
	Password string `json:"password" secret:"true"`
}

// grace is how long after its lease a user expires in the database, in case it cannot be revoked then. It covers the delay until
// the lease starts, because a user must not expire before its lease.
const grace = 30 * time.Second

func (b *Backend) createUser(c *engine.Call, q *roleName) (*credentials, error) {
	return b.intendUser(c, q, false)
}

// testRole reveals no password. Its user has a short lease too, so that a crash leaves no user behind.
func (b *Backend) testRole(c *engine.Call, q *roleName) (*testedUser, error) {
	user, err := b.intendUser(c, q, true)
	if err != nil {
		return nil, err
	}
	return &testedUser{user.Username}, nil
}

type testedUser struct {
	Username string `json:"username" doc:"the user, which has been dropped"`
}

// intendUser generates the user's name and password, and creates the user after a lease with that name has been committed.
func (b *Backend) intendUser(c *engine.Call, q *roleName, test bool) (*credentials, error) {
	r, by, err := b.sharedRole(c, q.Name)
	if err != nil {
		return nil, err
	}
	p, err := b.plugin(by.Plugin)
	if err != nil {
		return nil, err
	}
	account, err := b.generate(c, q.Name, by, p)
	if err != nil {
		return nil, err
	}
	ttl, maxTTL := timesOf(r, c.Mount)
	if test {
		ttl, maxTTL = time.Second, time.Second
	}
	account.Until, account.Statements, account.Rollback = c.Wall(c.Now).Add(ttl+b.timeout()+grace), r.Creation, r.Rollback
	undo, err := json.Marshal(createdUser{r.Config, q.Name, account.Name, r.Revocation, r.Renewal, by.Server})
	if err != nil {
		return nil, fmt.Errorf("encoding a user's revocation data: %w", err)
	}
	mount := c.Mount
	c.Intend(engine.Intent{System: by.system(r.Config), Undo: undo, Within: b.timeout(), Parallel: perConnection * by.connections(),
		TTL: ttl, MaxTTL: maxTTL, Renewable: !test,
		Act: func(ctx context.Context) error {
			return b.queued(ctx, mount, r.Config, by, func(ctx context.Context, to Connection) error {
				if err := to.Create(ctx, account); err != nil || !test {
					return err
				}
				as := by.settings(engine.Secret(account.Password.Expose()))
				as.Username = account.Name
				if err := verify(ctx, p, as); err != nil { // not wrapped, because ErrLogin would stand for the root user
					return &engine.OutsideError{System: r.Config, Why: "the user was created, but cannot log in: " + err.Error(), Refused: true}
				}
				return to.Drop(ctx, account.Name, r.Revocation)
			})
		}})
	return &credentials{account.Name, string(account.Password.Expose())}, nil
}

// sharedRole returns a role and the config that it may use. Requests share both, so they must not be changed.
func (b *Backend) sharedRole(c *engine.Call, name string) (*role, *config, error) {
	roles := b.roles()
	if err := engine.CheckName(roles.What, name); err != nil {
		return nil, nil, err
	}
	r, err := cached.Get[role](c, roles.At(name))
	if err != nil || r == nil {
		return nil, nil, cmp.Or[error](err, &engine.InvalidError{Why: "there is no role of that name"})
	}
	by, err := cached.Get[config](c, configs.At(r.Config))
	switch {
	case err != nil || by == nil:
		return nil, nil, cmp.Or[error](err, &engine.InvalidError{Why: noConfig})
	case !by.allows(name):
		return nil, nil, engine.Invalid("the role is not among the allowed_roles of its config")
	}
	return r, by, nil
}

// perConnection is how many requests a node processes concurrently for each database connection. A request needs the connection
// only between its commits. Queued requests use up their timeout while they wait, so the number must be small for a slow
// database.
const perConnection = 4

// generate generates a name and a password.
func (b *Backend) generate(c *engine.Call, roleName string, by *config, p Plugin) (a Account, err error) {
	names, err := by.names(p)
	if err != nil {
		return a, err
	}
	policy, err := by.policy(c)
	if err != nil {
		return a, err
	}
	a.Name, err = names.Name(nametemplate.Input{DisplayName: c.Caller.DisplayName, RoleName: roleName, Random: c.Rand, Now: c.Wall(c.Now)},
		p.Usernames().MaxBytes)
	if err != nil {
		return a, badTemplate(err)
	}
	if hasher, ok := p.(Hasher); ok && by.PasswordPolicy == "" && !by.Plain {
		if ready, ok := b.prepared.take(p.Names()[0], hasher, policy); ok {
			a.Password, a.Verifier = ready.password, ready.verifier
			return a, nil
		}
	}
	a.Password, err = policy.Generate(c.Rand)
	return a, err
}

// timesOf returns a lease's TTL and max TTL: the role's, capped by the mount's.
func timesOf(r *role, m engine.Mount) (ttl, maxTTL time.Duration) {
	ttl, maxTTL = time.Duration(r.DefaultTTL), time.Duration(r.MaxTTL)
	if ttl == 0 {
		ttl = m.DefaultTTL
	}
	if maxTTL == 0 || m.MaxTTL > 0 && maxTTL > m.MaxTTL {
		maxTTL = m.MaxTTL
	}
	if maxTTL > 0 {
		ttl = min(ttl, maxTTL)
	}
	return ttl, maxTTL
}

// Undo implements engine.Effects.
func (b *Backend) Undo(c *engine.Call, undo []byte) (func(context.Context) error, error) {
	return b.later(c, undo, b.connected, onAllServers, func(ctx context.Context, to Connection, m createdUser) error {
		return to.Drop(ctx, m.Name, m.Revocation)
	})
}

// Renew implements engine.Effects. It does not renew a user if the role is gone or may not use its config any
// more.
func (b *Backend) Renew(c *engine.Call, undo []byte, until time.Time) (func(context.Context) error, error) {
	m, err := readCreatedUser(undo)
	if err != nil {
		return nil, err
	}
	r, err := b.roles().Get(c, m.Role)
	if err != nil {
		return nil, err
	}
	by, err := configAt(c, configs.At(m.Config))
	if err != nil {
		return nil, err
	}
	if r == nil || by == nil || !by.allows(m.Role) {
		return nil, engine.Invalid("the role no longer creates such users, so this one cannot be renewed: request new credentials")
	}
	return b.later(c, undo, b.queued, onAnyServer, func(ctx context.Context, to Connection, m createdUser) error {
		return to.Renew(ctx, m.Name, until.Add(grace), m.Renewal)
	})
}

func readCreatedUser(undo []byte) (m createdUser, err error) {
	if json.Unmarshal(undo, &m) != nil {
		return m, errors.New("reading a user's revocation data: it is damaged")
	}
	return m, nil
}

// nameOfCreatedUser returns "" for damaged data, which the revocation reports.
func nameOfCreatedUser(undo []byte) string {
	m, _ := readCreatedUser(undo)
	return m.Name
}

// reached is the type of Backend.connected and Backend.queued.
type reached func(ctx context.Context, m engine.Mount, name string, c *config, f func(context.Context, Connection) error) error

// onAllServers combines the results of dropping a user: it must succeed on every server.
func onAllServers(outcomes []error) error { return cmp.Or(outcomes...) }

// onAnyServer combines the results of renewing a user: it must succeed on one server.
func onAnyServer(outcomes []error) error {
	if slices.Contains(outcomes, nil) {
		return nil
	}
	return outcomes[0]
}

// later returns a function that applies f to a created user, on every server that may have it.
func (b *Backend) later(c *engine.Call, undo []byte, reach reached, outcome func([]error) error, f func(context.Context,
	Connection, createdUser) error) (func(context.Context) error, error) {
	m, err := readCreatedUser(undo)
	if err != nil {
		return nil, err
	}
	by, err := configAt(c, configs.At(m.Config))
	if err == nil && by == nil {
		by, err = configAt(c, retiredPath(m.Config))
	}
	if err == nil && by == nil {
		err = errNoConfig
	}
	if err != nil {
		return nil, err
	}
	mount := c.Mount
	return func(ctx context.Context) error {
		var outcomes []error
		for _, server := range by.having(m) {
			err := reach(ctx, mount, m.Config, server, func(ctx context.Context, to Connection) error { return f(ctx, to, m) })
			if err != nil && server != by {
				err = onFormer(err)
			}
			outcomes = append(outcomes, err)
		}
		return outcome(outcomes)
	}, nil
}
