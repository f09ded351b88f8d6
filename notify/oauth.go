package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/smtp"
	"net/url"
	"strings"

	sasl "github.com/wneessen/go-mail/smtp"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/clientcredentials"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

// This file logs in to a mail server with an access token from the client credentials grant (RFC 6749, section 4.4).

// microsoftScope is the default scope: the application permissions for Exchange Online.
const microsoftScope = "https://outlook.office365.com/.default"

// entraCode starts Microsoft's error descriptions. Redaction would take it for a key.
var entraCode = lazyregexp.New(`^AADSTS\d{1,9}:`)

func (t *target) usesOAuth() bool { return t.OAuth != alerts.OAuth{} }

func (t *target) checkOAuth() error {
	u, err := url.Parse(t.TokenURL)
	switch {
	case t.TokenURL == "" || t.ClientID == "" || t.ClientSecret == "":
		return engine.Invalid("oauth_token_url, oauth_client_id and oauth_client_secret must be set together")
	case t.Password != "":
		return engine.Invalid("set either password or the oauth settings, and the other to an empty value")
	case err != nil || u.Hostname() == "" || u.User != nil || u.Scheme != "https" && (u.Scheme != "http" || !reach.Loopback(u.Hostname())):
		return engine.Invalid("oauth_token_url must have the form https://host/path, such as https://login.microsoftonline.com/TENANT/oauth2/v2.0/token")
	case t.Username != "" && !isAddress(t.Username):
		return engine.Invalid("with OAuth, username must be the address of the mailbox, or empty for that of from")
	}
	return nil
}

// A grant is what an access token depends on.
type grant struct {
	alerts.OAuth
	authority string
}

func (t *target) grant() grant { return grant{t.OAuth, t.Authority} }

// accessToken returns a cached token, or requests one.
func (s *Sender) accessToken(ctx context.Context, t *target) (string, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.tokens, func(_ grant, token *oauth2.Token) bool { return !token.Valid() })
	if s.tokens[t.grant()] == nil {
		token, err := t.requestToken(ctx)
		if err != nil {
			return "", err
		}
		if s.tokens == nil {
			s.tokens = map[grant]*oauth2.Token{}
		}
		s.tokens[t.grant()] = token
	}
	return s.tokens[t.grant()].AccessToken, nil
}

// dropToken forgets a token that the mail server has rejected. A new one has the permissions that were granted in the meantime.
func (s *Sender) dropToken(t *target) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.tokens, t.grant())
}

func (t *target) requestToken(ctx context.Context) (*oauth2.Token, error) {
	// The token endpoint is often public even if the mail server has a private CA, so both kinds are trusted.
	roots, err := x509.SystemCertPool()
	if err != nil {
		return nil, err
	}
	roots.AppendCertsFromPEM(certfile.PEM([]byte(t.Authority)))
	client := httpclient.New(httpclient.Options{TLS: &tls.Config{RootCAs: roots}})
	asked := watchPauses(client)
	config := clientcredentials.Config{TokenURL: t.TokenURL, ClientID: t.ClientID, ClientSecret: string(t.ClientSecret),
		Scopes: strings.Fields(cmp.Or(t.Scope, microsoftScope)), AuthStyle: oauth2.AuthStyleInParams}
	token, err := config.Token(context.WithValue(ctx, oauth2.HTTPClient, client))
	if err == nil {
		return token, nil
	}
	failure := &engine.OutsideError{System: "the OAuth token endpoint", Why: "its response has no access token: check oauth_token_url"}
	if rejection, ok := errors.AsType[*oauth2.RetrieveError](err); ok {
		code := entraCode.FindString(rejection.ErrorDescription)
		status, advice := rejection.Response.StatusCode, "check the oauth settings, and whether the client secret has expired"
		if status == http.StatusTooManyRequests || status >= http.StatusInternalServerError {
			advice = "it is busy or down, so try again later"
		}
		failure.Why = fmt.Sprintf("it responded with status %d%s%s: %s",
			status, strings.TrimRight(" "+code, ": "), t.quote(rejection.ErrorCode+" "+rejection.ErrorDescription[len(code):]), advice)
		failure.Cause = asked()
	} else if errors.As(err, new(*url.Error)) {
		failure.Why = reach.Why(ctx, err)
	}
	return nil, failure
}

// xoauth2 adapts the library's mechanism to net/smtp.
type xoauth2 struct{ sasl.Auth }

func (x xoauth2) Start(*smtp.ServerInfo) (string, []byte, error) {
	return x.Auth.Start(&sasl.ServerInfo{})
}
