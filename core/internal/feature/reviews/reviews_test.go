package reviews_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/github"
	"github.com/conclave-secrets/conclave/auth/ldap"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/identity"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/review"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

const read, write = engine.VerbRead, engine.VerbWrite

const reviewer = `path "sys/access-review/*" { capabilities = ["read", "update", "sudo"] }`

type org struct{ coretest.Org }

func (f org) decode(c core.Caller, path string, out any) {
	f.T.Helper()
	if err := json.Unmarshal([]byte(coretest.DataJSON(f.T, f.Must(c, read, path, ""))), out); err != nil {
		f.T.Fatal(err)
	}
}

// grants returns the grants by their holder and access.
func (f org) grants(c core.Caller, project string) map[string]review.Grant {
	f.T.Helper()
	var page review.Grants
	f.decode(c, review.Path(project, "grants"), &page)
	all := map[string]review.Grant{}
	for _, g := range page.Rows {
		all[g.Holder+" has "+g.What()] = g
	}
	return all
}

func (f org) decide(c core.Caller, project, route, grant string) error {
	f.T.Helper()
	g, listed := f.grants(f.Root, "")[grant]
	if !listed {
		f.T.Fatalf("%q is not among %v", grant, f.grants(f.Root, ""))
	}
	_, err := f.Send(c, write, review.Path(project, route), fmt.Sprintf(`{"id": %q, "note": "Q3"}`, g.ID))
	return err
}

func (f org) decisions() []review.Decision {
	var all review.Decisions
	f.decode(f.Root, review.DecisionsPath, &all)
	return all.Rows
}

// Revoking a grant of any kind removes that one, and no other.
func TestRevokeEachKind(t *testing.T) {
	t.Parallel()
	o := coretest.NewWith(t, map[string]engine.Backend{"identity": identity.Backend{}, "github": github.New(), "ldap": ldap.New(time.Now)})
	o.RaiseLevel()
	f := org{coretest.Org{Harness: o}}
	for _, method := range []string{"userpass", "approle", "jwt", "github", "ldap"} {
		f.AdminWrite("sys/auth/"+method, `{"type": %q}`, method)
	}
	f.AdminWrite("auth/userpass/users/ann", `{"password": "p", "policies": "old,older"}`)
	f.AdminWrite("auth/approle/role/web", `{"token_policies": "a,b"}`)
	f.AdminWrite("auth/jwt/role/ci", `{"role_type": "jwt", "user_claim": "sub", "bound_subject": "x", "groups_claim": "g", "token_policies": "a",
		"group_policies": {"eng": ["b", "c"]}}`)
	f.AdminWrite("auth/github/map/teams/ops", `{"value": "a, b"}`)
	f.AdminWrite("auth/ldap/users/bob", `{"policies": "a,b", "groups": "eng"}`)
	f.AdminWrite("auth/ldap/groups/eng", `{"policies": "a"}`)
	f.AdminWrite("identity/role/auditor", `{"users": "userpass/ann"}`)
	f.AdminWrite("identity/entity", `{"name": "spare", "policies": "a,b"}`)
	f.AdminWrite("identity/group/name/inner", `{"member_entity_ids": "userpass/ann,spare", "policies": "a,roles/auditor"}`)
	f.AdminWrite("identity/group/name/outer", `{"member_group_ids": "inner"}`)
	all := f.grants(f.Root, "")
	if len(all) != 20 {
		t.Fatalf("there are %d grants: %v", len(all), all)
	}
	left := len(all)
	for name := range all {
		err := f.decide(f.Root, "", "revoke", name)
		now := f.grants(f.Root, "")
		if _, stays := now[name]; err != nil || stays || len(now) != left-1 {
			t.Fatalf("revoking that %s: %v; of %d grants, these are left: %v", name, err, left, now)
		}
		left--
	}
	if n, groups := len(f.decisions()), f.Field("auth/ldap/users/bob", "groups"); n != len(all) || groups != "eng" {
		t.Errorf("there are %d decisions, and bob has the groups %q", n, groups)
	}
}

// The review gives no permission to remove a grant, and no decision is stored without the removal.
func TestRevokingNeedsThePermissionToRemove(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	f.AdminWrite("identity/group/name/team", `{"member_entity_ids": "userpass/ann", "policies": "a"}`)
	const grant = "userpass/ann has membership of the group team"
	ann := f.LoginAnn()
	if err := f.decide(f.CallerWith("reviewer", reviewer), "", "revoke", grant); !coretest.IsDenied(err) || len(f.decisions()) > 0 {
		t.Errorf("a reviewer without the permission gets %v, and the decisions are %v", err, f.decisions())
	}
	f.WantReadable(ann, "a")
	if err := f.decide(f.CallerWith("lead", reviewer+` path "identity/group/*" { capabilities = ["update"] }`), "", "revoke", grant); err != nil {
		t.Fatal(err)
	}
	if last := f.Audit.Last(); len(last.Events) != 1 || last.Events[0].Action != auditevent.ReviewRevoke || last.Events[0].Comment != "Q3" {
		t.Errorf("the events are %+v", last.Events)
	}
	f.WantReadable(ann, "")
}

// A removal that was computed from an old list of members must not bring a member back.
func TestRevokingKeepsConcurrentChanges(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	f.AdminWrite("identity/entity", `{"name": "leaver"}`)
	f.AdminWrite("identity/group/name/team", `{"member_entity_ids": "userpass/ann,leaver"}`)
	id := f.grants(f.Root, "")["userpass/ann has membership of the group team"].ID
	f.Interleave(write, "identity/group/name/team", `{"member_entity_ids": "userpass/ann"}`)
	f.Must(f.Root, write, review.Path("", "revoke"), fmt.Sprintf(`{"id": %q}`, id))
	if all := f.grants(f.Root, ""); len(all) > 0 || len(f.decisions()) != 1 {
		t.Errorf("the grants are %v, and the decisions %v", all, f.decisions())
	}
}

func TestConfirmation(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	f.PutPolicy("reviewer", reviewer)
	f.AdminWrite("auth/userpass/users/ann/policies", `{"policies": "reviewer"}`)
	const grant = "userpass/ann has the policy reviewer"
	wantDue := func(when string, due bool) {
		t.Helper()
		if g := f.grants(f.Root, "")[grant]; g.ID == "" || g.Due != due {
			t.Errorf("%s, the grant is %+v", when, g)
		}
	}
	if err := f.decide(coretest.CallerOf(f.LoginAnn()), "", "confirm", grant); !coretest.IsDenied(err) {
		t.Errorf("confirming one's own access: %v", err)
	}
	wantDue("at first", true)
	decide := func(route string) {
		t.Helper()
		if err := f.decide(f.Root, "", route, grant); err != nil {
			t.Fatal(err)
		}
	}
	decide("confirm")
	f.Advance(review.Interval - time.Hour)
	wantDue("within the interval", false)
	f.Advance(2 * time.Hour)
	wantDue("after the interval", true)
	decide("confirm")
	decide("revoke")
	f.AdminWrite("auth/userpass/users/ann/policies", `{"policies": "reviewer"}`)
	wantDue("when it was revoked and granted again", true)
}

// A project's routes reach only its roles, and a deny hides an account.
func TestScope(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	f.AdminWrite("auth/userpass/users/ann/policies", `{"policies": "roles/shop/viewer,roles/bank/viewer,a"}`)
	if all := f.grants(f.Root, "shop"); len(all) != 1 || f.decide(f.Root, "shop", "confirm", "userpass/ann has the role shop/viewer") != nil {
		t.Errorf("the project has the grants %v", all)
	}
	coretest.WantReason(t, f.decide(f.Root, "shop", "confirm", "userpass/ann has the role bank/viewer"), conclavev1.Reason_REASON_NOT_FOUND)
	blind := f.CallerWith("blind", reviewer+` path "auth/userpass/users/*" { capabilities = ["deny"] }`)
	if text := coretest.DataJSON(t, f.Must(blind, read, review.DecisionsPath, "")); len(f.grants(blind, "")) > 0 || strings.Contains(text, "ann") {
		t.Errorf("despite the deny, the caller sees %v and %s", f.grants(blind, ""), text)
	}
	f.MustFail(f.CallerWith("old", `path "sys/*" { capabilities = ["read"] }`), read, review.Path("", "grants"), "")
	f.MustFail(f.CallerWith("denied", reviewer+` path "sys/insight/*" { capabilities = ["deny"] }`), read, review.Path("", "grants"), "")
}

// Below feature level 9 the review changes nothing.
func TestEarlierLevel(t *testing.T) {
	t.Parallel()
	f := org{coretest.Org{Harness: coretest.New(t)}}
	if _, err := f.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: 8}}}); err != nil {
		t.Fatal(err)
	}
	f.AdminWrite("sys/auth/userpass", `{"type": "userpass"}`)
	f.AdminWrite("auth/userpass/users/ann", `{"password": "p", "policies": "a"}`)
	for _, route := range []string{"confirm", "revoke"} {
		if err := f.decide(f.Root, "", route, "userpass/ann has the policy a"); err == nil || !strings.Contains(err.Error(), "upgrade all nodes") {
			t.Errorf("%s: %v", route, err)
		}
	}
}

func TestAccountOfAnotherLoginIsTheReviewersOwn(t *testing.T) {
	f := org{coretest.NewOrg(t)}
	f.PutPolicy("reviewer", reviewer)
	f.AdminWrite("sys/auth/staff", `{"type": "userpass"}`)
	f.AdminWrite("auth/staff/users/lee", `{"password": "p", "token_policies": "a"}`)
	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "reviewer"}`)
	f.AdminWrite("identity/entity/merge", `{"to_entity_id": "userpass/ann", "from_entity_ids": "staff/lee"}`)
	all := f.grants(coretest.CallerOf(f.LoginAnn()), "")
	for name, g := range all {
		if !g.Own {
			t.Errorf("the reviewer may decide that %s", name)
		}
	}
	if len(all) != 2 {
		t.Errorf("got %v, want the grants of both accounts", all)
	}
}

func TestRestrictionIsNoGrant(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	f.PutPolicy("noprod", `path "secret/data/b" { capabilities = ["deny"] }`)
	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "noprod"}`)
	for name, policies := range map[string]string{"contractors": "noprod", "mfa": "", "mixed": "a,noprod"} {
		f.AdminWrite("identity/group/name/"+name, `{"member_entity_ids": "userpass/ann", "policies": %q}`, policies)
	}
	f.AdminWrite("identity/mfa/method/totp", `{"method_name": "app"}`)
	f.AdminWrite("identity/mfa/login-enforcement/people", `{"mfa_method_ids": "app", "identity_group_ids": "mfa,mixed"}`)
	all := f.grants(f.Root, "")
	g := all["userpass/ann has membership of the group mixed"]
	if len(all) != 2 || fmt.Sprint(g.Gives, g.Restricts) != "[a] [MFA at login deny in the policy noprod]" {
		t.Fatalf("the grants are %+v", all)
	}
	reply := f.Must(f.Root, write, review.Path("", "revoke"), fmt.Sprintf(`{"id": %q}`, g.ID))
	coretest.WantText(t, fmt.Sprint(reply.Warnings), "lifted restrictions", "noprod", "MFA")
}

func TestChangedGrantIsDue(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	const member = "userpass/ann has membership of the group team"
	wantDue := func(grant string, due bool) {
		t.Helper()
		if g := f.grants(f.Root, "")[grant]; g.ID == "" || g.Due != due || due != (g.Confirmed == nil) {
			t.Errorf("%s: got %+v, want due=%v", grant, g, due)
		}
	}
	confirm := func(grant string) {
		t.Helper()
		if err := f.decide(f.Root, "", "confirm", grant); err != nil {
			t.Fatal(err)
		}
		wantDue(grant, false)
	}
	for _, c := range []struct{ grant, path, give, take string }{
		{"userpass/ann has the role auditor", "identity/role/auditor", `{"users": "userpass/ann"}`, `{"users": "userpass/ann", "remove": true}`},
		{"userpass/ann has the policy a", "auth/userpass/users/ann", `{"token_policies": "a"}`, `{"token_policies": "b"}`},
		{member, "identity/group/name/team", `{"member_entity_ids": "userpass/ann"}`, `{"member_entity_ids": []}`},
	} {
		f.Must(f.Root, write, c.path, c.give)
		confirm(c.grant)
		f.Must(f.Root, write, c.path, c.give)
		wantDue(c.grant, false)
		f.Must(f.Root, write, c.path, c.take)
		f.Must(f.Root, write, c.path, c.give)
		wantDue(c.grant, true)
		confirm(c.grant)
	}
	f.AdminWrite("identity/group/name/outer", `{"member_group_ids": "team", "policies": "a,b"}`)
	wantDue(member, true)
	confirm(member)
	f.AdminWrite("identity/group/name/outer", `{"policies": "a"}`)
	wantDue(member, false)
}

func TestOwnGrantsOfGroupsAndIssuers(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	f.PutPolicy("reviewer", reviewer+` path "auth/*" { capabilities = ["create", "update", "sudo"] }`)
	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "reviewer"}`)
	f.AdminWrite("identity/group/name/ops", `{"member_entity_ids": "userpass/ann", "policies": "a"}`)
	f.AdminWrite("identity/group/name/outer", `{"member_group_ids": "ops", "policies": "b"}`)
	ann := coretest.CallerOf(f.LoginAnn())
	orphan := coretest.CallerOf(f.Must(ann, write, "auth/token/create", `{"no_parent": true, "policies": "reviewer"}`).Auth)
	own := f.grants(f.Root, "")
	for name := range own {
		for _, c := range []core.Caller{ann, orphan} {
			if err := f.decide(c, "", "confirm", name); !coretest.IsDenied(err) {
				t.Errorf("ann confirms that %s: %v", name, err)
			}
		}
	}
	f.Must(ann, write, "auth/userpass/users/sec", `{"password": "p", "token_policies": "reviewer"}`)
	if err := f.decide(orphan, "", "confirm", "userpass/sec has the policy reviewer"); err != nil || !strings.Contains(f.decisions()[0].By, "userpass/ann") {
		t.Errorf("got %v and %+v, want a decision that names the token's issuer", err, f.decisions())
	}
	sec := coretest.CallerOf(f.Login("userpass", "sec", `{"password": "p"}`))
	for name := range own {
		if err := f.decide(sec, "", "confirm", name); err != nil {
			t.Errorf("a user whom ann has created confirms that %s: %v", name, err)
		}
	}
}

func TestAppRoleIsNoUser(t *testing.T) {
	t.Parallel()
	f := org{coretest.NewOrg(t)}
	f.AdminWrite("sys/auth/approle", `{"type": "approle"}`)
	f.AdminWrite("auth/approle/role/w", `{"token_policies": "a"}`)
	f.AdminWrite("identity/group/name/apps", `{"member_entity_ids": "approle/w"}`)
	if all := f.grants(f.Root, ""); all["approle/w has the policy a"].Kind != auditevent.Role ||
		all["approle/w has membership of the group apps"].Kind != auditevent.Entity {
		t.Errorf("the grants are %+v", all)
	}
}
