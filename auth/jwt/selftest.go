package jwt

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"

	"golang.org/x/oauth2"

	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
)

type testRequest struct {
	Redirect engine.Text `json:"redirect_uri" doc:"a redirect URI that is registered for the client; needed to test oidc_client_id"`
}

type testResponse struct {
	Client   bool `json:"client_verified" doc:"the provider accepts the client secret; false: only a login can show that"`
	Rejected bool `json:"redirect_rejected" doc:"the provider rejects a login that starts with redirect_uri"`
}

type configTest struct {
	config   *config
	redirect string
}

func (b *Backend) testConfig(c *engine.Call, q *testRequest) (*testResponse, error) {
	f, err := configured(c)
	if err != nil {
		return nil, err
	}
	if len(q.Redirect) > 1024 {
		return nil, engine.Invalid("redirect_uri has more than 1024 bytes")
	}
	out, err := engine.Ask(c, configTest{f, string(q.Redirect)}, func(ctx context.Context, q configTest) (testResponse, error) {
		out, err := b.try(ctx, q)
		if err != nil { // a failure is the result of the test, so clients must not retry it
			err = engine.Invalid("%s", err.Error())
		}
		return out, err
	})
	return &out, err
}

func (b *Backend) try(ctx context.Context, q configTest) (out testResponse, _ error) {
	f := q.config
	if address, _, _ := f.source(); address == "" {
		return out, nil
	}
	if err := b.verifier.Fetch(ctx, f.trust()); err != nil || f.ClientID == "" || q.redirect == "" {
		return out, err
	}
	p, err := b.discover(ctx, f.discovery())
	if err != nil {
		return out, err
	}
	if p.Token == "" || p.Authorization == "" {
		return out, errors.New("the provider has no authorization or token endpoint, so browser login is not possible")
	}
	rejection, err := f.tryClient(ctx, p, q.redirect)
	if err != nil {
		return out, err
	}
	if rejection != nil {
		return out, fmt.Errorf("the provider rejects the client ID or the client secret; it says %s",
			providerText(rejection.ErrorCode+": "+rejection.ErrorDescription, string(f.ClientSecret)))
	}
	// Some providers check the code first, and then respond the same to any secret.
	wrong := *f
	wrong.ClientSecret = engine.Secret(rand.Text())
	if rejection, err = wrong.tryClient(ctx, p, q.redirect); err != nil {
		return out, err
	}
	out.Client = rejection != nil
	out.Rejected, err = f.rejectsRedirect(ctx, p, q.redirect)
	return out, err
}

// tryClient redeems a code that does not exist, which needs no other grant type than a login. It returns the provider's error if
// that is about the client, and nil if it is about the code.
func (f *config) tryClient(ctx context.Context, p *jose.Provider, redirect string) (*oauth2.RetrieveError, error) {
	_, err := f.requestTokens(ctx, p, url.Values{"grant_type": {"authorization_code"}, "code": {rand.Text()}, "redirect_uri": {redirect},
		"code_verifier": {rand.Text() + rand.Text()}})
	e, rejected := clientRejected(err)
	switch {
	case e == nil:
		return nil, oauthError(err, string(f.ClientSecret))
	case rejected && e.ErrorCode != "invalid_request" && e.ErrorCode != "invalid_grant":
		return e, nil
	}
	return nil, nil
}

// rejectsRedirect starts a login. A provider must not redirect to an unregistered URI (RFC 6749, section 4.1.2.1), and most respond
// with status 400.
func (f *config) rejectsRedirect(ctx context.Context, p *jose.Provider, redirect string) (bool, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, p.Authorization, nil)
	if err != nil {
		return false, err
	}
	query := r.URL.Query()
	maps.Copy(query, url.Values{"client_id": {f.ClientID}, "response_type": {"code"}, "redirect_uri": {redirect}, "scope": {"openid"}, "prompt": {"none"},
		"state": {rand.Text()}, "nonce": {rand.Text()}, "code_challenge": {digest(rand.Text())}, "code_challenge_method": {"S256"}})
	r.URL.RawQuery = query.Encode()
	status, _, err := send(r, f.DiscoveryCA)
	return status == http.StatusBadRequest, err
}
