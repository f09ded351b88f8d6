package keys

import (
	"context"

	"github.com/conclave-secrets/conclave/rotation"
)

// A Reporter is a Provider that knows when a key was last used.
type Reporter interface {
	// Activity is a rotation.Query. It makes no request with the key itself.
	Activity(ctx context.Context, id string) (rotation.Activity, error)
}

// Query returns the query of a rotation.Observable.
func (s Steps) Query(k Key) rotation.Query {
	return func(ctx context.Context) (rotation.Activity, error) {
		reporter, ok := s.Provider.(Reporter)
		if !ok {
			return rotation.Activity{}, rotation.CannotTell("the provider", "it does not report the use of keys")
		}
		return reporter.Activity(ctx, ID(k))
	}
}
