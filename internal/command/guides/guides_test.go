package guides

import (
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/auth/jwt"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/addresses"
)

// The UI's script and the CLI decide in one pass which fields apply, so a condition must name a value of an earlier choice.
func TestConditionsNameEarlierChoices(t *testing.T) {
	for _, g := range All() {
		seen := map[string][]string{}
		for _, f := range g.Fields {
			for _, value := range f.When.Values {
				if !slices.Contains(seen[f.When.Field], value) {
					t.Errorf("%s: %q depends on %s=%s", g.Name, f.Label+f.Help, f.When.Field, value)
				}
			}
			if _, twice := seen[f.Name]; twice && f.Kind != Note {
				t.Errorf("%s has two fields %s", g.Name, f.Name)
			}
			seen[f.Name] = valuesOf(f.Fixed())
		}
	}
}

func TestInputIsChecked(t *testing.T) {
	const valid = "host=db&database=shop&username=u&password=+cAnArY+"
	for query, want := range map[string]string{
		"host=db/x?sslmode=disable":            "“Host” must be a host name",
		"database=a%22b":                       "“Database” must be a name",
		"schema=a%22b":                         "“Schema” must be a name",
		"username=a%0Ab":                       "“User” must be one line",
		"path=../sys":                          "“Mount path” must be",
		"type=oracle":                          `“Type” has no option "oracle"; it has postgresql, mysql`,
		"roles=custom":                         "“SQL” is required",
		"ca=" + strings.Repeat("x", maxText+1): "“CA certificate” is longer",
		"type=mysql&schema=a%22b":              "", // it does not apply
	} {
		input, err := url.ParseQuery(query + "&" + valid)
		if err != nil {
			t.Fatal(err)
		}
		got, err := database.read(Cluster{}, input)
		if want == "" && (err != nil || got.Has("schema") || got.Get("password") != " cAnArY ") ||
			want != "" && (err == nil || !strings.HasPrefix(err.Error(), want)) {
			t.Errorf("%.40s: got %v, %v, want %q", query, got, err, want)
		}
	}
}

// The providers cannot be contacted, but the auth method must accept each preset. Those that anyone can register at must be bound.
func TestPresetsOfProviders(t *testing.T) {
	key, err := x509.MarshalPKCS8PrivateKey(josetest.KeyFor("RS256"))
	if err != nil {
		t.Fatal(err)
	}
	account, err := json.Marshal(object{"type": "service_account", "client_email": "a@example.com", "token_uri": "https://127.0.0.1/token",
		"private_key": string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}))})
	if err != nil {
		t.Fatal(err)
	}
	const tenant = "0a1b2c3d-0000-0000-0000-000000000000"
	for name, want := range map[string]string{
		"entra":    "https://login.microsoftonline.com/" + tenant + "/v2.0 {}",
		"okta":     "https://id.example.com {}",
		"google":   `https://accounts.google.com {"email_verified":"true","hd":"example.com"}`,
		"keycloak": "https://id.example.com/staff {}",
		"auth0":    `https://id.example.com/ {"email_verified":"true"}`,
		"gitlab":   `https://gitlab.com {"email_verified":"true","groups":"acme"}`,
		"generic":  `https://id.example.com/staff {"email_verified":"true"}`,
	} {
		in, err := sso.read(Cluster{UI: "https://secrets.example.com"}, url.Values{"provider": {name}, "tenant": {tenant}, "domain": {"id.example.com"},
			"workspace": {"example.com"}, "issuer": {"https://id.example.com/staff"}, "gitlab-group": {"acme"}, "client-id": {"id"},
			"client-secret":   {"secret"},
			"service-account": {string(account)}, "google-admin": {"admin@example.com"}})
		if err != nil {
			t.Fatal(err)
		}
		_, config, role := ssoSettings(&run{in: in})
		config["skip_jwks_validation"] = true
		authtest.NewMount(t, jwt.NewOIDC(time.Now), nil).Must(t, rand.Reader, authtest.Send(t, "config", config), authtest.Send(t, "role/users", role))
		bound, err := json.Marshal(role["bound_claims"])
		if got := config["oidc_discovery_url"].(string) + " " + string(bound); err != nil || got != want {
			t.Errorf("%s: got %s, %v, want %s", name, got, err, want)
		}
	}
}

func TestSSOWorksAtEveryNodeUnlessThereIsAPublicURL(t *testing.T) {
	status := client.NodeStatus{LeaderHTTPURL: "https://b:8200"}
	for _, host := range []string{"a", "b", "c"} {
		status.Members = append(status.Members, client.MemberAddress{ID: host, APIAddress: host + ":8210", HTTPURL: "https://" + host + ":8200"})
	}
	for publicURL, want := range map[string][]string{
		"":           {"https://b:8200" + uiCallback, cliCallback, "https://a:8200" + uiCallback, "https://c:8200" + uiCallback},
		"https://lb": {"https://lb" + uiCallback, cliCallback},
	} {
		status.PublicURL = publicURL
		cluster := Cluster{Addresses: addresses.Of(status)}
		cluster.UI = cluster.Addresses.URL("")
		in, err := sso.read(cluster, url.Values{"provider": {"okta"}, "domain": {"id.example.com"}, "client-id": {"id"}, "client-secret": {"secret"}})
		if err != nil {
			t.Fatal(err)
		}
		_, _, role := ssoSettings(&run{cluster: cluster, in: in})
		if got, _ := role["allowed_redirect_uris"].([]string); !slices.Equal(got, want) {
			t.Errorf("with the public URL %q, the role allows %q", publicURL, got)
		}
	}
}
