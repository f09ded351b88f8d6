package roster_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
)

func TestOffboardingEndsTemporaryAccess(t *testing.T) {
	g, password := withProvider(t)
	g.PutPolicy("judge", `path "sys/control-group/*" { capabilities = ["update"] }`)
	g.AdminWrite("identity/group/name/judges", `{"member_entity_ids": "userpass/ann", "policies": "judge"}`)
	ann := api{g.Org, coretest.CallerOf(g.LoginAnn())}
	approve := func(id string) error {
		return ann.Write("sys/control-group/authorize", map[string]any{"accessor": id}, nil)
	}
	var ids []string
	for _, policy := range []string{"a", "b", "c"} {
		g.AdminWrite("sys/control-group/offers/"+policy, `{"approvers": "judges", "approvals": 1}`)
		var r struct{ Accessor string }
		g.must(password.Write("sys/control-group/access", map[string]any{"policy": policy, "until": "1h", "reason": "r"}, &r))
		ids = append(ids, r.Accessor)
	}
	g.must(approve(ids[0]))
	g.must(approve(ids[1]))
	g.must(password.Read("secret/data/a", nil))
	coretest.WantText(t, g.holdings(dana), ": temporary access a ", ": temporary access b ", "request for temporary access c ")
	leaver, err := users.FindLeaver(g.root, dana, false)
	g.must(err)
	g.must(leaver.Offboard(g.root))
	if left := g.holdings(dana); len(leaver.Ended) != 2 || strings.Contains(left, "temporary") {
		t.Errorf("offboarding has ended %v, and left %s", leaver.Ended, left)
	}
	g.must(users.Resume(g.root, leaver.Users[0]))
	if approve(ids[2]) == nil {
		t.Error("the pending request can still be approved")
	}
	g.AdminWrite("auth/userpass/users/"+dana, `{"password": "p"}`)
	back := api{g.Org, coretest.CallerOf(g.Login("userpass", dana, `{"password": "p"}`))}
	g.refused(back.Read("secret/data/a", nil), "denied")
	g.refused(back.Read("secret/data/b", nil), "denied")
}

func TestIncompleteOffboardingSaysWhatIsLeft(t *testing.T) {
	g, _ := withProvider(t)
	g.must(projects.Assign(g.root, role("security"), user("ann")))
	err := offboard(api{g.Org, coretest.CallerOf(g.LoginAnn())}, dana, false)
	coretest.WantText(t, fmt.Sprint(err), "revoked: userpass/"+dana, "an administrator", "remove roles/shop/viewer from", "delete the account", "denied")
	g.wantUser(dana, dana+" [] [roles/shop/viewer] none suspended")
	g.must(offboard(g.root, dana, false))
}

func TestJoinedUserAfterOffboardingAndResuming(t *testing.T) {
	g, _ := withProvider(t)
	g.signIn("mail", "u1", dana, true)
	pair, err := users.FindPair(g.root, dana, "")
	g.must(err)
	g.must(pair.Join(g.root))
	only := func() users.User {
		t.Helper()
		d, err := users.Read(g.root)
		g.must(err)
		all := slices.DeleteFunc(d.Users, func(u users.User) bool { return !strings.Contains(u.Login, dana) })
		if len(all) != 1 {
			t.Fatalf("got %+v, want one user", all)
		}
		return all[0]
	}
	before := only().LastActive
	for range 2 {
		g.must(offboard(g.root, dana, false))
		if after := only().LastActive; after.IsZero() || !after.Equal(before) {
			t.Errorf("the last activity was at %v, and now is at %v", before, after)
		}
	}
	g.must(g.root.Delete("sys/identity/off/" + dana))
	only()
	g.signIn("mail", "u1", dana, true)
	if u := only(); u.Status != users.Active || u.OnlyAs() != "mail/"+dana {
		t.Errorf("got %+v, want a user who has only the provider's login", u)
	}
	coretest.WantText(t, g.holdings(dana), "Can sign in as mail/"+dana+".")
}

// The manual says how to find a sign-in whose name cannot be trusted.
func TestRefusedSignInHasTheAuthMethodAsItsTarget(t *testing.T) {
	g, _ := withProvider(t)
	g.AdminWrite("auth/mail/role/users", `{"bound_audiences": "conclave", "user_claim": "email", "bound_claims": {"email_verified": "true"}}`)
	_, err := g.trySignIn("mail", "mallory", dana, false)
	g.refused(err, "")
	if all := g.Audit.Last().Events; len(all) != 1 || !all[0].Match("login.failure", "auth/mail*") {
		t.Errorf("the events are %+v", all)
	}
}
