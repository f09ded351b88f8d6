package sys

import (
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/roster"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
)

// overrideRoutes need sudo, because they quote policies and change what they mean.
func overrideRoutes() []engine.Route {
	const path = "policies/role-overrides"
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: path, Sudo: true,
			Summary: "List where built-in roles meet other rules, and whether they override rules for a whole mount."}, readOverrides),
		core.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: path, Sudo: true, Writes: true,
			Summary: "Stop built-in roles from overriding rules for a whole mount. This cannot be undone."}, endOverrides),
	}
}

func readOverrides(c *core.Call, _ *struct{}) (out *projects.Overrides, err error) {
	out = &projects.Overrides{}
	if out.Enabled, err = c.Rights.RolesOverride(); err == nil {
		out.Overlaps, err = roster.Overlaps(c)
	}
	return out, err
}

func endOverrides(c *core.Call, _ *struct{}) (*none, error) {
	if enabled, err := c.Rights.RolesOverride(); err != nil || !enabled {
		return nil, err
	}
	return nil, c.Rights.EndRoleOverrides()
}

// changedByUpgrade returns the overlaps of an upgraded cluster, until an administrator has reviewed them and switched overrides off.
func changedByUpgrade(c *core.Call) ([]projects.Overlap, error) {
	if enabled, err := c.Rights.RolesOverride(); err != nil || !enabled {
		return []projects.Overlap{}, err
	}
	return roster.Overlaps(c)
}
