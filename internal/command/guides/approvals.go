package guides

import (
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

const offersPath = "sys/control-group/offers"

var approvals = &Guide{Name: "approvals", Title: "Approval policy", Task: taskProtect, Page: "/ui/approvals", PageLabel: "See the approvals",
	Summary: "Let users request a role for a limited time, and others approve it",
	Example: "--role shop/production/viewer --requesters developers --approvers security",
	Fields: []Field{
		{Name: "role", Label: "Role that can be requested", Kind: Choice, from: roleOptions},
		groupsField("requesters", "Groups that may request it", "By default, every user."),
		{Name: "approvers", Label: "Groups that approve", Kind: Choices, from: groupOptions},
		{Name: "approvals", Label: "Approvals needed", Kind: Choice, Default: "1", options: options("1", "1", "2", "2", "3", "3")},
		{Name: "longest", Label: "Longest access", Kind: Choice, Default: "8h",
			options: options("1h", "1 hour", "8h", "8 hours", "24h", "1 day", "7d", "7 days")},
	},
	Configured: func(api steps.API) ([]string, error) {
		names, err := offers(api)
		for i := range names {
			names[i] = strings.TrimPrefix(names[i], projects.PolicyPrefix)
		}
		return names, err
	},
	open: openOffer,
	check: func(r *run) error {
		if all, err := offers(r); err != nil {
			return err
		} else if slices.Contains(all, policyOf(r.get("role"))) {
			return &steps.ExistsError{Path: offersPath + "/" + policyOf(r.get("role"))}
		}
		return checkApprovers(r)
	},
	apply: func(r *run) error {
		policies, err := r.policiesOf(r.get("role"))
		if err != nil {
			return err
		}
		at := offersPath + "/" + policies[0]
		r.changed("%s can now be requested.", r.get("role"))
		r.next("A user who is denied a secret of this role is offered “Request access”.")
		return r.Change(at, object{"askers": append([]string{}, r.in["requesters"]...), "approvers": r.in["approvers"], "approvals": r.get("approvals"),
			"longest": r.get("longest")}, nil, func(api steps.API) error { return api.Delete(at) })
	},
}

func checkApprovers(r *run) error {
	members, external, err := membersOf(r, r.in["approvers"])
	if err != nil {
		return err
	}
	needed, err := strconv.Atoi(r.get("approvals"))
	switch {
	case err != nil:
		return err
	case external:
		r.warn("An identity provider supplies some approvers, so they cannot all be counted. Known now: %d.", len(members))
	case len(members) < needed:
		return reject("Add members to these groups, or require fewer approvals.",
			"no request could be approved: approvals needed: %d, approvers: %d", needed, len(members))
	case len(members) == needed:
		r.warn("Every approver must approve, so a request waits while one is away. An approver's own request can never be approved.")
	}
	r.passed("Users who can approve: %d.", len(members))
	return r.checkChannels("a request", true)
}

func openOffer(e *edit) {
	var all struct{ Offers []object }
	e.failed(e.Read(offersPath, &all))
	for _, o := range all.Offers {
		if policy, _ := o["policy"].(string); strings.TrimPrefix(policy, projects.PolicyPrefix) == e.Name {
			delete(o, "policy")
			delete(o, "open_to_caller")
			e.recordOf(offersPath+"/"+policy, whole, o).bind("requesters", "askers", "approvers", "approvers", "approvals", "approvals").duration("longest", "longest")
			break
		}
	}
	e.previews, e.try = true, checkApprovers
}

func offers(api steps.API) (policies []string, _ error) {
	var all struct{ Offers []struct{ Policy string } }
	err := api.Read(offersPath, &all)
	for _, o := range all.Offers {
		policies = append(policies, o.Policy)
	}
	return policies, err
}

// membersOf returns the IDs of the entities in groups and their subgroups, and whether one of those is external.
func membersOf(api steps.API, groups []string) (members map[string]bool, external bool, _ error) {
	var paths []string
	for _, name := range groups {
		paths = append(paths, groupPath+name)
	}
	members = map[string]bool{}
	for i := 0; i < len(paths); i++ {
		var group struct {
			Type     string
			Entities []string `json:"member_entity_ids"`
			Groups   []string `json:"member_group_ids"`
		}
		if err := api.Read(paths[i], &group); err != nil {
			return nil, false, err
		}
		external = external || group.Type == "external"
		for _, id := range group.Entities {
			members[id] = true
		}
		for _, id := range group.Groups {
			if path := "identity/group/id/" + id; !slices.Contains(paths, path) {
				paths = append(paths, path)
			}
		}
	}
	return members, external, nil
}
