package kubernetes

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/engine"
)

var (
	clockAt = time.Unix(1_800_000_000, 0)
	signer  = josetest.NewSigner("ES256", "one")
)

func frozen() time.Time { return clockAt }

type fields = authtest.Fields

var write, try, wants, renew = authtest.Send, authtest.Try, authtest.Wants, authtest.Renew

func login(role, token string) authtest.Request {
	return authtest.Write("login", fmt.Sprintf(`{"role":%q,"jwt":%q}`, role, token))
}

const webRole = `{"bound_service_account_names":"web","bound_service_account_namespaces":"shop","audience":"conclave","token_policies":"shop"}`

// claimsOf are those that Kubernetes writes for an account in a pod; "": in none.
func claimsOf(namespace, name, pod string) fields {
	bound := fields{"namespace": namespace, "serviceaccount": fields{"name": name, "uid": "uid-" + name}}
	if pod != "" {
		bound["pod"], bound["node"] = fields{"name": pod, "uid": "uid-" + pod}, fields{"name": "n1", "uid": "uid-n1"}
	}
	return fields{"iss": "cluster", "sub": "system:serviceaccount:" + namespace + ":" + name, "aud": []string{"other", "conclave"},
		"iat": clockAt.Unix(), "exp": clockAt.Unix() + 600, "kubernetes.io": bound}
}

func with(claims fields, name string, value any) fields {
	claims[name] = value
	return claims
}

// offline returns a mount that has the key of signer, and the role web.
func offline(t *testing.T, more fields) (*Backend, *authtest.Mount) {
	t.Helper()
	b := New(frozen, Pod{})
	m, f := authtest.NewMount(t, b, nil), fields{"disable_token_review": true, "pem_keys": josetest.PEM(signer.Key.Public()), "issuer": "cluster"}
	maps.Copy(f, more)
	m.Must(t, authtest.Dice(1), write(t, "config", f), authtest.Write("role/web", webRole))
	return b, m
}

func TestContract(t *testing.T) {
	good, foreign := signer.Token(t, claimsOf("shop", "web", "web-1")), signer.Token(t, claimsOf("other", "web", ""))
	forged := josetest.NewSigner("EdDSA", "one").Token(t, claimsOf("shop", "web", ""))
	authtest.Test(t, authtest.Spec{
		Backend: New(frozen, Pod{}),
		Prepare: []authtest.Request{write(t, "config",
			fields{"disable_token_review": true, "pem_keys": josetest.PEM(signer.Key.Public()), "renew_unchecked": true}),
			authtest.Write("role/web", webRole)},
		Good:    login("web", good),
		Wrong:   []authtest.Request{login("web", foreign), login("web", forged), login("web", "x.y.z")},
		Unknown: []authtest.Request{login("ops", foreign), login("ops", forged), login("ops", "x.y.z")},
		Secrets: []string{good, foreign},
		Requests: []authtest.Request{authtest.Read("config"), authtest.List("role"), authtest.Read("role/web"), authtest.Delete("role/web"),
			authtest.Write("config/test", `{}`), authtest.Write("config",
				`{"kubernetes_host":"127.0.0.1:1","kubernetes_ca_cert":"","token_reviewer_jwt":"x","issuer":"i","disable_iss_validation":false,"jwks_url":""}`),
			authtest.Write("role/ops", `{"bound_service_account_names":"*","bound_service_account_namespace_selector":"matchLabels: `+
				`{a: b}","alias_name_source":"serviceaccount_name","token_sharing":"never"}`)},
	})
}

// keepsExpiry reports whether a renewal, which must succeed, leaves the token's expiry as it is.
func keepsExpiry(t *testing.T, m *authtest.Mount, b *Backend, l *engine.Login) bool {
	t.Helper()
	now, err := m.Standing(t, b, l)
	if err != nil {
		t.Fatal(err)
	}
	return now.KeepExpiry
}

func TestAnExpiringReviewerTokenGetsAWarning(t *testing.T) {
	_, m := offline(t, nil)
	for token, want := range map[string]int{signer.Token(t, claimsOf("a", "b", "")): 1, signer.Token(t, fields{"sub": "a"}): 0, "static": 0} {
		for _, r := range []authtest.Request{write(t, "config", fields{"kubernetes_host": "127.0.0.1:1", "token_reviewer_jwt": token}), authtest.Read("config")} {
			got := m.Must(t, authtest.Dice(1), r).Warnings
			if len(got) != want || want == 1 && !strings.Contains(got[0], "valid only until 2027-01-15T08:10:00Z") {
				t.Errorf("%v: got the warnings %q, want %d", r.Verb, got, want)
			}
		}
	}
}

func TestOffline(t *testing.T) {
	b, m := offline(t, nil)
	l := m.Must(t, authtest.Dice(1), login("WEB", signer.Token(t, claimsOf("shop", "web", "web-1"))+"\n")).Login
	if got, want := fmt.Sprint(l.DisplayName, " ", l.Alias, " ", l.Metadata), "kubernetes-shop-web uid-web map[pod_name:web-1 pod_uid:uid-web-1 role:web "+
		"service_account_name:web service_account_namespace:shop service_account_secret_name: service_account_uid:uid-web]"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	web := func() fields { return claimsOf("shop", "web", "") }
	for name, claims := range map[string]fields{
		"expired": with(web(), "exp", clockAt.Unix()-61), "from the future": with(web(), "iat", clockAt.Unix()+61),
		"without an end":    {"iss": "cluster", "sub": web()["sub"], "aud": "conclave", "iat": clockAt.Unix(), "kubernetes.io": web()["kubernetes.io"]},
		"of another issuer": with(web(), "iss", "other"), "for another audience": with(web(), "aud", "api"), "for none": with(web(), "aud", nil),
		"of two accounts": with(web(), "sub", "system:serviceaccount:shop:db"), "of a person": with(web(), "kubernetes.io", nil),
		"of another name": claimsOf("shop", "web2", ""), "in capitals": claimsOf("shop", "Web", ""), "with a path": claimsOf("shop",
			"web", "x/../../secrets/y"),
	} {
		wants(t, "a token "+name, try(m, login("web", signer.Token(t, claims))), "denied", "")
	}
	if !keepsExpiry(t, m, b, l) {
		t.Error("a renewal that nobody can check extends the token")
	}
	extended := func(warnAfter int64) authtest.Request {
		claims := with(web(), "exp", clockAt.Unix()+365*24*3600)
		claims["kubernetes.io"].(fields)["warnafter"] = clockAt.Unix() + warnAfter
		return login("web", signer.Token(t, claims))
	}
	wants(t, "an extended token within its hour", try(m, extended(0)), "ok", "")
	wants(t, "an extended token after its hour", try(m, extended(-61)), "denied", "warnafter")
	wants(t, "a token from Notepad", try(m, write(t, "login", fields{"role": "web", "jwt": "\ufeff" + signer.Token(t, web()) + " \r\n\r\n"})), "ok", "")

	b, m = offline(t, fields{"renew_unchecked": true})
	if keepsExpiry(t, m, b, l) {
		t.Error("with renew_unchecked, a renewal does not extend the token")
	}
	m.Must(t, authtest.Dice(1), authtest.Write("role/web", `{"bound_service_account_names":"db"}`))
	wants(t, "a renewal after the role has changed", renew(t, m, b, l), "invalid", "bound_service_account_names")

	m.Must(t, authtest.Dice(1), authtest.Write("role/web", `{"bound_service_account_names":"web","token_bound_cidrs":"10.0.0.0/8"}`))
	wants(t, "a login from elsewhere", try(m, login("web", signer.Token(t, web()))), "denied", "")
}

// Core gives one token to logins that are equal in all fields and have Shared.
func TestSharing(t *testing.T) {
	_, m := offline(t, nil)
	same := func(first, second string, own bool) bool {
		as := func(pod string) *engine.Login {
			return m.Must(t, authtest.Dice(1),
				write(t, "login", fields{"role": "web", "jwt": signer.Token(t, claimsOf("shop", "web", pod)), "own_token": own})).Login
		}
		l := as(first)
		return l.Shared != "" && reflect.DeepEqual(l, as(second))
	}
	for sharing, want := range map[string][5]bool{"": {}, "pod": {true, true, false, false, false}, "account": {true, true, true, true, false}, "never": {}} {
		m.Must(t, authtest.Dice(1), write(t, "role/web", fields{"token_sharing": sharing}))
		if got := [5]bool{same("a", "a", false), same("", "", false), same("a", "b", false), same("a", "", false), same("a", "a", true)}; got != want {
			t.Errorf("token_sharing=%s: one pod, no pod, two pods, a pod and none, own_token: got %v, want %v", sharing, got, want)
		}
	}
}

func TestSettingsThatCannotWork(t *testing.T) {
	_, m := offline(t, nil)
	const selector = "bound_service_account_namespace_selector"
	for _, c := range []struct {
		path  string
		body  fields
		words string
	}{
		{"config", fields{}, "missing kubernetes_host"},
		{"config", fields{"pem_keys": josetest.PEM(signer.Key.Public())}, "disable_token_review"},
		{"config", fields{"kubernetes_host": "http://cluster.test"}, "https://"},
		{"config", fields{"kubernetes_host": "https://cluster.test?x"}, "query"},
		{"config", fields{"kubernetes_host": "cluster.test", "kubernetes_ca_cert": "x"}, "no certificate"},
		{"config", fields{"kubernetes_host": "cluster.test", "token_reviewer_jwt": "a\nb"}, "not a token"},
		{"config", fields{"kubernetes_host": "cluster.test", "pem_keys": "x"}, "not a supported public signing key"},
		{"config", fields{"disable_token_review": true, "jwks_url": "https://cluster.test"}, "issuer"},
		{"role/new", fields{"bound_service_account_namespaces": "*"}, "missing bound_service_account_names"},
		{"role/new", fields{"bound_service_account_names": "*"}, "missing bound_service_account_namespaces"},
		{"role/web", fields{"bound_service_account_names": "*,a"}, "lone *"},
		{"role/web", fields{"token_sharing": "node"}, "token_sharing"},
		{"role/web", fields{"alias_name_source": "pod"}, "alias_name_source"},
		{"role/web", fields{selector: "{}"}, "matchLabels"},
		{"role/web", fields{selector: "matchLabels: {a: b}\nmatchExpression: []"}, "matchLabels"},
		{"role/web", fields{selector: "matchLabels: {a: b}\n---\nmatchLabels: {c: d}"}, "matchLabels"},
		{"role/web", fields{selector: "matchExpressions: [{key: a, operator: NotIn}]"}, "wrong expression"},
	} {
		wants(t, fmt.Sprint(c.body), try(m, write(t, c.path, c.body)), "invalid", c.words)
	}
}

func TestSelectors(t *testing.T) {
	for text, want := range map[string]bool{
		`{"matchLabels":{"a":"1"}}`: true, "matchLabels: {a: 1, b: 2}": false, `matchLabels: {b: ""}`: false,
		"matchExpressions: [{key: a, operator: In, values: [1, 2]}]": true, "matchExpressions: [{key: a, operator: In, values: [2]}]": false,
		"matchExpressions: [{key: a, operator: NotIn, values: [1]}]": false, "matchExpressions: [{key: b, operator: NotIn, values: [1]}]": true,
		"matchExpressions: [{key: a, operator: Exists}]": true, "matchExpressions: [{key: b, operator: Exists}]": false,
		"matchExpressions: [{key: a, operator: DoesNotExist}]": false, "matchExpressions: [{key: b, operator: DoesNotExist}]": true,
	} {
		if s, err := parseSelector(text); err != nil || s.selects(map[string]string{"a": "1"}) != want {
			t.Errorf("%s: %v, want %v", text, err, want)
		}
	}
}

// A failing API server neither invalidates a token or account, nor lets a login through.
func TestAPIServerInTrouble(t *testing.T) {
	server := josetest.NewIssuer(t)
	b, m := offline(t, nil)
	token := signer.Token(t, claimsOf("shop", "web", ""))
	l := m.Must(t, authtest.Dice(1), login("web", token)).Login
	m.Must(t, authtest.Dice(1),
		write(t, "config", fields{"kubernetes_host": server.URL, "kubernetes_ca_cert": server.CA(), "token_reviewer_jwt": "r", "renew_unchecked": true}))
	answer := func(status int, body string) {
		server.Serve(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
			fmt.Fprint(w, body)
		})
	}
	both := func(words string) {
		t.Helper()
		wants(t, "a login", try(m, login("web", token)), "unavailable", words)
		wants(t, "a renewal", renew(t, m, b, l), "unavailable", words)
	}
	for status, words := range map[int]string{500: "status 500", 429: "status 429", 307: "status 307",
		401: "does not accept the nodes' token", 404: "did not respond like", 200: "did not respond like"} {
		answer(status, "{}")
		both(words)
	}
	answer(200, strings.Repeat(" ", 5<<20))
	both("larger than")
	for _, user := range []string{`"username":"ann","uid":"uid-web"`, `"username":"system:serviceaccount:shop:web","uid":"other"`} {
		answer(201, `{"kind":"TokenReview","status":{"authenticated":true,"audiences":["conclave"],"user":{`+user+`}}}`)
		wants(t, "a token that the API server takes for somebody else's", try(m, login("web", token)), "denied", "")
	}

	ctx, cancel := context.WithCancel(t.Context())
	server.Serve(func(http.ResponseWriter, *http.Request) { cancel(); <-t.Context().Done() })
	_, err := b.review(ctx, review{api: api{server.URL, server.CA(), "r"}})
	wants(t, "a server that hangs", err, "unavailable", "in time")
}

// The author of a config chooses the host and its CA, and must not obtain the node's token that way.
func TestOwnTokenStaysInItsCluster(t *testing.T) {
	own := Pod{API: "10.96.0.1:443", Dir: t.TempDir()}
	for name, text := range map[string]string{"token": "own-token\n", "ca.crt": "own-ca"} {
		if err := os.WriteFile(filepath.Join(own.Dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for host, gets := range map[string]bool{
		"https://10.96.0.1:443": true, "10.96.0.1": true, "https://kubernetes.default.svc/": true,
		"https://cluster.test": false, "https://10.96.0.1:8443": false, "http://10.96.0.1:443": false, "https://kubernetes.default.svc.cluster.test": false,
		"https://10.96.0.1/api/v1/namespaces/x/pods/y/proxy": false, "https://10.96.0.1@cluster.test": false,
	} {
		f := &config{Host: host, CA: "chosen-ca"}
		want := api{f.address(), "chosen-ca", ""}
		if gets {
			want = api{f.address(), "own-ca", "own-token"}
		}
		if a, err := New(frozen, own).reach(f); err != nil || a != want {
			t.Errorf("%s: got %q under %q, %v", host, string(a.Reviewer), a.CA, err)
		}
		f.NoLocal = true
		if a, err := New(frozen, own).reach(f); err != nil || a.Reviewer != "" {
			t.Errorf("%s gets the token in spite of disable_local_ca_jwt: %v", host, err)
		}
	}
}
