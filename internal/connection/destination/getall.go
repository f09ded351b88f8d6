package destination

import (
	"context"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// A BatchGetter is a Driver that reads several names with one request.
type BatchGetter interface {
	// GetAll is like the function GetAll.
	GetAll(ctx context.Context, names []string, owners bool) (map[string]Remote, error)
}

// GetAll reads names in their order. After an error, the result has those that were read. Without owners, a Remote may lack its Owner.
func GetAll(ctx context.Context, d Driver, names []string, owners bool) (map[string]Remote, error) {
	if l, isLimited := d.(limited); isLimited {
		for _, name := range names {
			if err := l.limits.CheckName(name, l.spell); err != nil {
				return nil, err
			}
		}
		d = l.Driver
	}
	if batches, ok := d.(BatchGetter); ok && len(names) > 0 {
		return panics.Value(func() (map[string]Remote, error) { return batches.GetAll(ctx, names, owners) })
	}
	return GetEach(ctx, names, d.Get)
}

// Parallel limits the concurrent requests for one secret or page.
const Parallel = 4

// GetEach is GetAll with one call of get for each name.
func GetEach(ctx context.Context, names []string, get func(context.Context, string) (Remote, error)) (map[string]Remote, error) {
	var mu sync.Mutex
	all := map[string]Remote{}
	group, failed := errgroup.WithContext(context.Background()) // a failure does not cancel the requests that are in flight
	group.SetLimit(Parallel)
	for _, name := range names {
		group.Go(panics.Wrap(func() error {
			if failed.Err() != nil {
				return nil
			}
			r, err := get(ctx, name)
			if err == nil {
				mu.Lock()
				defer mu.Unlock()
				all[name] = r
			}
			return err
		}))
	}
	return all, group.Wait()
}
