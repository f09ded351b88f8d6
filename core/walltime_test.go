package core_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
)

// leadWallTime restarts the node with a wall time that is 3 hours behind log time, and returns that wall time.
// It is far from this machine's clock too, so code that uses either of the others fails.
func (o *office) leadWallTime() time.Time {
	o.t.Helper()
	view, err := o.ledger.View()
	if err != nil {
		o.t.Fatal(err)
	}
	wall := view.Time().Time().Add(-3 * time.Hour)
	if err := view.Close(); err != nil {
		o.t.Fatal(err)
	}
	o.node()
	o.pipeline = core.NewPipeline(core.Options{Gate: o.gate, Ledger: o.ledger, Clock: o.clock, Rand: &o.dice, Writable: func() error { return nil },
		WallClock: func() time.Time { return wall }})
	return wall
}

func TestJWTFollowsWallTime(t *testing.T) {
	t.Parallel()
	w := &whole{office: newOffice(t)}
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	der, err := x509.MarshalPKIXPublicKey(public)
	if err != nil {
		t.Fatal(err)
	}
	w.issuer = private
	w.must(w.root, write, "sys/auth/jwt", `{"type": "jwt"}`)
	w.configure(string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der})))
	w.must(w.root, write, "auth/jwt/role/dev", `{"user_claim": "sub", "bound_audiences": "us"}`)
	wall := w.leadWallTime()
	for issued, valid := range map[time.Duration]bool{0: true, -2 * time.Hour: false, 3 * time.Hour: false} {
		at := wall.Add(issued)
		token := w.vouch(map[string]any{"sub": "dev-1", "aud": "us", "team": "red", "nbf": at.Unix(), "exp": at.Add(time.Hour).Unix()})
		if _, err := w.do(from("192.0.2.7"), write, "auth/jwt/login", fmt.Sprintf(`{"role": "dev", "jwt": %q}`, token)); (err == nil) != valid {
			t.Errorf("a token issued %v after wall time: %v, want it accepted: %v", issued, err, valid)
		}
	}
}

func TestTOTPFollowsWallTime(t *testing.T) {
	t.Parallel()
	f := guardedFirm(t, "")
	phone := f.enrol("userpass/ann")
	phone.began = f.leadWallTime()
	const threeHours = 18 // steps
	if _, err := f.do(from("192.0.2.7"), write, "sys/mfa/validate", validation(f.waits(), phone.code(threeHours))); err == nil {
		t.Error("a code for log time is accepted")
	}
	if f.validates(f.waits(), phone.code(0), "") == nil {
		t.Error("a code for wall time brings no token")
	}
}

func TestDatabaseExpiryFollowsWallTime(t *testing.T) {
	t.Parallel()
	o, all := newTowns(t)
	wall := o.leadWallTime()
	u := o.newUser()
	wantLife := func(want time.Duration) {
		t.Helper()
		name := all.in("a")[0]
		all.mu.Lock()
		defer all.mu.Unlock()
		if got := all.users["a"][name].Sub(wall); got < want-time.Minute || got > want+5*time.Minute {
			t.Errorf("the database keeps the user for %v, want %v", got, want)
		}
	}
	wantLife(time.Hour)
	o.must(o.root, write, "sys/leases/renew", `{"lease_id": "`+u.lease+`", "increment": "2h"}`)
	wantLife(2 * time.Hour)
}
