package jwt

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// The values of callback_mode: how the result of a sign-in gets back to the client.
const (
	byBrowser = "client"
	byDevice  = "device"
	byEither  = "any"
)

// formPost is the oidc_response_mode in which the browser posts the code, so that it appears in no URL.
const formPost = "form_post"

func (b *Backend) oidcRoutes() []engine.Route {
	open := func(verb engine.Verb, path, summary string) engine.Route {
		return engine.Route{Verb: verb, Path: "oidc/" + path, Writes: true, Open: true, Parallel: true, Summary: summary}
	}
	return []engine.Route{
		engine.NewRoute(open(engine.VerbWrite, "auth_url", "Start an OIDC login"), b.begin),
		engine.NewRoute(open(engine.VerbRead, "callback", "Complete an OIDC login with the callback's parameters"), b.callback),
		engine.NewRoute(open(engine.VerbWrite, "callback", "Complete an OIDC login with the callback's parameters in the body"), b.postCallback),
		engine.NewRoute(open(engine.VerbWrite, "poll", "Complete an OIDC login once the user has entered the device code"), b.poll),
	}
}

type beginRequest struct {
	Role        engine.Text `json:"role" doc:"name of the role; the default is default_role"`
	Redirect    engine.Text `json:"redirect_uri" doc:"where the provider sends the browser; one of the role's allowed_redirect_uris"`
	ClientNonce engine.Text `json:"client_nonce" secret:"true" doc:"a random string that the callback must send too"`
	Mode        engine.Text `json:"callback_mode" doc:"device asks for a device code, if the role allows both ways"`
}

type beginResponse struct {
	URL      string `json:"auth_url" secret:"true" doc:"the URL where the user signs in"`
	UserCode string `json:"user_code,omitempty" secret:"true" doc:"the device code that the user enters there"`
	State    string `json:"state,omitempty" secret:"true" doc:"for oidc/poll, with a device code"`
	Interval string `json:"poll_interval,omitempty" doc:"seconds between two polls"`
}

// oidcConfig returns the configuration of a mount that has a provider.
func oidcConfig(tx engine.Tx) (*config, error) {
	f, err := configured(tx)
	if err == nil && f.ClientID == "" {
		err = engine.Invalid("the auth method has no oidc_client_id, so browser login is not possible")
	}
	return f, err
}

func (b *Backend) begin(c *engine.Call, q *beginRequest) (*beginResponse, error) {
	f, err := oidcConfig(c)
	if err != nil {
		return nil, err
	}
	name, r, err := f.role(c, q.Role)
	if err != nil {
		return nil, err
	}
	if r == nil || r.Type != typeOIDC {
		return nil, errNotStarted("no such role of the type oidc")
	}
	p := &pending{Role: name, Client: f.binding(q.ClientNonce), Until: c.Wall(b.now).Add(loginTimeout).Unix()}
	scope := strings.Join(append([]string{"openid"}, sliceops.Remove(r.Scopes, "openid")...), " ")
	if r.Mode == byDevice || r.Mode == byEither && q.Mode == byDevice {
		if q.ClientNonce == "" {
			return nil, engine.Invalid("missing client_nonce")
		}
		return b.beginOnDevice(c, deviceRequest{f, scope}, p)
	}
	if p.Redirect = string(q.Redirect); !r.redirectsTo(p.Redirect) {
		return nil, errNotStarted(fmt.Sprintf("redirect_uri is not one of those that the role %s allows: %s", name, quoted(r.Redirects)))
	}
	provider, err := engine.Work(c, f.discovery(), b.discover)
	if err != nil {
		return nil, err
	}
	to, err := url.Parse(provider.Authorization)
	if err != nil || provider.Authorization == "" {
		return nil, engine.Invalid("the provider has no authorization endpoint, so browser login is not possible")
	}
	verifier, err := randomString(c.Rand, 32)
	if err != nil {
		return nil, err
	}
	p.Proof = engine.Secret(verifier)
	state, err := p.seal(c)
	if err != nil {
		return nil, err
	}
	query := to.Query()
	maps.Copy(query, url.Values{"client_id": {f.ClientID}, "response_type": {"code"}, "redirect_uri": {p.Redirect}, "scope": {scope},
		"state": {state}, "nonce": {p.nonce()}, "code_challenge": {digest(verifier)}, "code_challenge_method": {"S256"}})
	if f.ResponseMode == formPost {
		query.Set("response_mode", formPost)
	}
	if r.MaxAge > 0 {
		query.Set("max_age", strconv.Itoa(int(time.Duration(r.MaxAge).Seconds())))
	}
	to.RawQuery = query.Encode()
	return &beginResponse{URL: to.String()}, nil
}

func errNotStarted(why string) error {
	return &auth.CredentialError{Kind: auth.Invalid, Why: why,
		Text: "there is no such role for logins with a browser, or it does not allow this redirect_uri; " + explainHint}
}

// loopback matches a loopback URL up to its path.
var loopback = regexp.MustCompile(`^(http://(?:127\.0\.0\.1|\[::1\]|localhost))(?::[0-9]{1,5})?/`)

// redirectsTo compares byte for byte. Only the port of a loopback URL may differ (RFC 8252, section 7.3).
func (r *role) redirectsTo(address string) bool {
	portless := func(s string) string { return loopback.ReplaceAllString(s, "$1/") }
	return slices.ContainsFunc(r.Redirects, func(allowed string) bool { return portless(allowed) == portless(address) })
}

func (d deviceCode) address() string { return cmp.Or(d.Complete, d.URI, d.URL) }

func (b *Backend) beginOnDevice(c *engine.Call, q deviceRequest, p *pending) (*beginResponse, error) {
	code, err := engine.Work(c, q, b.requestDeviceCode)
	if err != nil {
		return nil, err
	}
	p.Proof = code.Device
	state, err := p.seal(c)
	if err != nil {
		return nil, err
	}
	interval := min(max(cmp.Or(code.Interval, 5), 1), 60)
	return &beginResponse{URL: code.address(), UserCode: code.User, State: state, Interval: fmt.Sprint(int64(interval))}, nil
}

type pollRequest struct {
	State       engine.Text `json:"state" secret:"true" doc:"the state of the login"`
	ClientNonce engine.Text `json:"client_nonce" secret:"true" doc:"as it was sent to oidc/auth_url"`
}

type callbackRequest struct {
	pollRequest
	Code        engine.Text `json:"code" secret:"true" doc:"the provider's code"`
	Issuer      engine.Text `json:"iss" doc:"the provider's name, if it has sent one"`
	Error       engine.Text `json:"error" doc:"the provider's error, instead of a code"`
	Description engine.Text `json:"error_description" doc:"the provider's text for that error; only administrators see it"`
	_           struct{}    `accept:"id_token,error_uri,scope,session_state"`
}

type postCallbackRequest struct {
	callbackRequest
	Redeem engine.Bool `json:"redeem" doc:"complete the login even if oidc_response_mode is form_post"`
}

// postCallback must not redeem the code in the mode form_post unless it is asked to: Vault's CLI then posts the parameters,
// discards the response, and sends them again with a read.
func (b *Backend) postCallback(c *engine.Call, q *postCallbackRequest) (*struct{}, error) {
	f, err := oidcConfig(c)
	if err != nil {
		return nil, err
	}
	if f.ResponseMode == formPost && !q.Redeem {
		c.Warn("oidc_response_mode is form_post: to complete the login, read this path with the same parameters, or send redeem=true")
		return nil, nil
	}
	return b.callback(c, &q.callbackRequest)
}

func (b *Backend) callback(c *engine.Call, q *callbackRequest) (*struct{}, error) {
	return nil, b.end(c, &q.pollRequest, func(f *config, p *pending) (url.Values, error) {
		switch {
		case p.Redirect == "":
			return nil, stale("the state is that of a device code")
		case q.Issuer != "" && string(q.Issuer) != f.Discovery: // RFC 9207
			return nil, stale("the browser comes back from another provider")
		case q.Error != "":
			return nil, browserRejection(string(q.Error), string(q.Description))
		case q.Code == "" || len(q.Code) > maxStateBytes:
			return nil, engine.Invalid("missing code")
		}
		return url.Values{"grant_type": {"authorization_code"}, "code": {string(q.Code)}, "redirect_uri": {p.Redirect}, "code_verifier": {string(p.Proof)}}, nil
	})
}

func (b *Backend) poll(c *engine.Call, q *pollRequest) (*struct{}, error) {
	return nil, b.end(c, q, func(_ *config, p *pending) (url.Values, error) {
		if p.Redirect != "" {
			return nil, stale("the state is that of a browser")
		}
		return url.Values{"grant_type": {"urn:ietf:params:oauth:grant-type:device_code"}, "device_code": {string(p.Proof)}}, nil
	})
}

// end redeems a grant at the provider, and logs the user in.
func (b *Backend) end(c *engine.Call, q *pollRequest, grant func(*config, *pending) (url.Values, error)) error {
	f, err := oidcConfig(c)
	if err != nil {
		return err
	}
	p, err := resume(c, f, q.State, q.ClientNonce, c.Wall(b.now))
	if err != nil {
		return err
	}
	form, err := grant(f, p)
	if err != nil {
		return err
	}
	r, err := roles.Get(c, p.Role)
	if err != nil {
		return err
	}
	if r == nil || !r.allows(p) {
		return stale("the role no longer allows the login")
	}
	a, err := engine.Work(c, redemption{f, engine.Secret(form.Encode())}, b.redeem)
	if err != nil {
		return err
	}
	if why := cmp.Or(a.token.Timely(r.leeways(), c.Wall(b.now)), a.foreign(f, p), a.old(r, c.Wall(b.now))); why != "" {
		return jose.Denied(why)
	}
	l, err := r.admit(c, f, p.Role, a, auth.Admits(r.BoundCIDRs, c.Caller.Address))
	if err != nil {
		return err
	}
	c.Login(*l)
	return p.spend(c)
}

// allows reports whether the current role would still start this login.
func (r *role) allows(p *pending) bool {
	if p.Redirect == "" {
		return r.Type == typeOIDC && (r.Mode == byDevice || r.Mode == byEither)
	}
	return r.Type == typeOIDC && r.Mode != byDevice && r.redirectsTo(p.Redirect)
}

// An assertion is a provider's claims about a user, from the ID token and the userinfo endpoint.
type assertion struct {
	token, info jose.Claims
	access      engine.Secret // the user's access token; a role of the type jwt has none
	infoURL     string
}

// foreign returns why the assertion is not for this login, or "" (OpenID Connect Core, sections 3.1.3.7 and 5.3.2).
func (a assertion) foreign(f *config, p *pending) string {
	audiences := jose.List(a.token["aud"])
	switch {
	case a.token["exp"] == nil || a.token.String("sub") == "":
		return "the ID token has no expiry or no subject"
	case !slices.Contains(audiences, f.ClientID):
		return "the ID token is for another client"
	case (len(audiences) > 1 || a.token["azp"] != nil) && a.token.String("azp") != f.ClientID:
		return "the ID token does not name this client in azp"
	case p.Redirect != "" && a.token.String("nonce") != p.nonce():
		return "the ID token belongs to another login"
	case a.info != nil && a.info.String("sub") != a.token.String("sub"):
		return "userinfo is about another user"
	}
	return ""
}

// old returns why the user's sign-in is too old for the role, or "".
func (a assertion) old(r *role, now time.Time) string {
	if r.MaxAge == 0 {
		return ""
	}
	leeways := jose.Leeways{Expiration: time.Duration(r.MaxAge), Skew: r.leeways().Skew}
	if (jose.Claims{"iat": a.token["auth_time"]}).Timely(leeways, now) != "" {
		return "the user has not signed in at the provider within max_age"
	}
	return ""
}

// claims merges both sets of claims. The signed ID token takes precedence.
func (a assertion) claims() jose.Claims {
	all := jose.Claims{}
	maps.Copy(all, a.info)
	maps.Copy(all, a.token)
	return all
}

// browserSettings are the fields of a role for logins at the provider. writeRoleRequest says what each means.
type browserSettings struct {
	Redirects engine.Strings  `json:"allowed_redirect_uris,omitempty"`
	Scopes    engine.Strings  `json:"oidc_scopes,omitempty"`
	Mode      string          `json:"callback_mode,omitempty"`
	MaxAge    engine.Duration `json:"max_age,omitempty"`
}

func (t *browserSettings) check() error {
	switch t.Mode = cmp.Or(t.Mode, byBrowser); {
	case !slices.Contains([]string{byBrowser, byDevice, byEither}, t.Mode):
		return engine.Invalid("callback_mode must be client, device or any")
	case len(t.Redirects) == 0 && t.Mode != byDevice:
		return engine.Invalid("a role of the type oidc needs allowed_redirect_uris, such as http://localhost:8250/oidc/callback; " +
			"for signed tokens write role_type=jwt")
	case len(t.Redirects) > maxBound || slices.ContainsFunc(t.Redirects, func(s string) bool {
		u, err := url.Parse(s)
		return err != nil || !u.IsAbs() || strings.Contains(s, "#") || len(s) > 1024
	}):
		return engine.Invalid("allowed_redirect_uris must be at most 256 whole addresses of 1024 bytes, without #")
	case len(strings.Join(t.Scopes, " ")) > 2048:
		return engine.Invalid("oidc_scopes has more than 2048 bytes")
	}
	return nil
}
