package staticrole

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

func TestARoleRemembersItsFirstAndItsLatestRevokedSecrets(t *testing.T) {
	m, v := newVendor(t)
	revoked := func() string {
		return testmount.JSON(get(m, func(c *engine.Call) (*State[password], error) { return v.State(c, "app") }).RevokedSecrets)
	}
	m.Write("roles/app", daily).OK()
	m.Write("rotate-role/app", nil).OK()
	v.outage = errDown
	m.Write("rotate-role/app", `{"end_grace": true}`)
	v.wantValid(t, "p1", "p2")
	if got := revoked(); got != "null" {
		t.Errorf("after a failed revocation, the role has %s as revoked", got)
	}

	v.outage = nil
	for range 12 {
		m.Write("rotate-role/app", `{"now": true}`).OK()
	}
	v.wantValid(t, "p14")
	if got, want := revoked(), `["p1","p5","p6","p7","p8","p9","p10","p11","p12","p13"]`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
