package jwt

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
)

// This file makes the OAuth 2.0 requests that need client authentication.

// exchange redeems an authorization code or a device code. Package clientcredentials sends any grant, once.
// oauth2.Config would poll for a device code until it expires, and here the user's client does the polling.
func (f *config) exchange(ctx context.Context, p *jose.Provider, grant url.Values) (tokens *oauth2.Token, err error) {
	if p.Token == "" {
		return nil, engine.Invalid("the provider has no token endpoint, so browser login is not possible")
	}
	tokens, err = f.requestTokens(ctx, p, grant)
	return tokens, oauthError(err, string(f.ClientSecret), grant.Get("code"), grant.Get("code_verifier"), grant.Get("device_code"))
}

// requestTokens returns the errors of x/oauth2, which may quote secrets.
func (f *config) requestTokens(ctx context.Context, p *jose.Provider, grant url.Values) (tokens *oauth2.Token, err error) {
	ctx = context.WithValue(ctx, oauth2.HTTPClient, &http.Client{Transport: tokenTransport{f.DiscoveryCA}})
	err = f.authenticate(p, func(style oauth2.AuthStyle) (err error) {
		client := clientcredentials.Config{ClientID: f.ClientID, ClientSecret: string(f.ClientSecret), TokenURL: p.Token,
			EndpointParams: grant, AuthStyle: style}
		tokens, err = client.Token(ctx)
		return err
	})
	return tokens, err
}

// authorizeDevice requests a device code. oauth2.Config.DeviceAuth sends no client secret and ignores cancellation.
func (f *config) authorizeDevice(ctx context.Context, p *jose.Provider, scope string) (code deviceCode, err error) {
	err = f.authenticate(p, func(style oauth2.AuthStyle) error {
		form := url.Values{"scope": {scope}}
		if style == oauth2.AuthStyleInParams {
			form.Set("client_id", f.ClientID)
			if f.ClientSecret != "" {
				form.Set("client_secret", string(f.ClientSecret))
			}
		}
		r, err := http.NewRequestWithContext(ctx, http.MethodPost, p.Device, strings.NewReader(form.Encode()))
		if err != nil {
			return err
		}
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")
		if style == oauth2.AuthStyleInHeader {
			r.SetBasicAuth(url.QueryEscape(f.ClientID), url.QueryEscape(string(f.ClientSecret))) // RFC 6749, section 2.3.1
		}
		status, body, err := send(r, f.DiscoveryCA)
		if err != nil {
			return err
		}
		var failure struct {
			Error       string
			Description string `json:"error_description"`
		}
		if json.Unmarshal(body, &failure) != nil || failure.Error != "" || status != http.StatusOK {
			return &oauth2.RetrieveError{Response: &http.Response{StatusCode: status}, ErrorCode: failure.Error, ErrorDescription: failure.Description}
		}
		return json.Unmarshal(body, &code)
	})
	return code, oauthError(err, string(f.ClientSecret))
}

// authenticate makes a request with client_secret_basic, and again with client_secret_post if the client is rejected:
// discovery lists the provider's methods, not the one that this client is registered for. A public client sends only its ID.
func (f *config) authenticate(p *jose.Provider, request func(oauth2.AuthStyle) error) error {
	if f.ClientSecret == "" || len(p.ClientAuth) > 0 && !slices.Contains(p.ClientAuth, "client_secret_basic") {
		return request(oauth2.AuthStyleInParams)
	}
	err := request(oauth2.AuthStyleInHeader)
	first, rejected := clientRejected(err)
	if !rejected {
		return err
	}
	err = request(oauth2.AuthStyleInParams)
	second, rejected := clientRejected(err)
	if !rejected || first.ErrorCode == "" {
		return err
	}
	if second.ErrorDescription != first.ErrorDescription { // either may be about the method, and hide the real cause
		first.ErrorDescription += " (with client_secret_post: " + second.ErrorCode + ": " + second.ErrorDescription + ")"
	}
	return first
}

// clientRejected reports whether the client authentication method may have caused err.
func clientRejected(err error) (*oauth2.RetrieveError, bool) {
	e, ok := errors.AsType[*oauth2.RetrieveError](err)
	return e, ok && (e.Response.StatusCode == http.StatusUnauthorized ||
		slices.Contains([]string{"invalid_client", "unauthorized_client", "invalid_request"}, e.ErrorCode))
}

// oauthError replaces the errors of x/oauth2, which quote the response. secrets are those that the request had.
func oauthError(err error, secrets ...string) error {
	var (
		down     *auth.UnavailableError
		rejected *oauth2.RetrieveError
	)
	switch {
	case err == nil:
		return nil
	case errors.As(err, &down):
		return down
	case !errors.As(err, &rejected):
		return unavailable("its response is malformed, or lacks a required field such as access_token", nil)
	case rejected.ErrorCode == "":
		return unavailable(fmt.Sprintf("its response has status %d and cannot be read", rejected.Response.StatusCode), nil)
	}
	return providerRejection(rejected.ErrorCode, rejected.ErrorDescription, secrets...)
}

// tokenTransport passes the requests of x/oauth2 to send. It drops the response headers, so that no redirect is
// followed, and JSON that is labelled text/plain is not parsed as a form.
type tokenTransport struct{ ca string }

// RoundTrip implements http.RoundTripper.
func (t tokenTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	status, body, err := send(r.Clone(r.Context()), t.ca)
	if err != nil {
		return nil, err
	}
	return &http.Response{StatusCode: status, Body: io.NopCloser(bytes.NewReader(body))}, nil
}
