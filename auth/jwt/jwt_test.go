package jwt

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/engine"
)

var issuedByUs = josetest.Signer{Alg: "EdDSA", Kid: "", Key: josetest.KeyFor("EdDSA")}

func login(role, token string) authtest.Request {
	return authtest.Write("login", fmt.Sprintf(`{"role":%q,"jwt":%q}`, role, token))
}

func frozen() *Backend { return New(func() time.Time { return clockAt }) }

func configuration() string {
	return string(must(json.Marshal(map[string]any{"jwt_validation_pubkeys": []string{josetest.PEM(josetest.KeyFor("EdDSA").Public())}, "bound_issuer": "us"})))
}

// valid returns claims of a token that is valid, changed as said.
func valid(changes ...any) map[string]any {
	c := map[string]any{"iss": "us", "sub": "ann", "aud": "conclave", "exp": clockAt.Unix() + 60, "iat": clockAt.Unix()}
	for i := 0; i < len(changes); i += 2 {
		c[changes[i].(string)] = changes[i+1]
	}
	return c
}

// The method keeps the contract of an auth method.
func TestContract(t *testing.T) {
	write := authtest.Write
	p := newProvider(t)
	good, late := issuedByUs.Token(t, valid("iss", p.URL)), issuedByUs.Token(t, valid("iss", p.URL, "exp", clockAt.Unix()-100))
	forged := josetest.Signer{Alg: "ES256", Kid: "", Key: josetest.KeyFor("ES256")}.Token(t, valid())
	foreign := issuedByUs.Token(t, valid("iss", p.URL, "aud", "others"))
	keys := write("config", p.config())
	begun := authtest.NewMount(t, frozen(), nil) // the same dice give the same states in the mount of the suite
	people := authtest.WriteFields("role/people", peopleRole)
	begun.Must(t, authtest.Dice(1), keys, people)
	back, polling := p.signIn(t, begun, nil), p.confirm(t, begun)
	reading := back
	reading.Verb = engine.VerbRead
	authtest.Test(t, authtest.Spec{
		Backend: frozen(),
		Prepare: []authtest.Request{
			keys, people,
			write("role/dev", `{"bound_audiences":"conclave","user_claim":"sub","token_policies":"dev"}`),
		},
		Good:    login("dev", good),
		Wrong:   []authtest.Request{login("dev", late), login("dev", forged), login("dev", foreign), login("dev", "x.y.z")},
		Unknown: []authtest.Request{login("ops", late), login("ops", forged), login("ops", good), login("ops", "x.y.z")},
		Secrets: []string{good, late, foreign},
		Requests: []authtest.Request{
			begin(nil), back, reading, polling, people, write("config", configuration()),
			authtest.Read("config"), write("config", `{"jwks_url":"https://issuer.test/keys","default_role":"Dev"}`), write("config", `{}`),
			authtest.List("role"), authtest.Read("role/dev"), authtest.Read("role/ops"), authtest.Delete("role/dev"), authtest.Delete("role/ops"),
			write("role/ops", `{"user_claim":"sub","bound_subject":"x","bound_claims":{"a":["b",1,true]},"bound_claims_type":"glob","claim_mappings":{"a":"b"},
				"groups_claim":"groups","group_policies":{"g":["p"]},"expiration_leeway":"1m","not_before_leeway":60,"clock_skew_leeway":-1,"role_type":"jwt",
				"user_claim_json_pointer":false,"bound_audiences":["a"]}`),
			write("config/test", `{}`), login("", good), login("dev", ""), write("explain", fmt.Sprintf(`{"role":"dev","jwt":%q}`, good)),
		},
	})
}

// Transcripts of what clients see.
func TestStories(t *testing.T) {
	authtest.Stories(t, "testdata", func() engine.Backend { return frozen() })
}

// The identity that a login returns, and the tokens that it rejects.
func TestLogin(t *testing.T) {
	m := authtest.NewMount(t, frozen(), nil)
	dice := authtest.Dice(1)
	m.Must(t, dice, authtest.Write("config", configuration()), authtest.Write("role/dev", `{
		"bound_audiences":["conclave"],"user_claim":"/who/mail","user_claim_json_pointer":true,"token_policies":["base"],
		"claim_mappings":{"/who/team":"team","level":"level","missing":"missing"},
		"groups_claim":"groups","groups_claim_required":false,"group_policies":{"admins":"ops","readers":["read","base"]}}`))
	who := map[string]any{"mail": "ann@x.test", "team": "red"}
	answer := m.Must(t, dice, login("DEV", issuedByUs.Token(t, valid("who", who, "level", 3, "groups", []string{"readers", "admins", "others", "admins"}))))
	got := fmt.Sprintf("%v %v %v %v", answer.Login.Alias, answer.Login.DisplayName, answer.Login.Metadata, answer.Login.Token.Policies)
	if want := "ann@x.test jwt-ann@x.test map[groups:admins,readers level:3 role:dev team:red] [base ops read]"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	answer = m.Must(t, dice, login("dev", issuedByUs.Token(t, valid("who", who, "groups", []string{}))))
	if p := answer.Login.Token.Policies; len(p) != 1 {
		t.Errorf("without groups: %v", p)
	}
	for name, token := range map[string]string{
		"no user":           issuedByUs.Token(t, valid()),
		"a number for user": issuedByUs.Token(t, valid("who", map[string]any{"mail": 7})),
		"a long user":       issuedByUs.Token(t, valid("who", map[string]any{"mail": strings.Repeat("x", 513)})),
		"a long claim":      issuedByUs.Token(t, valid("who", map[string]any{"mail": "a", "team": strings.Repeat("x", 513)})),
		"another issuer":    issuedByUs.Token(t, valid("who", who, "iss", "them")),
		"no issuer":         issuedByUs.Token(t, valid("who", who, "iss", nil)),
		"no object":         issuedByUs.Token(t, []string{"x"}),
		"a tail":            issuedByUs.Sign(t, map[string]any{"alg": "EdDSA"}, append(must(json.Marshal(valid("who", who))), " {}"...)),
	} {
		if _, err := m.Do(login("dev", token), dice); !isDenied(err) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Only the algorithms that are configured are accepted, whether that is one or several.
func TestConfiguredAlgorithms(t *testing.T) {
	for _, algorithms := range []string{"PS256", "PS256,ES256"} {
		m := authtest.NewMount(t, frozen(), nil)
		dice := authtest.Dice(1)
		body := must(
			json.Marshal(map[string]any{"jwt_validation_pubkeys": []string{josetest.PEM(josetest.KeyFor("RS256").Public())}, "jwt_supported_algs": algorithms}))
		m.Must(t, dice, authtest.Write("config", string(body)), authtest.Write("role/dev", `{"bound_audiences":"conclave","user_claim":"sub"}`))
		m.Must(t, dice, login("dev", josetest.Signer{Alg: "PS256", Kid: "", Key: josetest.KeyFor("RS256")}.Token(t, valid())))
		if _, err := m.Do(login("dev", josetest.Signer{Alg: "RS256", Kid: "", Key: josetest.KeyFor("RS256")}.Token(t, valid())), dice); !isDenied(err) {
			t.Errorf("an algorithm that is not configured beside %s: %v", algorithms, err)
		}
	}
}

// A role that is bound to addresses admits none but them.
func TestAddresses(t *testing.T) {
	m := authtest.NewMount(t, frozen(), nil)
	dice := authtest.Dice(1)
	m.Must(t, dice, authtest.Write("config", configuration()),
		authtest.Write("role/dev", `{"bound_audiences":"conclave","user_claim":"sub","token_bound_cidrs":"198.51.100.0/24"}`))
	if _, err := m.Do(login("dev", issuedByUs.Token(t, valid())), dice); !isDenied(err) {
		t.Errorf("from elsewhere: %v", err)
	}
}

// An administrator can see why a token is rejected; the client cannot.
func TestExplain(t *testing.T) {
	m := authtest.NewMount(t, frozen(), nil)
	dice := authtest.Dice(1)
	m.Must(t, dice, authtest.Write("config", configuration()),
		authtest.Write("role/dev", `{"bound_audiences":"conclave","user_claim":"sub","token_policies":"dev","token_bound_cidrs":"10.0.0.0/8"}`))
	good := issuedByUs.Token(t, valid())
	for name, c := range map[string]struct{ role, token, address, want string }{
		"good":      {"dev", good, "", `{"accepted":true,"display_name":"jwt-ann","metadata":{"role":"dev"},"token_policies":["dev"]}`},
		"near":      {"dev", good, "10.1.2.3", `{"accepted":true,"display_name":"jwt-ann","metadata":{"role":"dev"},"token_policies":["dev"]}`},
		"far":       {"dev", good, "192.0.2.1", `{"accepted":false,"reason":"the address is outside the role's bound CIDRs"}`},
		"late":      {"dev", issuedByUs.Token(t, valid("exp", clockAt.Unix()-1000)), "", `{"accepted":false,"reason":"the token has expired"}`},
		"no role":   {"ops", good, "", `{"accepted":false,"reason":"no such role"}`},
		"malformed": {"dev", "x.y.z", "", `{"accepted":false,"reason":"the token is malformed"}`},
	} {
		answer := m.Must(t, dice, authtest.Write("explain", fmt.Sprintf(`{"role":%q,"jwt":%q,"address":%q}`, c.role, c.token, c.address)))
		if got := string(must(json.Marshal(answer.Data))); got != c.want || answer.Login != nil {
			t.Errorf("%s: %s\nwant %s, and no login", name, got, c.want)
		}
	}
}

// The client learns what is wrong with the token itself, but not what the role requires or whether it exists.
func TestRefusalsTell(t *testing.T) {
	m := authtest.NewMount(t, frozen(), nil)
	dice := authtest.Dice(1)
	m.Must(t, dice, authtest.Write("config", configuration()),
		authtest.Write("role/dev", `{"bound_audiences":"conclave","bound_claims":{"project":"shop"},"user_claim":"sub"}`))
	refusal := func(role string, claims map[string]any) string {
		_, err := m.Do(login(role, issuedByUs.Token(t, claims)), dice)
		var refused *auth.CredentialError
		if !errors.As(err, &refused) || !strings.HasPrefix(refused.Text, "permission denied") {
			t.Fatalf("%s: %v", role, err)
		}
		return refused.Text
	}
	late := valid("exp", clockAt.Unix()-1000)
	if got := refusal("dev", late); !strings.Contains(got, "has expired") || got != refusal("ops", late) {
		t.Errorf("late: %s", got)
	}
	other := valid("project", "other")
	if got := refusal("dev", other); strings.Contains(got, "project") || !strings.Contains(got, "/explain") || got != refusal("ops", other) {
		t.Errorf("another project: %s", got)
	}
}

// A role that binds only an audience accepts every GitLab project. Writing or reading such a role gives a warning.
func TestRolesForEverybody(t *testing.T) {
	m := authtest.NewMount(t, frozen(), nil)
	dice := authtest.Dice(1)
	for body, warns := range map[string]bool{
		`{"bound_audiences":"conclave","user_claim":"sub"}`:                                    true,
		`{"bound_audiences":"conclave","user_claim":"sub","bound_subject":"a"}`:                false,
		`{"bound_audiences":"conclave","user_claim":"sub","bound_claims":{"project_id":"42"}}`: false,
	} {
		m.Must(t, dice, authtest.Delete("role/dev"))
		for _, r := range []authtest.Request{authtest.Write("role/dev", body), authtest.Read("role/dev")} {
			if got := m.Must(t, dice, r).Warnings; (len(got) == 1 && strings.Contains(got[0], "every GitLab project")) != warns {
				t.Errorf("%s: %v", body, got)
			}
		}
	}
}

func TestRoleThatTrustsUnverifiedAddresses(t *testing.T) {
	m := authtest.NewMount(t, frozen(), nil)
	for claims, warns := range map[string]bool{`{"groups":"staff"}`: true, `{"groups":"staff","email_verified":true}`: false} {
		got := m.Must(t, authtest.Dice(1), authtest.Write("role/people",
			`{"role_type":"oidc","user_claim":"email","allowed_redirect_uris":"https://x.test/back","bound_claims":`+claims+`}`)).Warnings
		if (len(got) == 1 && strings.Contains(got[0], "may be unverified")) != warns {
			t.Errorf("%s: %v", claims, got)
		}
	}
}
