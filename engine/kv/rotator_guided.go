package kv

import (
	"context"
	"maps"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/rotation"
)

// guidedTarget is the rotation.Target of a key that a person creates and deletes at its provider.
type guidedTarget struct {
	*rotated
	supplied keys.Key // the new key, already tested; nil: the request has none
}

func (t *rotated) probe() keys.Probe {
	return keys.Probe{URL: t.by.URL, Authority: t.by.Authority, Header: t.by.Header}
}

// probeKey checks that the service accepts a key, and rejects a wrong one: otherwise it could never show that a key is deleted.
func (t *rotated) probeKey(c *engine.Call, key keys.Key, what string) error {
	type question struct {
		keys.Probe
		key keys.Key
	}
	_, err := engine.Ask(c, question{t.probe(), key}, func(ctx context.Context, q question) (none struct{}, err error) {
		if valid, err := q.Accepts(ctx, key); err != nil {
			return none, err
		} else if !valid {
			return none, engine.Invalid("the url rejects %s: check the key, and header", what)
		}
		wrong := keys.Key{}
		for field := range key {
			wrong[field] = "not-a-valid-key"
		}
		valid, err := q.Accepts(ctx, wrong)
		if valid {
			err = engine.Invalid("the url also accepts a wrong key: choose one that needs authentication")
		}
		return none, err
	})
	return err
}

// advanceWith is advance for a request that brings the new key.
func (t *rotated) advanceWith(c *engine.Call, sent map[string]engine.Text) error {
	if !t.by.Guided {
		return engine.Invalid("key is only for guided rotations")
	} else if !c.May(dataPath(t.path), engine.VerbWrite) {
		return &engine.DeniedError{Why: "supplying a key requires permission to update the secret"}
	}
	key := keys.Key{}
	for _, field := range t.by.Fields {
		if key[field] = engine.Secret(strings.TrimSpace(string(sent[field]))); key[field] == "" || len(sent) != len(t.by.Fields) {
			return engine.Invalid("key must have exactly these fields: %s", strings.Join(t.by.Fields, ", "))
		}
	}
	stored := func() bool {
		return maps.Equal(key, *t.state.Current) || t.state.Next != nil && maps.Equal(key, *t.state.Next)
	}
	if stored() && !c.Continued || t.state.Previous != nil && maps.Equal(key, *t.state.Previous) {
		return engine.Invalid("that is not a new key: create another one at the provider")
	}
	if err := t.probeKey(c, key, "the new key"); err != nil {
		return err
	}
	if stored() {
		return t.advance(c, nil)
	}
	if err := t.advance(c, key); err != nil || stored() || t.state.Previous == nil {
		return err
	}
	return engine.Invalid("the key was not stored, because an earlier one is still valid beside the current one: delete that at the provider first")
}

// Generate implements rotation.Target.
func (t *guidedTarget) Generate(*engine.Call, *passwords) (passwords, error) {
	if t.supplied == nil {
		return nil, &rotation.Waiting{Person: true, For: "a person to create a new key at the provider, and to enter it with 'conclave rotation supply'"}
	}
	return t.supplied, nil
}

// Outdated implements rotation.Target.
func (t *guidedTarget) Outdated(*engine.Call, passwords) (bool, error) { return false, nil }

// Install implements rotation.Target.
func (t *guidedTarget) Install(*engine.Call, *passwords, passwords) (rotation.Act, error) {
	return nil, nil
}

// Verify implements rotation.Target. The key was tested before it was stored, so that the person learns of a mistake.
func (t *guidedTarget) Verify(*engine.Call, passwords) (rotation.Act, error) { return nil, nil }

// Promoted implements rotation.Target.
func (t *guidedTarget) Promoted(c *engine.Call, next passwords) error {
	_, err := t.replace(c, next)
	return err
}

// AwaitHolders implements rotation.Shared.
func (t *guidedTarget) AwaitHolders(c *engine.Call, rule rotation.Rule, old passwords, successor *passwords, forced bool) (string, error) {
	return t.holders().AwaitHolders(c, rule, old, successor, forced)
}

// Revoke implements rotation.Target. It waits until the service rejects the key.
func (t *guidedTarget) Revoke(c *engine.Call, previous passwords, _ *passwords) (rotation.Act, error) {
	if back, err := t.has(c, previous); err != nil {
		return nil, err
	} else if back {
		return t.awaitCurrentKey(c)
	}
	return func(ctx context.Context) error {
		valid, err := t.probe().Accepts(ctx, previous)
		if valid {
			return &rotation.Waiting{Person: true, For: "a person to delete the previous key at the provider"}
		}
		return err
	}, nil
}
