package keys

import (
	"context"
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/rotation"
)

// A Lister is a Provider that can list the keys that a rotation may have created.
type Lister interface {
	KeyIDs(ctx context.Context) ([]string, error)
}

// Strays describes the account's keys that a rotation does not know, or returns "" if there are none.
func (s Steps) Strays(c *engine.Call, r *rotation.Rotation[Key]) (string, error) {
	lister, ok := s.Provider.(Lister)
	if !ok {
		return "Conclave cannot find keys that the original has created at this provider: delete the unused ones there.", nil
	}
	// The provider is asked again if the rotation has advanced meanwhile.
	type question struct{ known []string }
	var q question
	for _, k := range []*Key{r.Current, r.Next, r.Previous, r.Abandoned, r.Deactivated()} {
		if k != nil {
			q.known = append(q.known, ID(*k))
		}
	}
	strays, err := engine.Ask(c, q, func(ctx context.Context, q question) ([]string, error) {
		ids, err := lister.KeyIDs(ctx)
		return sliceops.RemoveAll(ids, q.known), err
	})
	if err != nil || len(strays) == 0 {
		return "", err
	}
	return fmt.Sprintf("The provider has keys that this rotation does not know (%d, such as %s): delete them there once nothing uses them.",
		len(strays), strings.Join(sliceops.First(strays, 2), " and ")), nil
}
