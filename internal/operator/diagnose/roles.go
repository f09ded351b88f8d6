package diagnose

import (
	"strings"

	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
)

const nextRoles = "Since the upgrade, roles only add capabilities, except that they override rules for a whole mount. " +
	"Review 'conclave project role overrides', and then run it with --off."

// roleOverlaps counts as unchecked on a node of an earlier release, whose response lacks the list.
func roleOverlaps(c *nodestatus.Cluster) (all []found, checked bool) {
	if c.Controls == nil || c.Controls.Roles == nil {
		return nil, false
	}
	for _, o := range c.Controls.Roles {
		all = append(all, found{problem: "For" + strings.TrimPrefix(o.String(), "for") + "."})
	}
	return all, true
}
