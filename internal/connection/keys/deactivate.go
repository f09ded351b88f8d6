package keys

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/rotation"
)

// An Activator is a Provider whose keys can be inactive.
type Activator interface {
	// SetActive makes a key valid or invalid, and succeeds if it already is.
	SetActive(ctx context.Context, id string, active bool) error
}

var _ rotation.Deactivator[Key] = Steps{}

// Deactivate implements rotation.Deactivator. Whatever keeps the provider from deactivating the key, such as a missing permission, the
// key is deleted instead: an old key must not stay valid for the sake of an undo.
func (s Steps) Deactivate(_ *engine.Call, previous, current Key) (rotation.Act, error) {
	activator, ok := s.Provider.(Activator)
	if !ok || ID(current) == ID(previous) {
		return nil, nil
	}
	return func(ctx context.Context) error {
		if err := activator.SetActive(ctx, ID(previous), false); err != nil {
			return errors.Join(errors.ErrUnsupported, err)
		}
		return s.awaitRejection(ctx, previous, "deactivated")
	}, nil
}

// Reactivate implements rotation.Reversible.
func (s Steps) Reactivate(_ *engine.Call, old, _ Key) (rotation.Act, error) {
	activator, ok := s.Provider.(Activator)
	if !ok {
		return nil, engine.Invalid("the provider cannot activate a key")
	}
	return func(ctx context.Context) error { return activator.SetActive(ctx, ID(old), true) }, nil
}

// Purge implements rotation.Deactivator.
func (s Steps) Purge(_ *engine.Call, deactivated Key) (rotation.Act, error) {
	return func(ctx context.Context) error { return s.Delete(ctx, ID(deactivated)) }, nil
}
