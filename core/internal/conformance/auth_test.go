package conformance_test

import (
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"time"

	"github.com/conclave-secrets/conclave/auth/aws/awstest"
	"github.com/conclave-secrets/conclave/auth/cert/certtest"
	"github.com/conclave-secrets/conclave/auth/github/githubtest"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/testkit/testdirectory"
)

type fields = map[string]any

// authFixtures has the fixtures of the auth methods, by their path in the catalogue.
func authFixtures() map[string]map[string]fixture {
	return map[string]map[string]fixture{
		"auth/token/":      {"child": childToken},
		"auth/approle/":    {"login": appRoleLogin},
		"auth/jwt/":        {"login": jwtLogin},
		"auth/oidc/":       {"login": jwtLogin},
		"auth/userpass/":   {"login": passwordLogin},
		"auth/kubernetes/": {"login": podLogin},
		"auth/aws/":        {"login": iamLogin},
		"auth/gcp/":        {"login": gcpLogin},
		"auth/azure/":      {"login": azureLogin},
		"auth/cert/":       {"login": certificateLogin},
		"auth/ldap/":       {"login": directoryLogin},
		"auth/github/":     {"login": gitHubLogin},
	}
}

// logIn is the subject of an auth method: name logs in at a path, and needs a record for that.
func (w *world) logIn(name, path string, body fields, access ...string) subject {
	return subject{get: request{write, path, w.json(body)}, login: name, access: access,
		works:  func(c credential) bool { return w.TokenValid(coretest.CallerOf(c.Auth)) },
		retire: func(c credential) error { return w.do(write, "/auth/token/revoke", `{"token": %q}`, c.Auth.Text) }}
}

func childToken(w *world) subject {
	w.set("roles/ci", `{"allowed_policies": "default"}`)
	s := w.logIn("ann", "create/ci", nil, "roles/ci")
	s.caller = w.ann
	return s
}

func appRoleLogin(w *world) subject {
	w.set("role/web", `{"role_id": "id-of-web"}`)
	return w.logIn("web", "login", fields{"role_id": "id-of-web", "secret_id": w.set("role/web/secret-id", "").text("secret_id")}, "role/web")
}

func passwordLogin(w *world) subject {
	w.set("users/bob", `{"password": "cAnArY password"}`)
	return w.logIn("bob", "login/bob", fields{"password": "cAnArY password"}, "users/bob")
}

// issuer publishes a key, and returns its URL and a token with these claims.
func (w *world) issuer(claims fields) (keys, token string) {
	signer := josetest.NewSigner("RS256", "one")
	claims["iat"], claims["exp"] = time.Now().Unix(), time.Now().Add(14*time.Minute).Unix()
	return w.serve(func(out http.ResponseWriter, _ *http.Request) { fmt.Fprintf(out, "%s", josetest.Set(signer.JWK())) }), signer.Token(w.T, claims)
}

func jwtLogin(w *world) subject {
	keys, token := w.issuer(fields{"sub": "pipeline"})
	w.set("config", `{"jwks_url": %q}`, keys)
	w.set("role/ci", `{"role_type": "jwt", "user_claim": "sub", "bound_subject": "pipeline"}`)
	return w.logIn("pipeline", "login", fields{"role": "ci", "jwt": token}, "role/ci")
}

func podLogin(w *world) subject {
	const account = "system:serviceaccount:shop:web"
	_, token := w.issuer(fields{"sub": account, "aud": "conclave", "kubernetes.io": fields{"namespace": "shop", "serviceaccount": fields{"name": "web", "uid": "u1"}}})
	api := w.serve(func(out http.ResponseWriter, _ *http.Request) {
		out.WriteHeader(http.StatusCreated)
		fmt.Fprintf(out, `{"kind": "TokenReview", "status": {"authenticated": true, "audiences": ["conclave"], "user": {"username": %q, "uid": "u1"}}}`, account)
	})
	w.set("config", `{"kubernetes_host": %q, "token_reviewer_jwt": "cAnArY"}`, api)
	w.set("role/web", `{"bound_service_account_names": "web", "bound_service_account_namespaces": "shop", "audience": "conclave", "token_sharing": "never"}`)
	return w.logIn("u1", "login", fields{"role": "web", "jwt": token}, "role/web")
}

func iamLogin(w *world) subject {
	w.set("config/client", `{"sts_endpoint": %q}`, w.serve(awstest.Start(w.T).ServeHTTP))
	w.set("role/web", `{"bound_iam_principal_arn": "arn:aws:iam::123456789012:role/web"}`)
	body, pack := []byte("Action=GetCallerIdentity&Version=2011-06-15"), base64.StdEncoding.EncodeToString
	r := httptest.NewRequest(http.MethodPost, "https://sts.amazonaws.com/", nil)
	r.Header.Set("Content-Type", "application/x-www-form-urlencoded; charset=utf-8")
	awstest.Sign(r, body, "ASIAWEB", "us-east-1", time.Now())
	return w.logIn("AROAWEB", "login", fields{"role": "web", "iam_http_request_method": "POST", "iam_request_url": pack([]byte(r.URL.String())),
		"iam_request_body": pack(body), "iam_request_headers": pack([]byte(w.json(r.Header)))}, "role/web")
}

func gcpLogin(w *world) subject {
	const account = "web@shop.iam.gserviceaccount.com"
	keys, token := w.issuer(fields{"sub": account, "aud": "http://vault/web"})
	w.set("config", `{"custom_endpoint": {"api": %q}}`, keys)
	w.set("role/web", `{"type": "iam", "bound_service_accounts": %q}`, account)
	return w.logIn(account, "login", fields{"role": "web", "jwt": token}, "role/web")
}

func azureLogin(w *world) subject {
	const tenant = "aaaaaaaa-0000-0000-0000-000000000000"
	keys, token := w.issuer(fields{"iss": "https://sts.windows.net/" + tenant + "/", "tid": tenant, "aud": "https://management.azure.com/", "oid": "p1"})
	w.set("config", `{"tenant_id": %q, "resource": "https://management.azure.com", "jwks_url": %q}`, tenant, keys)
	w.set("role/web", `{"bound_service_principal_ids": "p1"}`)
	return w.logIn("p1", "login", fields{"role": "web", "jwt": token}, "role/web")
}

func certificateLogin(w *world) subject {
	ca := certtest.Holder{}.Authority("CA")
	w.set("certs/web", `{"certificate": %q}`, ca.PEM())
	s := w.logIn("web-1", "login", nil, "certs/web")
	s.caller.Certificates = []*x509.Certificate{ca.Issue(certtest.Named("web-1")).Chain[0]}
	return s
}

func directoryLogin(w *world) subject {
	s := testdirectory.New(w.T, "bob")
	w.hook = &s.Hook
	w.set("config", `{"url": %q, "userdn": %q, "userattr": "cn"}`, s.URL, testdirectory.People)
	w.set("users/bob", `{"policies": "ann"}`)
	return w.logIn("bob", "login/bob", fields{"password": testdirectory.FirstPassword("bob")}, "users/bob")
}

func gitHubLogin(w *world) subject {
	s := githubtest.Start(w.T)
	s.Set("ghp_cAnArY", githubtest.User{Login: "bob", Teams: map[string][]string{"acme": {"ops"}}})
	api, err := url.Parse(s.URL)
	w.must(err)
	proxy := httputil.NewSingleHostReverseProxy(api)
	proxy.Transport = httpclient.Transport(httpclient.Options{NoProxy: true})
	w.set("config", `{"organization": "acme", "base_url": %q}`, w.serve(proxy.ServeHTTP)+"/")
	w.set("map/teams/ops", `{"value": "ann"}`)
	return w.logIn("bob", "login", fields{"token": "ghp_cAnArY"}, "map/teams/ops")
}
