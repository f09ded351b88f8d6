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
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

// This file talks to an OpenID provider. All of it runs in engine.Work.

// providerTimeout bounds each request.
const providerTimeout = 10 * time.Second

// The external calls to a provider.
type (
	discovery struct{ issuer, ca string }
	// A deviceRequest asks for a device code (RFC 8628).
	deviceRequest struct {
		config *config
		scope  string
	}
	// A redemption exchanges a grant for the user's claims. grant is the form for the token endpoint.
	redemption struct {
		config *config
		grant  engine.Secret
	}
)

func (b *Backend) discover(ctx context.Context, q discovery) (*jose.Provider, error) {
	return b.verifier.Discover(ctx, q.issuer, q.ca)
}

type deviceCode struct {
	Device   engine.Secret `json:"device_code"`
	User     string        `json:"user_code"`
	URI      string        `json:"verification_uri"`
	URL      string        `json:"verification_url"` // Google's name for it
	Complete string        `json:"verification_uri_complete"`
	Interval engine.Int    `json:"interval"`
}

func (b *Backend) requestDeviceCode(ctx context.Context, q deviceRequest) (code deviceCode, _ error) {
	p, err := b.discover(ctx, q.config.discovery())
	if err != nil {
		return code, err
	}
	if p.Device == "" {
		return code, engine.Invalid("the provider offers no device codes: log in with a browser")
	}
	if code, err = q.config.authorizeDevice(ctx, p, q.scope); err != nil {
		return code, err
	}
	if code.Device == "" || len(code.Device) > maxStateBytes/2 || code.User == "" || len(code.User) > 64 || jose.BadURL(code.address()) != "" {
		return code, unavailable("its device code is incomplete, or too long", nil)
	}
	return code, nil
}

// redeem returns the claims of the ID token, whose signature and issuer it has checked, and those that only userinfo has.
func (b *Backend) redeem(ctx context.Context, q redemption) (said assertion, _ error) {
	p, err := b.discover(ctx, q.config.discovery())
	if err != nil {
		return said, err
	}
	form, err := url.ParseQuery(string(q.grant))
	if err != nil {
		return said, err
	}
	tokens, err := q.config.exchange(ctx, p, form)
	if err != nil {
		return said, err
	}
	idToken, ok := tokens.Extra("id_token").(string)
	if !ok || idToken == "" {
		return said, jose.Denied("the provider has sent no ID token")
	}
	said.access, said.infoURL = engine.Secret(tokens.AccessToken), p.UserInfo
	if said.token, err = b.verifier.VerifyWaiting(ctx, q.config.trust(), idToken); err != nil || p.UserInfo == "" {
		return said, err
	}
	said.info, err = b.userInfo(ctx, q.config, p, said.access)
	return said, err
}

// userInfo returns nil if the provider denies this client access to the endpoint. If it is only down, the login fails, because
// groups could be missing.
func (b *Backend) userInfo(ctx context.Context, f *config, p *jose.Provider, access engine.Secret) (info jose.Claims, _ error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, p.UserInfo, nil)
	if err != nil {
		return nil, err
	}
	r.Header.Set("Authorization", "Bearer "+string(access))
	status, body, err := send(r, f.DiscoveryCA)
	if err != nil || status != http.StatusOK {
		return nil, err
	}
	if body = bytes.TrimSpace(body); !bytes.HasPrefix(body, []byte("{")) {
		return b.verifier.VerifyWaiting(ctx, f.trust(), string(body))
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	if d.Decode(&info) != nil {
		return nil, unavailable("its userinfo response is not JSON", nil)
	}
	return info, nil
}

// send follows no redirect. It returns an error for a response that indicates a transient failure. ca is as in jose.Trust.
func send(r *http.Request, ca string) (status int, body []byte, _ error) {
	secure, err := jose.TLS(ca)
	if err != nil {
		return 0, nil, err
	}
	r.Header.Set("Accept", "application/json")
	response, err := httpclient.New(httpclient.Options{TLS: secure, Timeout: providerTimeout, MaxBody: jose.MaxDocumentBytes}).Do(r)
	if err == nil {
		defer response.Body.Close()
		body, err = io.ReadAll(response.Body)
	}
	switch {
	case errors.As(err, new(*httpclient.TooLargeError)):
		return 0, nil, unavailable("its response is larger than 1 MiB", nil)
	case err != nil:
		return 0, nil, unavailable(reach.Why(r.Context(), err), err)
	case response.StatusCode >= http.StatusInternalServerError, response.StatusCode == http.StatusTooManyRequests:
		return 0, nil, unavailable(fmt.Sprintf("its response has status %d", response.StatusCode), nil)
	}
	return response.StatusCode, body, nil
}

func unavailable(why string, cause error) error {
	return &auth.UnavailableError{What: "the provider is unavailable: " + why, Retry: time.Second, Cause: cause}
}

// providerErrors explain the error codes of RFC 6749 and 8628. Only administrators see other codes, and the provider's descriptions.
var providerErrors = map[string]string{
	"access_denied":          "the user or the provider denied it",
	"expired_token":          "the code has expired; begin again",
	"invalid_grant":          "the code has expired or was used; begin again",
	"invalid_client":         "it does not accept the client, for example because oidc_client_id or oidc_client_secret is wrong",
	"unauthorized_client":    "the client may not log in this way; allow it at the provider",
	"unsupported_grant_type": "the client may not log in this way; allow it at the provider",
	"invalid_scope":          "it does not know one of oidc_scopes",
}

// providerRejection is the error for a rejection by the provider's endpoints. secrets are those that the request had.
func providerRejection(code, description string, secrets ...string) error {
	if code == "authorization_pending" || code == "slow_down" {
		return engine.Invalid("%s", code) // clients compare the end of the text
	}
	text := "the provider rejected the login"
	if known, ok := providerErrors[code]; ok {
		text += ": " + known
	}
	return &auth.CredentialError{Kind: auth.Invalid, Text: text + "; " + explainHint,
		Why: text + "; it says " + providerText(strings.TrimSuffix(code+": "+description, ": "), secrets...)}
}

// browserRejection is the error for a rejection that the browser brings back. The provider has not seen the client secret yet, so
// the code is not explained as in providerErrors: Entra ID reports an unknown scope as invalid_client.
func browserRejection(code, description string) error {
	text := "the provider rejected the login"
	if code == "access_denied" || code == "invalid_scope" {
		text += ": " + providerErrors[code]
	}
	return &auth.CredentialError{Kind: auth.Invalid, Text: text + "; " + explainHint,
		Why: text + "; the browser reports " + providerText(strings.TrimSuffix(code+": "+description, ": "))}
}

// providerText quotes a provider's message for the audit log: shortened, and without the secrets that it may repeat.
func providerText(message string, secrets ...string) string {
	for _, secret := range secrets {
		if secret != "" {
			message = strings.NewReplacer(secret, "[redacted]", url.QueryEscape(secret), "[redacted]").Replace(message)
		}
	}
	return fmt.Sprintf("%.400q", message)
}
