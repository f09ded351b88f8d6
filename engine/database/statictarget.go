package database

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/rotation"
)

// target is the rotation.Target of a static role: its database.
type target struct {
	backend *Backend
	mount   engine.Mount
	role    *staticRole
	state   *staticState
	by      *config
	plugin  Plugin
}

var _ interface {
	rotation.Target[account]
	rotation.Observable[account]
	rotation.Reversible[account]
} = (*target)(nil)

func (b *Backend) target(c *engine.Call, name string, r *staticRole, s *staticState) (*target, error) {
	by, err := existingConfig(c, r.Config)
	if err != nil {
		return nil, err
	}
	if !by.allows(name) {
		return nil, engine.Invalid("the role is not among the allowed_roles of its config")
	}
	p, err := b.plugin(by.Plugin)
	if err != nil {
		return nil, err
	}
	login, err := p.Check(by.settings(by.Password))
	if err != nil {
		return nil, err
	}
	if r.Username == login || r.Second == login {
		return nil, engine.Invalid("this is the config's root user, which would be locked out: use rotate-root for it")
	}
	return &target{b, c.Mount, r, s, by, p}, nil
}

// call runs f on a connection of the config.
func (t *target) call(f func(context.Context, Connection) error) rotation.Act {
	isNew := t.state.Since.IsZero()
	return func(ctx context.Context) error {
		err := t.backend.connected(ctx, t.mount, t.role.Config, t.by, f)
		var told *engine.OutsideError
		if isNew && errors.As(err, &told) {
			return &engine.OutsideError{System: told.System,
				Why: told.Why + " (the role is kept, and this is tried until it succeeds or the role is deleted)", Cause: err, Refused: told.Refused}
		}
		return err
	}
}

// generate returns a password that none of the role's users had recently.
func (t *target) generate(c *engine.Call) (redact.Bytes, error) {
	policy, err := t.by.policy(c)
	if err != nil {
		return redact.Bytes{}, err
	}
	return t.state.History.Draw(c, policy)
}

// Generate implements rotation.Target. With two users, it alternates between them.
func (t *target) Generate(c *engine.Call, current *account) (account, error) {
	password, err := t.generate(c)
	name := t.role.Username
	if t.role.Overlap == overlapAccounts && current != nil && current.Name == name {
		name = t.role.Second
	}
	return account{name, engine.Secret(password.Expose())}, err
}

// Outdated implements rotation.Target.
func (t *target) Outdated(c *engine.Call, next account) (bool, error) {
	policy, err := t.by.policy(c)
	return err == nil && !policy.Satisfied(next.Password.Bytes()), err
}

// Install implements rotation.Target.
func (t *target) Install(_ *engine.Call, current *account, next account) (rotation.Act, error) {
	password := next.Password.Bytes()
	return t.call(func(ctx context.Context, to Connection) error {
		if both, can := to.(Overlapper); can && t.role.Overlap == overlapPasswords && current != nil {
			return both.AddPassword(ctx, next.Name, current.Password.Bytes(), password)
		}
		return to.SetPassword(ctx, next.Name, password, t.role.Statements)
	}), nil
}

// Verify implements rotation.Target: it logs in as the user.
func (t *target) Verify(_ *engine.Call, next account) (rotation.Act, error) {
	s := t.by.settings(next.Password)
	s.Username = next.Name
	return func(ctx context.Context) error {
		ctx, cancel := context.WithTimeout(ctx, t.backend.timeout())
		defer cancel()
		return verify(ctx, t.plugin, s)
	}, nil
}

// Promoted implements rotation.Target.
func (*target) Promoted(*engine.Call, account) error { return nil }

// Revoke implements rotation.Target. A user with two passwords keeps only the current one. With two users, the previous one gets
// a random password that is not stored.
func (t *target) Revoke(c *engine.Call, previous account, current *account) (rotation.Act, error) {
	var only redact.Bytes
	if t.role.Overlap == overlapPasswords && current != nil {
		only = current.Password.Bytes()
	} else {
		policy, err := t.by.policy(c)
		if err != nil {
			return nil, err
		}
		if only, err = policy.Generate(c.Rand); err != nil {
			return nil, err
		}
	}
	return t.call(func(ctx context.Context, to Connection) error {
		return to.SetPassword(ctx, previous.Name, only, t.role.Statements)
	}), nil
}

// Reactivate implements rotation.Reversible.
func (t *target) Reactivate(c *engine.Call, old, current account) (rotation.Act, error) {
	return t.Install(c, &current, old)
}

// Activity implements rotation.Observable.
func (t *target) Activity(_ *engine.Call, of account) (rotation.Query, error) {
	shared := t.role.Overlap == overlapPasswords && t.state.Previous != nil
	return func(ctx context.Context) (a rotation.Activity, err error) {
		if shared {
			return a, rotation.CannotTell("the database", "it does not say which of a user's two passwords a session has used: choose overlap=accounts")
		}
		err = t.backend.connected(ctx, t.mount, t.role.Config, t.by, func(ctx context.Context, in Connection) error {
			observer, ok := in.(Observer)
			if !ok {
				return rotation.CannotTell("the database", "its plug-in does not report sessions")
			}
			a, err = observer.Activity(ctx, of.Name)
			return err
		})
		return a, err
	}, nil
}

// Overlaps implements rotation.Target.
func (t *target) Overlaps() bool { return t.role.Overlap != overlapNone }

// Terms implements rotation.Target.
func (t *target) Terms(*engine.Call) (string, error) {
	terms, err := engine.EncodeJSON(struct {
		Role *staticRole
		By   *config
	}{t.role, t.by})
	return string(terms), err
}

// exist checks that the users exist, and that the database lets users have two passwords if the role needs
// that.
func (t *target) exist(ctx context.Context) error {
	return t.backend.connected(ctx, t.mount, t.role.Config, t.by, func(ctx context.Context, in Connection) error {
		if t.role.Overlap == overlapPasswords {
			both, can := in.(Overlapper)
			if can {
				var err error
				if can, err = both.Overlaps(ctx); err != nil {
					return err
				}
			}
			if !can {
				return engine.Invalid("users of this database have one password: use overlap=accounts with a second_username")
			}
		}
		for _, name := range []string{t.role.Username, t.role.Second} {
			there := name == ""
			err := in.Names(ctx, name, func(found string) error {
				there = there || found == name
				return nil
			})
			if err != nil {
				return err
			}
			if !there {
				return engine.Invalid("the user in username or second_username does not exist in the database: create it first")
			}
		}
		return nil
	})
}

// Wake implements engine.Waker: a step of a rotation is due.
func (b *Backend) Wake(c *engine.Call, reason string) error {
	if reason == engine.WentBack {
		return b.afterRestore(c)
	}
	return b.statics().Wake(c, reason)
}

// WakeFailed implements engine.Waker.
func (b *Backend) WakeFailed(c *engine.Call, reason, why string) error {
	return b.statics().WakeFailed(c, reason, why)
}

// CountRotations implements engine.Rotating.
func (b *Backend) CountRotations(c *engine.Call) (engine.RotationCounts, error) {
	return b.statics().CountRotations(c)
}

// eachRotation includes a config's own password if that was rotated, because nobody else knows it then.
func (b *Backend) eachRotation(c *engine.Call, visit func(path string, surplus, manual bool)) error {
	for name, err := range engine.RecordsIn(c, engine.Path{configs.Dir}) {
		if err != nil {
			return err
		}
		found, err := configs.Get(c, name)
		if err != nil {
			return err
		}
		if hash, err := c.Hash(string(found.Password)); err != nil {
			return err
		} else if hash == found.Generated {
			visit("config/"+name, false, false)
		}
	}
	return b.statics().EachRotation(c, visit)
}
