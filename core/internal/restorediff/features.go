package restorediff

import (
	"context"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// features asks the features of sys/ what they lose.
func (c *comparison) features() error {
	system, _ := c.now.table.Find(mounts.SystemPath)
	state, err := c.restoredState(system)
	if err != nil {
		return err
	}
	for _, part := range system.Manifest.Parts {
		if part.Restoring == nil {
			continue
		}
		found, err := part.Restoring(c.now.Mounts.Call(context.Background(), system), state) // it reads only local state
		if err != nil {
			return err
		}
		for _, r := range found {
			if r.Kind != "" {
				c.data.add(r.Kind, r.Path, "%s", r.Detail)
			}
			if r.Write != nil {
				c.writes = append(c.writes, r.Write)
			}
		}
	}
	return nil
}

func (c *comparison) restoredState(system *mounts.Mount) (state manifest.RestoredState, err error) {
	access := c.then
	if c.keepAccess {
		access = c.now
	}
	state = manifest.RestoredState{
		Mounts:  c.plan.Mounts,
		Access:  access.Mounts.Engines.Enter(system.ID),
		Content: c.then.Mounts.Engines.Enter,
		Kept:    map[string][]engine.Path{},
	}
	state.Projects, err = access.Rights.Projects()
	if err != nil {
		return state, err
	}
	for _, s := range c.plan.Stay {
		if !s.Secrets || !s.Exact {
			continue
		}
		segments, err := c.now.Barrier.Unblind(txn.SpaceSecret, s.Prefix)
		if err != nil {
			return state, err
		}
		mountID := segments[0]
		state.Kept[mountID] = append(state.Kept[mountID], segments[1:])
	}
	return state, nil
}
