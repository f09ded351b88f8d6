package azure

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/platform"
	"github.com/conclave-secrets/conclave/engine"
)

// role is the record of a role.
type role struct {
	engine.TokenSettings
	Principals     engine.Strings `json:"bound_service_principal_ids"`
	Groups         engine.Strings `json:"bound_group_ids"`
	Subscriptions  engine.Strings `json:"bound_subscription_ids"`
	ResourceGroups engine.Strings `json:"bound_resource_groups"`
	ScaleSets      engine.Strings `json:"bound_scale_sets"`
}

var roles = platform.Roles[role]()

// writeRoleRequest has the fields that change a role; nil: not sent.
type writeRoleRequest struct {
	platform.RoleName
	auth.TokenFields
	Principals     *engine.Strings `json:"bound_service_principal_ids" doc:"object ids of the identities that may log in; *: all"`
	Groups         *engine.Strings `json:"bound_group_ids" doc:"groups of which the token must name one; *: it need not"`
	Subscriptions  *engine.Strings `json:"bound_subscription_ids" doc:"subscriptions that the token's resource may be in"`
	ResourceGroups *engine.Strings `json:"bound_resource_groups" doc:"resource groups that the token's resource may be in"`
	ScaleSets      *engine.Strings `json:"bound_scale_sets" doc:"scale sets with uniform orchestration that the token's resource may be"`
	_              struct{}        `refuse:"bound_locations" why:"a token has no location, and the nodes do not ask Azure; bind resource groups"`
}

func showRole(_ *engine.Call, _ string, r *role) (*role, error) {
	r.TokenSettings = auth.Shown(r.TokenSettings)
	return r, nil
}

func updateRole(_ *engine.Call, q *writeRoleRequest, _ string, r *role) (*role, error) {
	if r == nil {
		if err := q.MayCreate(); err != nil {
			return nil, err
		}
		r = &role{}
	}
	engine.Set(&r.Principals, q.Principals)
	engine.Set(&r.Groups, q.Groups)
	engine.Set(&r.Subscriptions, q.Subscriptions)
	engine.Set(&r.ResourceGroups, q.ResourceGroups)
	engine.Set(&r.ScaleSets, q.ScaleSets)
	if open(r.Principals) && open(r.Groups) && open(r.Subscriptions) {
		// Names of resource groups and scale sets are not enough: the owner of any subscription can create them.
		return nil, platform.Invalid("must have at least one bound constraint when creating/updating a role: " + // Vault's clients match this text
			"bind principals, groups or subscriptions, or everybody in the tenant could log in")
	}
	if err := q.Apply(&r.TokenSettings); err != nil {
		return r, err
	}
	return r, platform.CheckBounds(r.Principals, r.Groups, r.Subscriptions, r.ResourceGroups, r.ScaleSets)
}

// open reports whether a binding accepts every value.
func open(bound engine.Strings) bool {
	return len(bound) == 0 || slices.Equal(bound, engine.Strings{"*"})
}

// within ignores case, as Azure does. It folds no other letters to ASCII ones, as strings.EqualFold does with the Kelvin sign.
func within(bound engine.Strings, value string) bool {
	return open(bound) || slices.ContainsFunc(bound, func(b string) bool { return len(b) == len(value) && strings.EqualFold(b, value) })
}

// rejects returns why the role rejects a machine with this metadata, or "".
func (r *role) rejects(who map[string]string) string {
	switch {
	case !within(r.Principals, who[keyPrincipal]):
		return "the principal is not in bound_service_principal_ids"
	case !within(r.Groups, who[keyGroup]):
		return "the token names no group of bound_group_ids"
	case !within(r.Subscriptions, who[keySubscription]):
		return "the subscription is not in bound_subscription_ids"
	case !within(r.ResourceGroups, who[keyResourceGroup]):
		return "the resource group is not in bound_resource_groups"
	case !within(r.ScaleSets, who[keyScaleSet]):
		return "the scale set is not in bound_scale_sets"
	}
	return ""
}
