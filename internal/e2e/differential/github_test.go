package differential

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/auth/github/githubtest"
)

func TestGitHub(t *testing.T) {
	t.Parallel()
	p, api := sharedPair(t, "sys/auth/github", "identity/group/name/ops"), githubtest.Start(t)
	ann := githubtest.User{Login: "Ann", Teams: map[string][]string{"acme": {"a", "b", "Site Ops"}, "other": {"admins"}}}
	api.Set("ann", ann)
	api.Set("bob", githubtest.User{Login: "bob", Teams: map[string][]string{"acme": nil}})
	api.Set("eve", githubtest.User{Login: "eve", Teams: map[string][]string{"other": {"admins"}}})
	p.write("sys/auth/github", object{"type": "github"})
	p.same("GET", "auth/github/config", nil)
	p.same("POST", "auth/github/config", object{"base_url": api.URL})
	p.same("POST", "auth/github/config", object{"organization": "acme", "base_url": api.URL, "ttl": "20m"})
	p.same("GET", "auth/github/config", nil, "organization", "organization_id", "base_url", "ttl", "token_ttl", "token_policies", "token_type")
	p.same("LIST", "auth/github/map/teams", nil)
	for path, policies := range map[string]string{"teams/Site-Ops": "Ops, b", "teams/admins": "admin", "teams/default": "all", "users/ann": "own"} {
		p.same("GET", "auth/github/map/"+path, nil, "key", "value")
		p.same("POST", "auth/github/map/"+path, object{"value": policies})
		p.same("GET", "auth/github/map/"+strings.ToLower(path), nil, "key", "value")
	}
	p.same("LIST", "auth/github/map/teams", nil, "keys")
	p.same("GET", "auth/github/map/users", nil, "keys")
	for _, s := range p.both() {
		group := s.write("identity/group", object{"name": "ops", "type": "external", "policies": "by-group"})
		s.write("identity/group-alias", object{"name": "Site Ops", "mount_accessor": s.accessor("github"), "canonical_id": group.text("id")})
	}
	for token, accepted := range map[string]bool{"ann": true, "bob": true, "eve": false, "unknown": false} {
		if got := p.sameLogin("auth/github/login", object{"token": token}); got.Accepted != accepted {
			t.Errorf("%s: got %+v", token, got)
		}
	}

	// Vault compares policies with their case when it renews.
	p.write("auth/github/map/teams/site-ops", object{"value": "ops"})
	for name, user := range map[string]githubtest.User{"unchanged": ann, "revoked": {}, "left the team": {Login: "Ann", Teams: map[string][]string{"acme": nil}}} {
		for _, s := range p.both() {
			api.Set("ann", ann)
			_, token := s.login("auth/github/login", object{"token": "ann"})
			api.Set("ann", user)
			if r := s.as(token).try("POST", "auth/token/renew-self", nil); r.ok() != (name == "unchanged") {
				t.Errorf("%s: %s renews with status %d %v", name, s.name, r.Status, r.Errors)
			}
		}
	}

	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("bob\r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"github", "user", "write", "bob", "--value", "by-cli"}, {"login", "--method", "github", "token=@" + file}} {
		if r := p.run(args...); r.code != 0 || args[0] == "login" && !strings.Contains(r.stdout+r.stderr, "by-cli") {
			t.Errorf("%s: %+v", args, r)
		}
	}
	p.write("auth/github/map/users/bob", object{"value": "root"})
	if p.sameLogin("auth/github/login", object{"token": "bob"}).Accepted {
		t.Error("a mapping grants root")
	}
}
