package auto

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/conclave-secrets/conclave/seal"
)

// Stage stores copies of the root key of an uncommitted rekey next to the current ones, so that the node can auto-unseal after a
// crash on either side of the commit. next has that key (seal.Barrier.Stage). It fails only if no provider has made a copy,
// because any one unseals.
func (o *Opener) Stage(ctx context.Context, next *seal.Barrier, holder string) error {
	providers := o.options.Providers
	if o.options.NoCopies || len(providers) == 0 {
		return nil
	}
	made, errs := make([]rootCopy, len(providers)), make([]error, len(providers))
	var calls sync.WaitGroup
	for i, p := range providers {
		calls.Go(func() {
			if made[i], errs[i] = newCopy(ctx, p, next, holder); errs[i] != nil {
				errs[i] = fmt.Errorf("unseal.%s: %w", p.name, errs[i])
			}
		})
	}
	calls.Wait()
	if !slices.Contains(errs, nil) {
		return errors.Join(errs...)
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, err := next.Generation(); err != nil { // Forget ran in the meantime, so no copy may be stored
		return err
	}
	return o.rewrite(func(all copies) {
		for i, p := range providers {
			c := all[p.name]
			if errs[i] == nil {
				c.Next = append(slices.Clone(c.Next[max(0, len(c.Next)-seal.MaxStaged+1):]), made[i])
				all[p.name] = c
			}
		}
	})
}

// versions returns c and the copies staged with it, filtered by wanted.
func (c rootCopy) versions(wanted func(generation uint32) bool) (found []rootCopy) {
	for _, one := range append([]rootCopy{{Key: c.Key, Root: c.Root}}, c.Next...) {
		if g, err := seal.CopyGeneration(one.Root); err == nil && wanted(g) {
			found = append(found, one)
		}
	}
	return found
}
