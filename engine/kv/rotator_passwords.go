package kv

import (
	"context"
	"errors"
	"maps"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/hookuse"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/rotation"
)

// hookTarget is the rotation.Target of a rotator of passwords: its service.
type hookTarget struct{ *rotated }

var _ rotation.Target[passwords] = (*hookTarget)(nil)

// A hookRequest is the body of a request to the service. Secret has all fields of the current version, so that
// the service knows whose passwords they are.
type hookRequest struct {
	Action   string        `json:"action"` // install, verify, revoke or last_used
	Path     string        `json:"path"`   // of the secret, with its mount
	Secret   engine.Object `json:"secret,omitempty"`
	Next     passwords     `json:"next,omitempty"`     // install, verify
	Previous passwords     `json:"previous,omitempty"` // revoke
	Fields   passwords     `json:"fields,omitempty"`   // last_used
}

func (t *hookTarget) call(c *engine.Call, q hookRequest) (_ rotation.Act, err error) {
	if q.Secret, err = t.currentFields(c); err != nil {
		return nil, err
	}
	return t.post(c, q), nil
}

func (t *hookTarget) currentFields(c *engine.Call) (engine.Object, error) {
	_, v, err := readable(c, t.path, 0)
	if err != nil {
		return nil, err
	}
	return objectOf(v)
}

func (t *hookTarget) post(c *engine.Call, q hookRequest) rotation.Act {
	q.Path = c.Mount.Path + t.path.String()
	return func(ctx context.Context) error {
		hook, err := t.by.hook()
		if err != nil {
			return err
		}
		defer hook.Close()
		return hook.Ask(ctx, q.Action, q, nil)
	}
}

// Activity implements rotation.Observable. If the secret is gone, the service only gets its path.
func (t *hookTarget) Activity(c *engine.Call, which passwords) (rotation.Query, error) {
	secret, err := t.currentFields(c)
	if err != nil && !isGone(err) {
		return nil, err
	}
	q := hookRequest{Action: hookuse.Action, Path: c.Mount.Path + t.path.String(), Secret: secret, Fields: which}
	return func(ctx context.Context) (rotation.Activity, error) {
		hook, err := t.by.hook()
		if err != nil {
			return rotation.Activity{}, err
		}
		defer hook.Close()
		return hookuse.Ask(ctx, hook, q)
	}, nil
}

// isGone reports whether an error means that a secret or its current version is deleted.
func isGone(err error) bool {
	return errors.As(err, new(*engine.NotFoundError)) || errors.As(err, new(*engine.GoneError))
}

// Reactivate implements rotation.Reversible.
func (t *hookTarget) Reactivate(c *engine.Call, old, current passwords) (rotation.Act, error) {
	return t.Install(c, &current, old)
}

// Generate implements rotation.Target.
func (t *hookTarget) Generate(c *engine.Call, _ *passwords) (passwords, error) {
	policy, err := rotation.PasswordPolicy(c, t.by.PasswordPolicy)
	if err != nil {
		return nil, err
	}
	next := passwords{}
	for _, field := range t.by.Fields {
		password, err := t.state.History.Draw(c, policy)
		if err != nil {
			return nil, err
		}
		next[field] = engine.Secret(password.Expose())
	}
	return next, nil
}

// Outdated implements rotation.Target. With in_place it never replaces a password, because the service may have
// installed it already and may need it to install another.
func (t *hookTarget) Outdated(c *engine.Call, next passwords) (bool, error) {
	policy, err := rotation.PasswordPolicy(c, t.by.PasswordPolicy)
	if err != nil || bool(t.by.InPlace) {
		return false, err
	}
	for _, password := range next {
		if !policy.Satisfied(redact.New([]byte(password))) {
			return true, nil
		}
	}
	return false, nil
}

// Install implements rotation.Target.
func (t *hookTarget) Install(c *engine.Call, _ *passwords, next passwords) (rotation.Act, error) {
	return t.call(c, hookRequest{Action: "install", Next: next})
}

// Verify implements rotation.Target.
func (t *hookTarget) Verify(c *engine.Call, next passwords) (rotation.Act, error) {
	return t.call(c, hookRequest{Action: "verify", Next: next})
}

// Promoted implements rotation.Target. It writes a version with the new passwords. The passwords that this
// replaces are revoked later, even if someone else had written them.
func (t *hookTarget) Promoted(c *engine.Call, next passwords) error {
	had, err := t.replace(c, next)
	t.state.Current = &had
	return err
}

// Revoke implements rotation.Target. It does not revoke passwords that are in the secret, because they are in
// use. If the secret is gone, the service only gets its path.
func (t *hookTarget) Revoke(c *engine.Call, previous passwords, _ *passwords) (rotation.Act, error) {
	q := hookRequest{Action: "revoke", Previous: maps.Clone(previous)}
	_, v, err := readable(c, t.path, 0)
	if isGone(err) {
		return t.post(c, q), nil
	}
	if err != nil {
		return nil, err
	}
	data, err := open(v)
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(q.Previous, func(name string, value engine.Secret) bool { return data[name].GetText() == string(value) })
	if len(q.Previous) == 0 {
		return nil, nil
	}
	return t.call(c, q)
}
