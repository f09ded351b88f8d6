package roster_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
)

const (
	writable = `capabilities = ["create", "read", "update", "delete", "list"] `
	readOnly = `capabilities = ["read", "list"] `
	approved = `control_group = { factor "sec" { controlled_capabilities = ["update"] identity { group_names = ["security"] approvals = 1 } } }`
)

func rule(path, body string) string { return fmt.Sprintf("path %q { %s }\n", path, body) }

// A subject is an entity or a group whose roles a test changes.
type subject struct {
	kind, id string
	member   projects.Member
}

// subjects creates an entity and a group, both named Board, and the policy of the role admin.
func (g team) subjects() []subject {
	g.must(projects.Assign(g.root, role("admin")))
	return []subject{
		{"entity", g.AdminWrite("identity/entity/name/Board", `{}`), user("Board")},
		{"group", g.AdminWrite("identity/group/name/Board", `{}`), projects.Member{Kind: projects.Group, Name: "Board"}},
	}
}

func (s subject) path() string { return "identity/" + s.kind + "/id/" + s.id }

// holder logs in a new user who has one policy with these rules.
func (g team) holder(name, rules string) api {
	g.PutPolicy(name, rules)
	return api{g.Org, coretest.CallerOf(g.Login("sso", name, fmt.Sprintf(`{"token_policies": %q}`, name)))}
}

// A role is assigned or removed only if the caller may write the resulting policies to the entity or group. The direct write is the
// oracle.
func TestRolesNeedThePermissionToWritePolicies(t *testing.T) {
	g := newTeam(t)
	wide, roles := rule("identity/*", writable), rule("identity/role/*", writable)
	const byID, byName = "identity/KIND/id/ID", "identity/KIND/name/board"
	for _, s := range g.subjects() {
		fill := strings.NewReplacer("KIND", s.kind, "ID", s.id).Replace
		for i, c := range []struct {
			name, rules, direct string
			allowed             string // of +admin, -admin, +shop/viewer and -shop/viewer
		}{
			{"unrestricted", wide, byID, "+admin -admin +shop/viewer -shop/viewer"},
			{"only by id", roles + rule(byID, writable), byID, "+admin -admin +shop/viewer -shop/viewer"},
			{"only by name", roles + rule(byName, writable), byName, "+admin -admin +shop/viewer -shop/viewer"},
			{"only with the id in the body", roles + rule("identity/KIND", writable), "identity/KIND", "+admin -admin +shop/viewer -shop/viewer"},
			{"only the route", roles + rule("identity/role/admin", writable), byID, ""},
			{"read-only", wide + rule("identity/KIND*", readOnly), byID, ""},
			{"read-only by id", wide + rule(byID, readOnly), byID, ""},
			{"read-only by name", wide + rule(byName, readOnly), byName, ""},
			{"read-only by the name as stored", wide + rule("identity/KIND/name/Board", readOnly), "identity/KIND/name/Board", ""},
			{"control group", wide + rule("identity/KIND*", writable+approved), byID, ""},
			{"MFA", wide + rule("identity/KIND*", writable+`mfa_methods = ["app"]`), byID, ""},
			{"reason", wide + rule("identity/KIND*", writable+`required_reason = true`), byID, ""},
			{"denied parameter", rule("identity/*", writable+`denied_parameters = { policies = [] }`), byID, ""},
			{"denied value", rule("identity/*", writable+`denied_parameters = { policies = ["roles/admin"] }`), byID, "-admin +shop/viewer -shop/viewer"},
			{"other allowed parameters", rule("identity/*", writable+`allowed_parameters = { users = [], groups = [], remove = [] }`), byID, ""},
			{"allowed values", wide + rule("identity/KIND*", writable+`allowed_parameters = { policies = ["a", "roles/shop/*"] }`), byID,
				"-admin +shop/viewer -shop/viewer"},
			{"required parameter", wide + rule("identity/KIND*", writable+`required_parameters = ["metadata"]`), byID, ""},
		} {
			a := g.holder(fmt.Sprint(s.kind, i), fill(c.rules))
			var allowed []string
			for _, action := range []string{"+admin", "-admin", "+shop/viewer", "-shop/viewer"} {
				r, change := role(action[1:]), projects.Assign
				before, after := []string{"a"}, []string{"a", r.Policy()}
				if action[0] == '-' {
					change, before, after = projects.Remove, after, before
				}
				g.must(g.root.Write(s.path(), map[string]any{"policies": before}, nil))
				err, want := change(a, r, s.member), before
				if err == nil {
					allowed, want = append(allowed, action), after
				} else if !coretest.IsDenied(err) {
					t.Errorf("%s, %s, %s: got %v, want a denial", s.kind, c.name, action, err)
				}
				if got := g.Field(s.path(), "policies"); got != fmt.Sprint(want) {
					t.Errorf("%s, %s, %s: the policies are %s after %v", s.kind, c.name, action, got, err)
				}
				body := map[string]any{"policies": after}
				if c.direct == "identity/KIND" {
					body["id"] = s.id
				}
				if direct := a.Write(fill(c.direct), body, nil); (direct == nil) != (err == nil) {
					t.Errorf("%s, %s, %s: got %v, and %v for the direct write", s.kind, c.name, action, err, direct)
				}
			}
			if got := strings.Join(allowed, " "); got != c.allowed {
				t.Errorf("%s, %s: allowed %q, want %q", s.kind, c.name, got, c.allowed)
			}
		}
	}
}

// The reason and the approvals of the request count for the entity too.
func TestRolesWithReasonsAndApprovals(t *testing.T) {
	g := newTeam(t)
	board := g.subjects()[0]
	a := g.holder("explains", rule("identity/*", writable)+rule("identity/entity*", writable+`required_reason = true`))
	var e *core.Error
	if err := projects.Assign(a, role("shop/viewer"), board.member); !errors.As(err, &e) || !e.NeedsReason {
		t.Errorf("got %v, want a request for a reason", err)
	}
	a.caller.Reason = "INC-7"
	g.must(projects.Assign(a, role("shop/viewer"), board.member))

	approver := g.member("sec")
	g.AdminWrite("identity/group/name/security", `{"add_entities": "sso/sec"}`)
	a = g.holder("asks", rule("identity/*", writable+approved))
	a.caller.Holding = core.HeldWrapped
	held := g.Must(a.caller, write, "identity/role/admin", `{"users": "Board"}`).Wrap
	g.must(approver.Write("sys/control-group/authorize", map[string]any{"accessor": held.Accessor}, nil))
	g.Must(core.Caller{Token: held.Token}, write, "sys/wrapping/unwrap", "")
	if got := g.Field(board.path(), "policies"); got != "[roles/admin roles/shop/viewer]" {
		t.Errorf("the policies are %s", got)
	}
}

// A maintainer assigns the roles of their project without a permission on identities, but a deny or a condition there holds. That right extends to no other
// role, and a temporary maintainer does not have it.
func TestMaintainersWithRestrictedPolicies(t *testing.T) {
	g := newTeam(t)
	subjects := g.subjects()
	restricted := rule("identity/*", writable) + rule("identity/entity*", readOnly) + rule("identity/group*", readOnly)
	limited := g.holder("kim", rule("identity/*", writable+`denied_parameters = { policies = [] }`))
	a, barred := g.holder("max", restricted), g.holder("sam", rule("identity/+/name/board", `capabilities = ["deny"]`))
	g.must(projects.Assign(g.root, role("shop/maintainer"), user("sso/max"), user("sso/sam"), user("sso/kim")))
	g.must(projects.Assign(g.root, role("auditor"), user("sso/max")))
	for _, s := range subjects {
		g.must(projects.Assign(a, role("shop/staging/developer"), s.member))
		g.must(projects.Remove(a, role("shop/staging/developer"), s.member))
		g.refused(projects.Assign(a, role("admin"), s.member), "permission to write the policies")
		g.refused(projects.Assign(a, role("bank/viewer"), s.member), "permission to write the policies")
		g.refused(projects.Assign(barred, role("shop/viewer"), s.member), "deny")
		g.refused(projects.Assign(limited, role("shop/viewer"), s.member), "set conditions")
	}

	g.AdminWrite("identity/group/name/leads", `{"add_entities": "sso/sam"}`)
	g.AdminWrite("identity/group/name/staff", `{"add_entities": "sso/max"}`)
	g.AdminWrite("sys/control-group/offers/roles/bank/maintainer", `{"askers": "staff", "approvers": "leads", "approvals": 1}`)
	var request struct{ Accessor string }
	g.must(a.Write("sys/control-group/access", map[string]any{"policy": "roles/bank/maintainer", "until": "1h", "reason": "outage"}, &request))
	g.must(barred.Write("sys/control-group/authorize", map[string]any{"accessor": request.Accessor}, nil))
	g.refused(projects.Assign(a, role("bank/maintainer"), user("sso/max")), "temporary")
}

// Invitations and changes to projects give no role, and write no policy, that the caller could not give or write directly.
func TestOtherWaysToChangeRoles(t *testing.T) {
	g := newTeam(t)
	board := g.subjects()[0]
	a := g.holder("ops", rule("*", writable)+rule("identity/*", writable+`denied_parameters = { policies = [] }`)+
		rule("sys/identity/*", `capabilities = ["read", "list", "sudo"]`))
	invitation := users.Invitation{Invitees: []users.Invitee{{Login: "eve"}}, Roles: []projects.Role{role("admin")}}
	_, err := users.Invite(a, invitation)
	g.refused(err, "permission to write the policies")
	invitation.Roles = nil
	_, err = users.Invite(a, invitation) // this fails if the first one has left the user behind
	g.must(err)

	g.must(projects.Assign(g.root, role("bank/viewer"), board.member))
	g.refused(projects.Delete(a, "bank"), "permission to write the policies")

	a = g.holder("speller", rule("*", writable+`denied_parameters = { policies = ["roles/admin"], token_policies = ["roles/admin"] }`))
	for _, spelling := range []string{"ROLES/ADMIN", `["roles/admin"]`} {
		g.refused(a.Write(board.path(), map[string]any{"policies": spelling}, nil), "permission denied")
		g.refused(a.Write("auth/userpass/users/ann", map[string]any{"token_policies": spelling}, nil), "permission denied")
	}
	g.must(a.Write(board.path(), map[string]any{"policies": "Roles/Shop/Viewer"}, nil))

	a = g.holder("author", rule("*", writable)+rule("sys/policies/acl/*", writable+`denied_parameters = { policy = ["*sudo*", "*destroy*"] }`))
	g.refused(projects.Assign(a, role("auditor")), "changes the policy")
	g.refused(projects.Create(a, projects.Project{Name: "wiki"}), "changes the policy")
}
