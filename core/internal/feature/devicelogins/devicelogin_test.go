package devicelogins_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/devicelogin"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A terminal has started a device login.
type terminal struct {
	coretest.Org
	from                 core.Caller
	userCode, deviceCode string
}

func startTerminal(f coretest.Org, address string) terminal {
	f.T.Helper()
	from := coretest.CallerAt(address)
	data := coretest.Data(f.T, f.Must(from, engine.VerbWrite, devicelogin.Start, ""))
	return terminal{f, from, data["user_code"].(string), data["device_code"].(string)}
}

func (d terminal) decide(c core.Caller, route string) (*core.Reply, error) {
	return d.Send(c, engine.VerbWrite, route, fmt.Sprintf(`{"user_code": %q}`, d.userCode))
}

func (d terminal) mustDecide(c core.Caller, route string) *core.Reply {
	d.T.Helper()
	reply, err := d.decide(c, route)
	if err != nil {
		d.T.Fatal(err)
	}
	return reply
}

func (d terminal) wantUndecidable(c core.Caller, words string) {
	d.T.Helper()
	for _, route := range []string{devicelogin.Lookup, devicelogin.Approve, devicelogin.Deny} {
		if _, err := d.decide(c, route); err == nil || !strings.Contains(err.Error(), words) {
			d.T.Fatalf("%s: got %v, want %q", route, err, words)
		}
	}
}

func (d terminal) collect() *core.Auth {
	d.T.Helper()
	return d.Must(d.from, engine.VerbWrite, devicelogin.Token, fmt.Sprintf(`{"device_code": %q}`, d.deviceCode)).Auth
}

func (d terminal) wantNoToken(words string) {
	d.T.Helper()
	_, err := d.Send(d.from, engine.VerbWrite, devicelogin.Token, fmt.Sprintf(`{"device_code": %q}`, d.deviceCode))
	if err == nil || !strings.Contains(err.Error(), words) {
		d.T.Fatalf("got %v, want %q", err, words)
	}
}

func browserAt(a *core.Auth, address string) core.Caller {
	c := coretest.CallerOf(a)
	c.Address = coretest.CallerAt(address).Address
	return c
}

// Each step goes to another node.
func TestDeviceLoginHandsOverTheApproversToken(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "a", "token_ttl": "1h"}`)
	session := f.LoginAnn()
	f.Advance(20 * time.Minute)
	d := startTerminal(f, "192.0.2.9")
	d.wantNoToken(devicelogin.Pending)

	f.Pipeline = f.NewNode()
	typed := d
	typed.userCode = " " + strings.ToLower(strings.ReplaceAll(d.userCode, "-", ""))
	for address, same := range map[string]bool{"192.0.2.9": true, "192.0.2.7": false} {
		got := coretest.Data(t, typed.mustDecide(browserAt(session, address), devicelogin.Lookup))
		if got["user_code"] != d.userCode || got["address"] != "192.0.2.9" || got["same_address"] != same {
			t.Errorf("a browser at %s sees %v", address, got)
		}
	}
	d.wantNoToken(devicelogin.Pending)
	typed.mustDecide(coretest.CallerOf(session), devicelogin.Approve)
	if e := fmt.Sprintf("%+v", f.Audit.Last()); !strings.Contains(e, devicelogin.Approve) || !strings.Contains(e, "userpass-ann") {
		t.Errorf("the approval's audit record is %s", e)
	}
	d.wantUndecidable(f.Root, "no login is waiting")

	f.Pipeline = f.NewNode()
	for _, guess := range []string{"", d.userCode, d.userCode + ".", d.deviceCode + "x"} {
		other := d
		other.deviceCode = guess
		other.wantNoToken("has expired")
	}
	got := d.collect()
	if string(got.Text) != string(session.Text) || got.TTL > 40*time.Minute || got.TTL < 39*time.Minute {
		t.Errorf("the terminal has the token %s for %v, and the session %s", got.Token.Accessor, got.TTL, session.Token.Accessor)
	}
	f.WantReadable(got, "a")
	d.wantNoToken("already collected")
	if log := f.Audit.Text(); strings.Contains(log, d.deviceCode) || strings.Contains(log, string(session.Text)) {
		t.Error("the audit log has the device code or the token")
	}
	f.AdminWrite("auth/token/revoke-accessor", `{"accessor": %q}`, session.Token.Accessor)
	if f.TokenValid(coretest.CallerOf(got)) {
		t.Error("the terminal has escaped the revocation of the session's token")
	}
}

func TestDeviceLoginsThatYieldNoToken(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	ann := coretest.CallerOf(f.LoginAnn())

	denied := startTerminal(f, "192.0.2.9")
	denied.wantUndecidable(denied.from, "no token was sent")
	denied.mustDecide(ann, devicelogin.Deny)
	denied.wantUndecidable(ann, "no login is waiting")
	denied.wantNoToken("was denied")

	late, uncollected := startTerminal(f, "192.0.2.9"), startTerminal(f, "192.0.2.9")
	f.Advance(9 * time.Minute)
	uncollected.mustDecide(ann, devicelogin.Approve)
	f.Advance(time.Minute + time.Second)
	late.wantUndecidable(ann, "no login is waiting")
	uncollected.wantNoToken("has expired")

	revoked := startTerminal(f, "192.0.2.9")
	revoked.mustDecide(ann, devicelogin.Approve)
	f.Must(ann, engine.VerbWrite, "auth/token/revoke-self", "")
	revoked.wantNoToken("has been revoked")

	f.PutPolicy("no-terminals", `path "sys/device-login/*" { capabilities = ["deny"] }`)
	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "no-terminals"}`)
	startTerminal(f, "192.0.2.9").wantUndecidable(coretest.CallerOf(f.LoginAnn()), "permission denied")

	f.AdminWrite("auth/userpass/users/ann", `{"token_policies": "a", "token_bound_cidrs": "192.0.2.0/24"}`)
	bound, outside := browserAt(f.LoginAnn(), "192.0.2.7"), startTerminal(f, "198.51.100.1")
	if _, err := outside.decide(bound, devicelogin.Approve); err == nil || !strings.Contains(err.Error(), "bound to addresses") {
		t.Errorf("a bound token is approved for another address: %v", err)
	}
	outside.wantNoToken(devicelogin.Pending)
	startTerminal(f, "192.0.2.9").mustDecide(bound, devicelogin.Approve)
}

func TestPendingDeviceLoginsAreLimited(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	const limit = 50
	wantFull := func() {
		t.Helper()
		_, err := f.Send(coretest.CallerAt("2001:db8::ffff"), engine.VerbWrite, devicelogin.Start, "")
		coretest.WantReason(t, err, conclavev1.Reason_REASON_QUOTA)
	}
	var last terminal
	for i := range limit {
		last = startTerminal(f, fmt.Sprintf("2001:db8::%d", i+1))
	}
	wantFull()
	last.mustDecide(f.Root, devicelogin.Approve)
	last.collect()
	startTerminal(f, "2001:db8::1")
	wantFull()
	f.Advance(10*time.Minute + time.Second)
	startTerminal(f, "2001:db8::1")
}

func TestPollingCountsTowardsTheFailureLimit(t *testing.T) {
	t.Parallel()
	f := coretest.NewOrg(t)
	f.FailureLimit = 1 // with a burst of 50
	f.Pipeline = f.NewNode()
	d := startTerminal(f, "192.0.2.9")
	for range 50 {
		d.wantNoToken(devicelogin.Pending)
	}
	d.wantNoToken("too many unauthenticated requests")
}

func TestDeviceLoginWaitsForTheUpgrade(t *testing.T) {
	t.Parallel()
	_, err := coretest.NewResponderAtLevel7(t).Send(coretest.CallerAt("192.0.2.9"), engine.VerbWrite, devicelogin.Start, "")
	if err == nil || !strings.Contains(err.Error(), "upgrade") {
		t.Errorf("got %v", err)
	}
}
