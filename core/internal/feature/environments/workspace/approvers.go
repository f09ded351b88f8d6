package workspace

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// lacksApprovers reports whether too few could give an approval, without some entities. It is false if a group's members are not all known.
func lacksApprovers(c *core.Call, need policy.Control, without ...string) (bool, error) {
	groups, err := c.People.Groups()
	if err != nil || need.GroupIDs != nil {
		return false, err
	}
	active := map[string]bool{}
	for _, name := range need.GroupNames {
		g := cmp.Or(groups.ByName(name), &people.Group{})
		if g.External || len(g.Groups) > 0 {
			return false, nil
		}
		for _, id := range g.Entities {
			e, err := c.People.Entity(id)
			if err != nil || len(active) >= need.Approvals {
				return false, err
			} else if e == nil || len(e.Aliases) == 0 || slices.Contains(without, id) {
				continue
			}
			if person, err := tokens.Still(&c.Tokens, &storev1.Alias{MountAccessor: e.Aliases[0].Accessor, Name: e.Aliases[0].Name}, c.Now()); err != nil {
				return false, err
			} else if person != nil {
				active[id] = true
			}
		}
	}
	return len(active) < need.Approvals, nil
}

// Suspended is manifest.Manifest.Suspended. It removes the entities' overrides, and names the environments that lose their last approvers.
func Suspended(c *engine.Call, entities []string, preview bool) error {
	verb := "are"
	if preview {
		verb = "would be"
	} else if err := removeOverrides(c, entities); err != nil {
		return err
	}
	return withReader(c, unguarded.TooMany, func(r *reader) error {
		text, _, errText := r.c.Rights.PolicyText(projects.ProtectionPolicy)
		blocks, err := policy.Blocks(text)
		for _, b := range blocks {
			_, name, isData := strings.Cut(b.Pattern, "/"+kvapi.Data)
			if !isData || strings.HasSuffix(name, "*") || len(b.Controls) == 0 {
				continue
			}
			lacked, errBefore := lacksApprovers(r.c, b.Controls[0])
			lacks, errAfter := lacksApprovers(r.c, b.Controls[0], entities...)
			err = cmp.Or(err, errBefore, errAfter)
			if lacks && !lacked {
				c.Warn("too few approvers %s left for the changes of %s: add a member to %s", verb, name, strings.Join(b.Controls[0].GroupNames, " or "))
			}
		}
		return cmp.Or(errText, err)
	})
}
