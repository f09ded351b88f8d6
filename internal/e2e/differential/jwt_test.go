package differential

import (
	"bufio"
	"maps"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testoidc"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
)

func TestJWT(t *testing.T) {
	t.Parallel()
	p, signer := sharedPair(t, "sys/auth/jwt", "identity/group/name/deployers"), josetest.NewSigner("RS256", "a")
	p.write("sys/auth/jwt", object{"type": "jwt"})
	p.write("auth/jwt/config", object{"jwt_validation_pubkeys": []string{josetest.PEM(signer.Key.Public())}, "bound_issuer": "ci", "default_role": "ci"})
	p.write("auth/jwt/role/ci", object{"role_type": "jwt", "user_claim": "repository", "bound_audiences": "secrets", "groups_claim": "groups",
		"bound_claims_type": "glob", "bound_claims": object{"ref": []string{"refs/heads/release/*"}}, "token_policies": "ci", "token_ttl": "10m"})
	p.same("GET", "auth/jwt/role/ci", nil, "role_type", "user_claim", "bound_audiences", "groups_claim", "bound_claims", "token_policies", "token_ttl")
	for _, s := range p.both() {
		group := s.write("identity/group", object{"name": "deployers", "type": "external", "policies": "deploy"})
		s.write("identity/group-alias", object{"name": "deployers", "mount_accessor": s.accessor("jwt"), "canonical_id": group.text("id")})
	}
	token := func(changes object) string {
		claims := object{"iss": "ci", "aud": "secrets", "sub": "job", "repository": "Acme/shop", "ref": "refs/heads/release/1", "groups": []string{"deployers"},
			"exp": time.Now().Add(2 * time.Minute).Unix(), "iat": time.Now().Unix()}
		maps.Copy(claims, changes)
		maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
		return signer.Token(t, claims)
	}
	for name, c := range map[string]struct {
		jwt      string
		accepted bool
	}{
		"plain":               {token(nil), true},
		"line ending":         {token(nil) + "\r\n", true},
		"spaces":              {" " + token(nil) + " \n", true},
		"no groups":           {token(object{"groups": []string{}}), true},
		"one group as text":   {token(object{"groups": "deployers"}), true},
		"two audiences":       {token(object{"aud": []string{"other", "secrets"}}), true},
		"no groups claim":     {token(object{"groups": nil}), false},
		"groups as an object": {token(object{"groups": object{"deployers": true}}), false},
		"another audience":    {token(object{"aud": "other"}), false},
		"no audience":         {token(object{"aud": nil}), false},
		"another issuer":      {token(object{"iss": "other"}), false},
		"a tag":               {token(object{"ref": "refs/tags/release/1"}), false},
		"no user":             {token(object{"repository": nil}), false},
		"expired":             {token(object{"exp": time.Now().Add(-time.Hour).Unix()}), false},
	} {
		t.Run(name, func(t *testing.T) {
			if got := p.in(t).sameLogin("auth/jwt/login", object{"jwt": c.jwt}); got.Accepted != c.accepted {
				t.Errorf("got %+v", got)
			}
		})
	}
	body := object{"jwt": token(object{"aud": "other"})}
	if vault, conclave := p.vault.try("POST", "auth/jwt/login", body), p.conclave.try("POST", "auth/jwt/login", body); vault.Status != 400 ||
		conclave.Status != 403 {
		t.Errorf("a denial has status %d at Vault and %d at Conclave; the manual says 400 and 403", vault.Status, conclave.Status)
	}
}

// Vault's CLI logs in at both servers, and ours at Conclave, through a real provider. Vault ignores form_post in the code flow.
func TestOIDCFormPost(t *testing.T) {
	t.Parallel()
	provider, p := testoidc.Start(t), sharedPair(t, "sys/auth/oidc")
	config, role := provider.Config(), testoidc.Role("client")
	config["oidc_response_mode"], config["provider_config"], role["token_policies"] = "form_post", object{"provider": "azure"}, "staff"
	p.write("sys/auth/oidc", object{"type": "oidc"})
	p.write("auth/oidc/config", config)
	p.write("auth/oidc/role/people", role)
	p.same("GET", "auth/oidc/config", nil, "oidc_response_mode", "provider_config", "oidc_client_id")
	signIn := func(s server, program string, args ...string) {
		cmd := exec.CommandContext(t.Context(), program, args...)
		cmd.Env = []string{"HOME=" + t.TempDir(), "SNOWFLAKE_DISABLE_PLATFORM_DETECTION=true", "CHECKPOINT_DISABLE=1",
			"VAULT_ADDR=" + s.address, "VAULT_CACERT=" + s.caFile, "SSL_CERT_FILE=" + s.caFile,
			"CONCLAVE_ADDR=" + p.cluster.Nodes[0].API, "CONCLAVE_CACERT=" + s.caFile}
		out, err := cmd.StdoutPipe()
		cmd.Stderr = cmd.Stdout
		if err == nil {
			err = cmd.Start()
		}
		if err != nil {
			t.Fatal(err)
		}
		printed := ""
		for lines := bufio.NewScanner(out); lines.Scan(); printed += lines.Text() + "\n" {
			if address := strings.TrimSpace(lines.Text()); strings.HasPrefix(address, provider.Issuer) {
				if strings.Contains(address, "response_mode=form_post") != (s.name == p.conclave.name) {
					t.Errorf("%s asks for an unexpected response mode: %s", s.name, address)
				}
				testoidc.SignIn(t, address, "ann")
			}
		}
		if err := cmd.Wait(); err != nil || !strings.Contains(printed, "staff") {
			t.Errorf("%s at %s: %v\n%s", program, s.name, err, printed)
		}
	}
	for _, s := range p.both() {
		signIn(s, testenv.Program(t, "vault"), "login", "-method=oidc", "skip_browser=true", "port="+strings.TrimPrefix(testport.One(t), "127.0.0.1:"))
	}
	signIn(p.conclave, binary, "login", "oidc", "callbackmode=client", "port=0")
}
