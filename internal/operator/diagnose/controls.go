package diagnose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/operator/nodestatus"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

func danglingControls(c *nodestatus.Cluster) (all []found, checked bool) {
	if c.ControlsFailure != nil {
		return []found{{problem: fmt.Sprintf("The controls could not be checked: %v.", c.ControlsFailure), next: "Fix the other findings, and try again."}},
			true
	}
	if c.Controls == nil {
		return nil, false
	}
	for _, d := range c.Controls.Dangling {
		all = append(all, found{problem: fmt.Sprintf("The %s %s is dangling: %s.", d.Kind, d.Name, d.Detail)})
	}
	return all, true
}

// unverified finds the database connections without verified TLS, either those over loopback or the others.
func unverified(loopback bool) detector {
	return func(c *nodestatus.Cluster) (all []found, checked bool) {
		if c.Controls == nil {
			return nil, false
		}
		for _, u := range c.Controls.Unverified {
			if u.Loopback == loopback {
				all = append(all, found{problem: "The connection " + u.Path + " does not verify TLS." + when(loopback, " It uses a loopback address.")})
			}
		}
		return all, true
	}
}

// ownChecks are the safeguards that released checks report, under names on which scripts depend.
var ownChecks = []string{safeguard.Backups, "database-tls", "widened-policies"}

// openSafeguards finds those of a cluster with one profile.
func openSafeguards(profile string) detector {
	return func(c *nodestatus.Cluster) (_ []found, checked bool) {
		if c.Controls == nil || c.Controls.Security == nil {
			return nil, false
		}
		var names []string
		for _, s := range c.Controls.Security.Open() {
			if !slices.Contains(ownChecks, s.Name) {
				names = append(names, s.Name)
			}
		}
		if names == nil || c.Controls.Security.Name != profile {
			return nil, true
		}
		return []found{{problem: "The security profile is " + profile + ", and these safeguards are open: " + strings.Join(names, ", ") + "."}}, true
	}
}
