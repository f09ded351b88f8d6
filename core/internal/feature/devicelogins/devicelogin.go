package devicelogins

import (
	"bytes"
	"cmp"
	"crypto/subtle"
	"io"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A device login lets a terminal use a sign-in that happened in a browser.
//
// Invariant: it creates no token. The terminal gets the approver's own token, so policies, MFA, expiry and every kind of revocation
// apply to both alike. A second token that survived the first would let a thief escape the revocation of a stolen one.

const (
	deviceLoginDir      = "device-logins"
	deviceLoginTTL      = 10 * time.Minute
	deviceLoginInterval = 2 * time.Second
	// Anyone can start a login, so addresses are hashed into 256 buckets, each with at most this many pending logins.
	maxPendingPerBucket = 50

	userCodeLetters = "BCDFGHJKLMNPQRSTVWXZ" // RFC 8628, section 6.1
	userCodeLength  = 12                     // 51 bits
)

// A deviceLogin is the record of a login, under the keyed hash of its user code.
type deviceLogin struct {
	DeviceCode string     `json:"device_code"` // keyed hash
	Address    netip.Addr `json:"address"`
	Started    time.Time  `json:"started"`
	Token      string     `json:"token,omitempty"` // of the approver
	Denied     bool       `json:"denied,omitempty"`

	path engine.Path
}

// A deviceBucket has the start times of the pending logins from some addresses.
type deviceBucket struct {
	Started []time.Time `json:"started"`
}

type userCodeRequest struct {
	UserCode string `json:"user_code" limit:"1KiB" doc:"as the terminal shows it; case, spaces and dashes do not matter"`
}

type deviceCodeRequest struct {
	DeviceCode string `json:"device_code" secret:"true" limit:"1KiB" doc:"from the response that started the login"`
}

// Deciding needs no policy rule, because the default policy of a cluster that an earlier release initialized has none for it.
func deviceLoginRoutes() []engine.Route {
	open := func(path, summary string) engine.Route {
		return engine.Route{Verb: engine.VerbWrite, Path: strings.TrimPrefix(path, mounts.SystemPath), Writes: true, Open: true, Parallel: true, Summary: summary}
	}
	own := func(path string, writes bool, summary string) engine.Route {
		r := open(path, summary)
		r.Open, r.Filtered, r.Writes = false, true, writes
		return r
	}
	start := open(devicelogin.Start, "Start the login of a terminal, which a signed-in user must approve.")
	start.Parallel = false // logins from one address share a record
	return []engine.Route{
		core.NewRoute(start, startDeviceLogin),
		core.NewRoute(open(devicelogin.Token, "Return the token of an approved login, once."), collectDeviceLogin),
		core.NewRoute(own(devicelogin.Lookup, false, "Describe a terminal's pending login."), lookupDeviceLogin),
		core.NewRoute(own(devicelogin.Approve, true, "Approve a terminal's login: it gets the caller's own token."), approveDeviceLogin),
		core.NewRoute(own(devicelogin.Deny, true, "Deny a terminal's login."), denyDeviceLogin),
	}
}

func startDeviceLogin(c *core.Call, _ *struct{}) (*devicelogin.Started, error) {
	userCode, err := drawUserCode(c.Tokens.Rand)
	if err != nil {
		return nil, err
	}
	secret, err := tokens.RandomText(c.Tokens.Rand, tokens.Random)
	if err != nil {
		return nil, err
	}
	out := &devicelogin.Started{UserCode: userCode, DeviceCode: userCode + "." + string(secret),
		ExpiresIn: int64(deviceLoginTTL / time.Second), Interval: int64(deviceLoginInterval / time.Second)}
	l, taken, err := findDeviceLogin(c, userCode)
	if err != nil || taken {
		return nil, cmp.Or[error](err, &engine.InvalidError{Why: "the generated code is in use: try again"})
	}
	l.Address, l.Started = c.Tokens.Caller.Address.Unmap().WithZone(""), c.Now().UTC()
	if l.DeviceCode, err = c.Hash(out.DeviceCode); err != nil {
		return nil, err
	}
	err = l.changeBucket(c, func(b *deviceBucket) error {
		if len(b.Started) >= maxPendingPerBucket {
			e := fault.Refuse(conclavev1.Reason_REASON_QUOTA, "too many logins from this address are waiting for approval",
				"try again after the stated time, or use 'conclave login METHOD'")
			e.RetryAfter, e.Settled = b.Started[0].Add(deviceLoginTTL).Sub(c.Now()), true
			return e
		}
		b.Started = append(b.Started, l.Started)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return out, l.store(c)
}

// drawUserCode returns a code such as BCDF-GHJK-LMNP.
func drawUserCode(rand io.Reader) (string, error) {
	var code []byte
	for len(code) < userCodeLength {
		drawn, err := tokens.RandomText(rand, 4*userCodeLength)
		if err != nil {
			return "", err
		}
		code = append(code, slices.DeleteFunc(drawn, func(b byte) bool { return strings.IndexByte(userCodeLetters, b) < 0 })...)
	}
	return formatUserCode(string(code[:userCodeLength])), nil
}

// formatUserCode converts a typed code to the form that the terminal shows.
func formatUserCode(typed string) string {
	letters := strings.Join(strings.Fields(strings.ToUpper(strings.ReplaceAll(typed, "-", " "))), "")
	return string(bytes.Join(slices.Collect(slices.Chunk([]byte(letters), 4)), []byte("-")))
}

// findDeviceLogin returns an empty login with only its path if there is none, or if it has expired.
func findDeviceLogin(c *core.Call, userCode string) (l *deviceLogin, found bool, err error) {
	hash, err := c.Hash(formatUserCode(userCode))
	if err != nil {
		return nil, false, err
	}
	l = &deviceLogin{path: engine.Path{deviceLoginDir, "codes", hash}}
	if found, err = engine.GetJSON(c, l.path, l); err != nil || !found || deviceLoginLeft(c, l.Started) <= 0 {
		return &deviceLogin{path: l.path}, false, err
	}
	return l, true, nil
}

func deviceLoginLeft(c *core.Call, started time.Time) time.Duration {
	return started.Add(deviceLoginTTL).Sub(c.Now())
}

func (l *deviceLogin) store(c *core.Call) error {
	value, err := engine.EncodeRecord(c.Call, l)
	if err != nil {
		return err
	}
	return c.PutExpiring(l.path, value, max(deviceLoginLeft(c, l.Started), time.Second))
}

// changeBucket stages a change to the pending logins of the login's address.
func (l *deviceLogin) changeBucket(c *core.Call, change func(*deviceBucket) error) error {
	hash, err := c.Hash("address " + auth.Host(l.Address))
	if err != nil {
		return err
	}
	b, path := &deviceBucket{}, engine.Path{deviceLoginDir, "addresses", hash[:2]}
	if _, err := engine.GetJSON(c, path, b); err != nil {
		return err
	}
	b.Started = slices.DeleteFunc(b.Started, func(t time.Time) bool { return deviceLoginLeft(c, t) <= 0 })
	if err := change(b); err != nil {
		return err
	}
	value, err := engine.EncodeRecord(c.Call, b)
	if err != nil {
		return err
	}
	return c.PutExpiring(path, value, deviceLoginTTL)
}

// pending returns the login with the request's code if nobody has decided it yet.
func (r *userCodeRequest) pending(c *core.Call) (*deviceLogin, error) {
	l, found, err := findDeviceLogin(c, r.UserCode)
	if err == nil && (!found || l.Denied || l.Token != "") {
		err = &engine.InvalidError{Why: "no login is waiting with this code, which may be mistyped, used or expired: check it, or run 'conclave login' again"}
	}
	return l, err
}

func lookupDeviceLogin(c *core.Call, r *userCodeRequest) (*devicelogin.Request, error) {
	l, err := r.pending(c)
	if err != nil {
		return nil, err
	}
	out := &devicelogin.Request{UserCode: formatUserCode(r.UserCode), Address: "unknown", Started: l.Started}
	if l.Address.IsValid() {
		out.Address, out.SameAddress = l.Address.String(), auth.Host(l.Address) == auth.Host(c.Tokens.Caller.Address)
	}
	return out, nil
}

func approveDeviceLogin(c *core.Call, r *userCodeRequest) (*none, error) {
	l, err := r.pending(c)
	if err != nil {
		return nil, err
	}
	if !auth.Admits(c.Tokens.Who.Token.BoundCidrs, l.Address) {
		return nil, engine.Invalid("your token is bound to addresses that do not include the terminal's: use 'conclave login METHOD' there")
	}
	l.Token = string(c.CallerToken().Expose())
	return nil, l.store(c)
}

func denyDeviceLogin(c *core.Call, r *userCodeRequest) (*none, error) {
	l, err := r.pending(c)
	if err != nil {
		return nil, err
	}
	l.Denied = true
	return nil, l.store(c)
}

// collectDeviceLogin fails while the login is pending, so the limit on an address's failed requests also limits polling.
func collectDeviceLogin(c *core.Call, r *deviceCodeRequest) (*core.Auth, error) {
	userCode, _, _ := strings.Cut(r.DeviceCode, ".")
	l, found, err := findDeviceLogin(c, userCode)
	if err != nil {
		return nil, err
	}
	switch hash, err := c.Hash(r.DeviceCode); {
	case err != nil:
		return nil, err
	case !found || subtle.ConstantTimeCompare([]byte(hash), []byte(l.DeviceCode)) != 1:
		return nil, engine.Invalid("this login has expired, or its token was already collected: log in again")
	case l.Denied:
		return nil, fault.Denied("the login was denied in the web UI")
	case l.Token == "":
		return nil, &engine.InvalidError{Why: devicelogin.Pending}
	}
	token, err := c.Tokens.TokenByText(redact.New([]byte(l.Token)))
	if err != nil {
		return nil, err
	}
	if token == nil {
		return nil, fault.Denied("the token of the approving session has been revoked, or has expired")
	}
	out := &core.Auth{Token: token, Text: []byte(l.Token), Renewable: token.Renewable}
	if _, expires, ok := token.Times(); ok {
		out.TTL = max(expires.Sub(c.Now()).Truncate(time.Second), time.Second)
	}
	if err := c.DeleteRecord(l.path); err != nil {
		return out, err
	}
	return out, l.changeBucket(c, func(b *deviceBucket) error {
		if i := slices.IndexFunc(b.Started, l.Started.Equal); i >= 0 {
			b.Started = slices.Delete(b.Started, i, i+1)
		}
		return nil
	})
}
