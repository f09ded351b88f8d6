package roster_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/users"
)

const (
	dana      = "dana@example.com"
	stagingDB = "secret/data/shop/staging/db"
)

func offboard(as api, name string, only bool) error {
	leaver, err := users.FindLeaver(as, name, only)
	if err != nil {
		return err
	}
	return leaver.Offboard(as)
}

// withProvider invites dana as a viewer of shop, and adds two mounts that trust a provider: mail names users by address, and corp by subject.
func withProvider(t *testing.T) (g team, password api) {
	g = newTeam(t)
	key, err := json.Marshal(josetest.PEM(josetest.KeyFor("EdDSA").Public()))
	g.must(err)
	for mount, claim := range map[string]string{"mail": "email", "corp": "sub"} {
		g.AdminWrite("sys/auth/"+mount, `{"type": "jwt"}`)
		g.AdminWrite("auth/"+mount+"/config", `{"jwt_validation_pubkeys": [%s], "default_role": "users"}`, key)
		g.AdminWrite("auth/"+mount+"/role/users", `{"bound_audiences": "conclave", "user_claim": %q, "token_policies": "a"}`, claim)
	}
	_, err = users.Invite(g.root, users.Invitation{Invitees: []users.Invitee{{Login: dana, Email: dana}}, Roles: []projects.Role{role("shop/viewer")}})
	g.must(err)
	g.AdminWrite("auth/userpass/users/"+dana+"/password", `{"password": "p"}`)
	return g, api{g.Org, coretest.CallerOf(g.Login("userpass", dana, `{"password": "p"}`))}
}

// trySignIn sends no email_verified if verified is nil.
func (g team) trySignIn(mount, subject, email string, verified any) (api, error) {
	claims := map[string]any{"aud": "conclave", "sub": subject, "email": email, "iat": time.Now().Unix() - 60, "exp": time.Now().Unix() + 3600}
	if verified != nil {
		claims["email_verified"] = verified
	}
	token := josetest.NewSigner("EdDSA", "").Token(g.T, claims)
	reply, err := g.Send(coretest.CallerAt("192.0.2.7"), write, "auth/"+mount+"/login", fmt.Sprintf(`{"jwt": %q}`, token))
	if err != nil {
		return api{}, err
	}
	return api{g.Org, coretest.CallerOf(reply.Auth)}, nil
}

func (g team) signIn(mount, subject, email string, verified any) api {
	g.T.Helper()
	as, err := g.trySignIn(mount, subject, email, verified)
	g.must(err)
	return as
}

func (g team) holdings(name string) (text string) {
	g.T.Helper()
	all, err := users.Holdings(g.root, name)
	g.must(err)
	for _, h := range all {
		text += h.Login + ": " + strings.Join(h.Lines(), " ") + "\n"
	}
	return text
}

func TestUsersAreJoinedOnlyOnRequest(t *testing.T) {
	g, password := withProvider(t)
	sso := g.signIn("mail", "u1", dana, true)
	g.refused(sso.Read(stagingDB, nil), "denied")
	pair, err := users.FindPair(g.root, dana, "")
	g.must(err)
	g.must(pair.Join(g.root))
	g.must(sso.Read(stagingDB, nil))
	g.must(password.Read(stagingDB, nil))
	if u, _, err := users.Find(g.root, dana); err != nil || len(u.Logins) != 2 || u.Namesakes != nil {
		t.Errorf("got %+v, %v, want one user with two logins", u, err)
	}
	_, err = g.trySignIn("mail", "mallory", dana, false)
	g.refused(err, "has not verified")
}

func TestOnePersonHasOneName(t *testing.T) {
	g, password := withProvider(t)
	sso := g.signIn("mail", "u1", dana, true)
	pair, err := users.FindPair(g.root, "mail/"+dana, "")
	g.must(err)
	g.must(pair.Join(g.root))
	g.must(projects.Assign(g.root, role("admin"), user(dana)))
	for _, as := range []api{password, sso} {
		var token struct{ Identity string }
		g.must(as.Read("auth/token/lookup-self", &token))
		if token.Identity != "" {
			t.Error("a plain lookup has a field that Vault's lacks")
		}
		g.must(as.do(read, "auth/token/lookup-self", map[string]any{"with_identity": true}, &token))
		if u, _, err := users.Find(as, "mail/"+dana); err != nil || token.Identity != "userpass/"+dana || u.Login != token.Identity {
			t.Errorf("the token says %q, and the directory %q, %v", token.Identity, u.Login, err)
		}
	}
}

func TestUnverifiedAddressJoinsNobody(t *testing.T) {
	g, _ := withProvider(t)
	g.AdminWrite("auth/userpass/users/kim@example.com", `{"password": "p"}`)
	g.signIn("corp", "denied", dana, false)
	g.signIn("corp", "silent", dana, nil)
	g.signIn("corp", "kelvin", "\u212aim@example.com", true)
	g.signIn("mail", "u1", dana, true)
	g.signIn("mail", "u2", dana, false) // one of the login's tokens is a stranger's
	for other, name := range map[string]string{"corp/denied": dana, "corp/silent": dana, "corp/kelvin": "kim@example.com", "mail/" + dana: dana} {
		_, err := users.FindPair(g.root, "userpass/"+name, other)
		g.refused(err, other+" is not known to be verified")
	}

	g.signIn("corp", "mallory", "newcomer@example.com", false)
	g.refused(projects.Assign(g.root, role("admin"), user("newcomer@example.com")), "has not verified")
	g.must(projects.Assign(g.root, role("shop/viewer"), user("corp/mallory")))
}

// A user who has signed out has no token that says whether the address was verified.
func TestRolesThatRequireVerificationVouchForNames(t *testing.T) {
	g, _ := withProvider(t)
	sso := g.signIn("mail", "u1", dana, true)
	g.must(projects.Assign(g.root, role("bank/viewer"), user("mail/"+dana)))
	g.must(sso.Write("auth/token/revoke-self", nil, nil))
	g.AdminWrite("identity/entity/name/mail/"+dana, `{"resolve": true, "metadata": {"email": "other@example.com"}}`)
	_, err := users.FindPair(g.root, "userpass/"+dana, "")
	g.refused(err, "not known to be verified")
	g.AdminWrite("auth/mail/role/users", `{"bound_claims": {"email_verified": "true"}}`)
	_, err = users.FindPair(g.root, "userpass/"+dana, "")
	g.must(err)
}

func TestOffboardingCoversEveryLoginWithTheAddress(t *testing.T) {
	for _, name := range []string{dana, "userpass/" + dana, "mail/" + dana} {
		t.Run(name, func(t *testing.T) {
			g, password := withProvider(t)
			all := []api{password, g.signIn("mail", "u1", dana, true), g.signIn("corp", "unsure", dana, false)}
			g.must(projects.Assign(g.root, role("bank/viewer"), user("mail/"+dana), user("corp/unsure")))
			g.must(projects.Assign(g.root, role("admin"), user("userpass/"+dana)))
			g.must(password.Write("auth/token/create-orphan", map[string]any{"policies": []string{"roles/admin"}}, nil))
			g.must(offboard(g.root, name, false))
			for _, as := range all {
				g.refused(as.Read("auth/token/lookup-self", nil), "not valid")
			}
			for mount, subject := range map[string]string{"mail": "u1", "corp": "never seen"} {
				_, err := g.trySignIn(mount, subject, dana, true)
				g.refused(err, "suspended")
			}
			coretest.WantText(t, g.holdings("userpass/"+dana), "Not revoked: orphan token", "roles/admin",
				"mail/"+dana+": Cannot sign in as mail/"+dana+". Not", "corp/unsure: Cannot sign in as corp/unsure. Roles: bank/viewer.")
			g.must(offboard(g.root, "userpass/"+dana, false))
		})
	}
}

func TestOffboardingNamesWhatItLeaves(t *testing.T) {
	g, password := withProvider(t)
	sso := g.signIn("mail", "u1", dana, true)
	g.signIn("corp", "mallory", dana, false)
	g.must(offboard(g.root, "corp/mallory", false)) // she has only claimed the address
	g.must(password.Read(stagingDB, nil))
	coretest.WantText(t, g.holdings("corp/mallory"), "Can sign in as userpass/"+dana)

	g.must(offboard(g.root, "userpass/"+dana, true))
	g.must(sso.Read("secret/data/a", nil))
	coretest.WantText(t, g.holdings("userpass/"+dana), "Can sign in as mail/"+dana+". Has 1 valid token.")
}

func TestSuspendingAnAddressNeedsPermissionForIt(t *testing.T) {
	g, _ := withProvider(t)
	g.PutPolicy("one", `path "sys/identity/off/ann" { capabilities = ["update", "sudo"] }`)
	officer := api{g.Org, coretest.CallerOf(g.Login("sso", "officer", `{"token_policies": "one"}`))}
	g.refused(officer.Write("sys/identity/off/ann", map[string]any{"emails": dana}, nil), "denied")
	g.refused(g.root.Write("sys/identity/off/ann", map[string]any{"emails": "bob"}, nil), "not an e-mail address")
	g.must(officer.Write("sys/identity/off/ann", nil, nil))
}

func TestSSORoleIsNoMachine(t *testing.T) {
	g, _ := withProvider(t)
	const path = "auth/mail/role/people"
	g.AdminWrite(path, `{"role_type": "oidc", "user_claim": "sub", "allowed_redirect_uris": "http://localhost:8250/oidc/callback"}`)
	_, err := users.MachinePath(g.root, "mail/people")
	g.refused(err, "there is no machine")
	member := projects.Member{Kind: projects.Machine, Name: path}
	g.refused(projects.Assign(g.root, role("shop/viewer"), member), "every SSO user")

	// An assignment of an earlier release stays visible, and can be removed.
	g.AdminWrite(path, `{"token_policies": "roles/bank/viewer"}`)
	bank, err := projects.Read(g.root, "bank")
	g.must(err)
	coretest.WantText(t, fmt.Sprint(bank.Members), "all SSO users of mail/people")
	g.must(projects.Remove(g.root, role("bank/viewer"), member))
}

func TestTemplateDoesNotMatchASimilarName(t *testing.T) {
	g, _ := withProvider(t)
	g.PutPolicy("a", `path "secret/data/{{identity.entity.aliases.`+g.Field("sys/auth/corp", "accessor")+`.name}}" { capabilities = ["read"] }`)
	g.AdminWrite("secret/data/Kim", `{"data": {"k": "v"}}`)
	g.must(g.signIn("corp", "Kim", "", nil).Read("secret/data/Kim", nil))
	for _, name := range []string{"\u212aim", "\uff2bim"} {
		g.refused(g.signIn("corp", name, "", nil).Read("secret/data/Kim", nil), "denied")
	}
}
