package jwt

import (
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/internal/testkit/testoidc"
)

// Each kind of client logs in at oidc-provider, which requires PKCE, with a browser and with a device code.
func TestClientsOfARealProvider(t *testing.T) {
	p := testoidc.Start(t)
	callbacks := make(chan url.Values, 1)
	listener := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { callbacks <- r.URL.Query() }))
	defer listener.Close()
	redirect := strings.Replace(listener.URL, "127.0.0.1", "localhost", 1) + "/oidc/callback"
	mount := func(t *testing.T, changes fields) *authtest.Mount {
		m, config := authtest.NewMount(t, NewOIDC(time.Now), nil), p.Config()
		maps.Copy(config, changes)
		m.Must(t, authtest.Dice(1), authtest.WriteFields("config", config), authtest.WriteFields("role/people", testoidc.Role("any")))
		return m
	}
	signIn := func(t *testing.T, m *authtest.Mount) authtest.Request {
		testoidc.SignIn(t, begun(t, m, fields{"redirect_uri": redirect}).URL, "ann")
		if len(callbacks) == 0 {
			t.Fatal("the provider did not redirect to the callback")
		}
		q := <-callbacks
		return authtest.WriteFields("oidc/callback", fields{"state": q.Get("state"), "code": q.Get("code"), "client_nonce": "mine"})
	}
	for name, client := range map[string]fields{"basic": nil, "post": {"oidc_client_id": "post"},
		"public": {"oidc_client_id": "public", "oidc_client_secret": ""}} {
		t.Run(name, func(t *testing.T) {
			m := mount(t, client)
			device := begun(t, m, fields{"callback_mode": "device"})
			poll := authtest.WriteFields("oidc/poll", fields{"state": device.State, "client_nonce": "mine"})
			if _, err := m.Do(poll, authtest.Dice(1)); fmt.Sprint(err) != "authorization_pending" {
				t.Errorf("before the code is entered: %v", err)
			}
			testoidc.SignIn(t, device.URL, "ann")
			for _, r := range []authtest.Request{poll, signIn(t, m)} {
				if l := m.Must(t, authtest.Dice(1), r).Login; l.Alias != "ann@example.com" || len(l.Groups) != 500 {
					t.Errorf("%s: got %s with %d groups", r.Path, l.Alias, len(l.Groups))
				}
			}
		})
	}
	m := mount(t, fields{"oidc_client_secret": "wrong"})
	refusedFor(t, m, signIn(t, m), "oidc_client_secret is wrong")
}

// Only a rejected client causes a second request, and no error quotes the response.
func TestClientAuthenticationFallback(t *testing.T) {
	for _, c := range []struct {
		offered           []string
		status            int    // of the response to Basic authentication
		body              string // likewise
		requests, failure string
	}{
		{nil, 401, `{"error":"invalid_client"}`, "basic post", ""},
		{nil, 401, `canary`, "basic post", ""},
		{nil, 400, `{"error":"invalid_request"}`, "basic post", ""},
		{[]string{"client_secret_post"}, 500, "", "post", ""},
		{nil, 400, `{"error":"authorization_pending"}`, "basic", "authorization_pending"},
		{nil, 400, `{"error":"invalid_grant","error_description":"canary"}`, "basic", "expired or was used"},
		{nil, 503, `canary`, "basic", "status 503"},
		{nil, 307, `canary`, "basic", "status 307"},
		{nil, 200, `canary`, "basic", "its response"},
		{nil, 200, strings.Repeat(" ", jose.MaxDocumentBytes+1), "basic", "larger than 1 MiB"},
	} {
		var requests []string
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			switch credentials, header := r.PostFormValue("client_id")+r.PostFormValue("client_secret"), r.Header.Get("Authorization"); {
			case header != "" && credentials == "":
				requests = append(requests, "basic")
				w.Header().Set("Location", "/elsewhere")
				http.Error(w, c.body, c.status)
			case header == "" && credentials == "conclave"+clientSecret:
				requests = append(requests, "post")
				fmt.Fprint(w, `{"access_token":"a","device_code":"d"}`)
			default:
				t.Errorf("got the header %q and the form %v", header, r.PostForm)
			}
		}))
		f := &config{ClientID: "conclave", ClientSecret: clientSecret}
		p := &jose.Provider{Token: server.URL, Device: server.URL, ClientAuth: c.offered}
		_, tokenErr := f.exchange(t.Context(), p, url.Values{"grant_type": {"authorization_code"}})
		_, deviceErr := f.authorizeDevice(t.Context(), p, "openid")
		server.Close()
		if got, want := strings.Join(requests, " "), c.requests+" "+c.requests; got != want {
			t.Errorf("%d %.40s: got the requests %q, want %q", c.status, c.body, got, want)
		}
		for _, err := range []error{tokenErr, deviceErr} {
			if text := fmt.Sprint(err, errors.Unwrap(err)); (err == nil) != (c.failure == "") || !strings.Contains(text, c.failure) ||
				strings.Contains(text, "canary") {
				t.Errorf("%d %.40s: got %s, want %q", c.status, c.body, text, c.failure)
			}
		}
	}
}
