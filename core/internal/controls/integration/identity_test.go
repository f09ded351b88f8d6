package integration_test

import (
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/fsm"
)

const accessors, types, groups, entities = "auth_method_accessors", "auth_method_types", "identity_group_ids", "identity_entity_ids"

func (c cluster) covers(enforcement, field, want string) {
	c.T.Helper()
	if got := c.Field("identity/mfa/login-enforcement/"+enforcement, field); got != want {
		c.T.Errorf("%s covers %s, want %s", enforcement, got, want)
	}
}

// externalGroup creates a group whose members come from an auth method, and returns the id of its alias.
func (c cluster) externalGroup(name, method, policies string) string {
	id := c.AdminWrite("identity/group", `{"name": %q, "type": "external", "policies": %q}`, name, policies)
	return c.AdminWrite("identity/group-alias", `{"name": %q, "mount_accessor": %q, "canonical_id": %q}`, name, c.accessor(method), id)
}

func approvedBy(field, group string) string {
	return fmt.Sprintf(`["read"], control_group = { factor "x" { identity { %s = [%q], approvals = 1 } } }`, field, group)
}

func TestDeletingAnAuthMethodNamesWhatDependsOnItsUsers(t *testing.T) {
	c := newCluster(t)
	c.AdminWrite("sys/auth/userpass", `{"type": "userpass"}`)
	for _, method := range []string{"sso", "staff"} {
		c.entity(method+"-off", `, "disabled": true`, method+"/off")
		c.entity(method+"-on", `, "policies": "`+method+`-own,grants,missing"`, method+"/on")
		c.externalGroup(method, method, method+"-group,"+method+"-own")
		c.policy(method+"-own", denies, "secret/data/a")
		c.policy(method+"-group", denies, "secret/data/b")
		c.policy(method+"-template", denies, "secret/data/{{identity.entity.aliases."+c.accessor(method)+".name}}")
		c.partner(method, "secret/data/a", method+"/acme")
		c.enforce(method+"-entity", entities, method+"-on")
		c.enforce(method+"-group", groups, method)
		c.enforce(method+"-method", accessors, method)
	}
	c.entity("both", "", "sso/both", "staff/both")
	c.entity("none", "")
	c.AdminWrite("identity/group", `{"name": "internal"}`)
	c.policy("grants", grants, "secret/data/a")
	c.enforce("type", types, "provider")
	c.enforce("userpass", types, "userpass")
	c.enforce("z", entities, "both,none")
	c.dangling()
	const users = "the users of a new auth method at auth/sso/"
	c.change(remove, "sys/auth/sso", "", "partner sso: its terms do not apply",
		"sso-entity: does not cover "+users, "sso-group: does not cover", "sso-method: "+users+" must enroll again", "type: "+users+" must enroll again",
		"z: does not cover",
		"entity sso-off: is disabled, but that does not block off", "sso-method: applies again if auth/sso/ is created again",
		"policy sso-group: does not restrict "+users+": secret/data/b (deny)", "policy sso-own: does not restrict", "policy sso-template: the template in")
	c.dangling("policy sso-template: the template in", "sso-entity: covers entities or groups whose auth method does not exist",
		"sso-group: covers entities or groups",
		"sso-method: auth/sso/ does not exist", "partner sso: the auth method of its login does not exist")
}

func TestAnEnforcementAppliesToWhatIsCreatedAgain(t *testing.T) {
	c := newCluster(t)
	c.AdminWrite("identity/group", `{"name": "Ops"}`)
	c.enforce("e", accessors, "sso,staff")
	c.enforce("g", groups, "ops")
	c.change(remove, "sys/auth/sso", "", "must enroll again", "applies again")
	c.change(write, "sys/auth/sso", `{"type": "provider"}`, "e: applies to auth/sso/, as it did to the deleted one")
	c.covers("e", accessors, fmt.Sprint([]string{c.accessor("staff"), c.accessor("sso")}))
	c.change(remove, "sys/auth/sso", "", "must enroll again", "applies again")
	c.change(remove, "sys/auth/staff", "", "must enroll again", "applies again")
	c.AdminWrite("sys/auth/new", `{"type": "provider"}`)
	c.enforce("both", accessors, "new")
	c.move("auth/new", "auth/sso", "e: applies to auth/sso/")
	c.dangling("e: auth/staff/ does not exist")
	c.AdminWrite("identity/mfa/login-enforcement/e", `{"remove": true, "auth_method_accessors": "auth/staff/"}`)
	c.covers("e", accessors, "["+c.accessor("sso")+"]")
	c.move("auth/sso", "auth/away")
	c.change(write, "sys/auth/sso", `{"type": "provider"}`)

	const deleted = "g: applies again if group ops is created again"
	c.change(remove, "identity/group/name/ops", "", deleted, "g: no longer covers the former members of Ops")
	c.dangling("g: group ops does not exist")
	c.change(write, "identity/group", `{"name": "OPS"}`, "g: applies to group ops")
	c.change(remove, "identity/group/name/ops", "", deleted, "no longer covers")
	id := c.AdminWrite("identity/group", `{"name": "other"}`)
	c.change(write, "identity/group/id/"+id, `{"name": "ops"}`, "g: applies to group ops")
	c.covers("g", groups, "["+id+"]")
	c.dangling()
	c.change(remove, "identity/group/name/ops", "", deleted, "no longer covers")
	c.enforce("g", types, "userpass")
	c.AdminWrite("identity/mfa/login-enforcement/g", `{"remove": true, "identity_group_ids": "Ops"}`)
	c.dangling()
}

func TestBeforeItsFeatureLevelAnEnforcementIsOnlyNamed(t *testing.T) {
	c := newOldCluster(t)
	level := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.LevelRevocation - 1}}}
	if _, err := c.Ledger.Propose(t.Context(), level); err != nil {
		t.Fatal(err)
	}
	c.AdminWrite("identity/mfa/method/totp", `{"method_name": "app"}`)
	c.AdminWrite("identity/group", `{"name": "ops"}`)
	c.enforce("g", groups, "ops")
	c.change(remove, "identity/group/name/ops", "", "g: does not apply if group ops is created again", "no longer covers")
	c.change(write, "identity/group", `{"name": "ops"}`)
}

func TestChangingAGroupNamesWhatRefersToIt(t *testing.T) {
	c := newCluster(t)
	ids := map[string]string{}
	for _, name := range []string{"ops", "other"} {
		ids[name] = c.AdminWrite("identity/group", `{"name": %q}`, name)
		c.policy(name+"-1", denies, "secret/data/{{identity.groups.names."+name+".id}}")
		c.policy(name+"-2", approvedBy("group_names", name), "secret/data/a")
		c.policy(name+"-3", denies, "secret/data/{{identity.groups.ids."+ids[name]+".name}}")
		c.policy(name+"-4", approvedBy("group_ids", ids[name]), "secret/data/a")
		c.policy(name, grants, "secret/data/a")
		c.AdminWrite("sys/control-group/offers/"+name, `{"approvers": %q, "askers": %[1]q}`, name)
	}
	c.dangling()
	byName := []string{"approval policy ops: refers to the group ops", "policy ops-1: secret/data/{{",
		"policy ops-2: secret/data/a (control_group) refers to this group"}
	c.change(write, "identity/group/id/"+ids["ops"], `{"policies": "ops"}`)
	c.change(write, "identity/group/id/"+ids["ops"], `{"name": "renamed"}`, byName...)
	stale := []string{"approval policy ops: the group ops does not exist", "approval policy ops: the group ops does not exist"}
	c.dangling(append([]string{"policy ops-1: the template in", "policy ops-2: secret/data/a (control_group) names approvers"}, stale...)...)
	c.change(write, "identity/group/id/"+ids["ops"], `{"name": "ops"}`)
	c.change(remove, "identity/group/name/ops", "", append(byName, "policy ops-3", "policy ops-4")...)
	c.dangling(append([]string{"ops-1: the template in", "ops-2: secret/data/a (control_group) names", "ops-3: the template in", "ops-4: secret/data/a"},
		stale...)...)
	c.change(remove, "sys/policies/acl/ops-1", "", "no longer restricts")
	c.change(remove, "sys/policies/acl/ops", "", "approval policy ops: stays")
}

func TestTheMembersOfAGroupLoseTheControlsOfItsParents(t *testing.T) {
	c := newCluster(t)
	c.policy("strict", denies, "secret/data/a")
	alias := c.externalGroup("ops", "sso", "")
	c.AdminWrite("identity/group", `{"name": "all", "policies": "strict", "member_group_ids": "ops"}`)
	c.enforce("all", groups, "all")
	c.enforce("other", types, "userpass")
	c.change(write, "identity/group/name/ops", `{"policies": "default"}`)
	c.change(remove, "identity/group-alias/id/"+alias, "", "all: no longer covers the former members of ops",
		"policy strict: does not restrict the former members of ops")
}

func TestAPolicyThatNeedsAMissingMFAMethodIsNamed(t *testing.T) {
	c := newCluster(t)
	id := coretest.Data(t, c.Must(c.Root, write, "identity/mfa/method/totp", `{"method_name": "phone"}`))["method_id"].(string)
	for name, method := range map[string]string{"app": "app", "id": id, "phone": "phone"} {
		c.policy(name, `["read"], mfa_methods = ["`+method+`"]`, "secret/data/a")
	}
	c.dangling("policy id: secret/data/a (mfa_methods) requires an MFA method that does not exist")
	c.change(remove, "identity/mfa/method/totp/"+id, "", "policy phone: secret/data/a (mfa_methods) requires this MFA method by its name")
	c.dangling("policy id", "policy phone")
}

func TestControlsFollowALoginToAnotherEntity(t *testing.T) {
	const moves, replaced = "MFA factor of sso/ann: moves to the entity target", "sso/ann: is replaced by the factor that the entity target has for app"
	const leaves, follows = "MFA factor of sso/ann: the login leaves its entity", "own: follows sso/ann to the entity target"
	const unrestricted = "policy strict: does not restrict sso/ann any more: secret/data/a (deny)"
	for name, c := range map[string]struct {
		logins, enrolled []string
		how              string
		want             []string
	}{
		"only login":       {[]string{"sso/ann"}, []string{"ann"}, "move", []string{unrestricted, moves, follows}},
		"without a factor": {[]string{"sso/ann"}, nil, "move", []string{unrestricted, follows}},
		"both enrolled":    {[]string{"sso/ann"}, []string{"ann", "target"}, "move", []string{unrestricted, replaced, follows}},
		"one of two":       {[]string{"sso/ann", "staff/ann"}, []string{"ann"}, "move", []string{unrestricted, leaves, follows}},
		"deleted login": {[]string{"sso/ann"}, []string{"ann"}, "delete",
			[]string{unrestricted, "policy z", leaves, "own: no longer covers sso/ann", "shared: no longer covers"}},
		"merge":          {[]string{"sso/ann", "staff/ann"}, []string{"ann"}, "merge", []string{moves}},
		"renamed entity": {[]string{"sso/ann"}, []string{"ann"}, "rename", nil},
	} {
		t.Run(name, func(t *testing.T) {
			f := newCluster(t)
			f.policy("strict", denies, "secret/data/a")
			f.policy("z", denies, "secret/data/z")
			ann, target := f.entity("ann", `, "policies": "strict"`, c.logins...), f.entity("target", "")
			f.AdminWrite("identity/group", `{"name": "shared", "policies": "z", "member_entity_ids": "ann,target"}`)
			for _, who := range c.enrolled {
				f.Enroll(who)
			}
			f.enforce("other", types, "userpass")
			f.enforce("own", entities, "ann")
			f.enforce("shared", groups, "shared")
			alias := coretest.Data(t, f.Must(f.Root, read, "identity/entity/id/"+ann, ""))["aliases"].([]any)[0].(map[string]any)["id"].(string)
			switch c.how {
			case "move":
				f.change(write, "identity/entity-alias/id/"+alias, `{"canonical_id": "target"}`, c.want...)
				f.covers("own", entities, fmt.Sprint([]string{ann, target}))
			case "delete":
				f.change(remove, "identity/entity-alias/id/"+alias, "", c.want...)
			case "merge":
				f.change(write, "identity/entity/merge", `{"from_entity_ids": "ann", "to_entity_id": "target"}`, c.want...)
			case "rename":
				f.change(write, "identity/entity/id/"+ann, `{"name": "anne"}`, c.want...)
			}
		})
	}
}

func TestAMergedEntityGetsOneFactor(t *testing.T) {
	c := newCluster(t)
	c.AdminWrite("sys/auth/gone", `{"type": "provider"}`)
	c.entity("a", "", "gone/a", "sso/a")
	c.entity("b", "", "staff/b")
	c.entity("target", "")
	phone := c.Enroll("a")
	c.Enroll("b")
	c.Must(c.Root, remove, "sys/auth/gone", "")
	c.change(write, "identity/entity/merge", `{"from_entity_ids": "a,b", "to_entity_id": "target"}`, "sso/a: moves to the entity target",
		"staff/b: is replaced by")
	c.enforce("all", types, "provider")
	login := c.Must(coretest.CallerAt("192.0.2.7"), write, "auth/staff/login/b", "{}")
	c.ValidateMFA(login.Demand.ID, phone.Code(0), "")
}
