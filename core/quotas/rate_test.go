package quotas_test

import (
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/policy"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A request is charged once, even if it conflicts and runs again.
func TestLostRoundsAreNotCharged(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	c := o.Admin()
	o.Must(o.Root, write, "sys/quotas/rate-limit/slow", `{"path": "secret", "rate": 2, "interval": "1m", "group_by": "none"}`)
	other, lost := o.NewNode(), 0
	o.Ledger.Reject = func(b *fsm.Batch) error {
		if lost < 3 && coretest.HasKind(b, fsm.OpAppendVersion) {
			if lost++; lost%2 == 1 { // every other batch is the conflicting one
				_, err := o.SendOnceTo(other, "", 0, o.Root, write, "secret/data/x", `{"data": {}}`)
				return err
			}
		}
		return nil
	}
	put := func() error { _, err := o.Send(c, write, "secret/data/x", `{"data": {}}`); return err }
	for n := range 2 {
		if err := put(); err != nil {
			t.Errorf("request %d of two: %v", n+1, err)
		}
	}
	coretest.WantReason(t, put(), conclavev1.Reason_REASON_QUOTA)
	if lost != 3 {
		t.Errorf("others got in the way %d times", lost)
	}
}

// A node's unused portion of a rate expires after the interval, so that it never admits more than the rate.
func TestDrawnRequestsExpire(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	c := o.Admin()
	o.Must(o.Root, write, "sys/quotas/rate-limit/r", `{"rate": 100, "interval": "10s", "group_by": "none"}`)
	if got := rated(t, c, 1, o.Pipeline); got != 1 {
		t.Fatal("the first one is refused")
	}
	o.Advance(10 * time.Second)
	if got := rated(t, c, 150, o.Pipeline); got != 100 {
		t.Errorf("%d of 150 were admitted in the next interval, want 100", got)
	}
}

// While a disk is nearly full, rate limits write nothing, and admit a tenth of each rate.
func TestRatesOnAFullDisk(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	c := o.Admin()
	o.Must(o.Root, write, "sys/quotas/rate-limit/r", `{"rate": 30, "interval": 60, "group_by": "none"}`)
	o.DiskErr = &core.Error{Reason: conclavev1.Reason_REASON_DISK_FULL, Message: "full"}
	before := o.Index()
	if got := rated(t, c, 5, o.Pipeline); got != 3 || o.Index() != before {
		t.Errorf("%d of 5 were answered, want 3, and %d entries were written", got, o.Index()-before)
	}
}

// Node operations are rate limited like any request, except for those that must always be possible.
func TestActsAreMetered(t *testing.T) {
	t.Parallel()
	for _, unmetered := range []bool{false, true} {
		o := coretest.New(t)
		c := o.Admin()
		o.Must(o.Root, write, "sys/quotas/rate-limit/r", `{"path": "sys", "rate": 1, "interval": "1m", "group_by": "none"}`)
		act := core.Act{Path: "sys/seal", Capability: policy.CapabilityUpdate, Sudo: true, Unmetered: unmetered}
		for n := range 3 {
			if _, err := o.Pipeline.Permit(t.Context(), c, act); (err == nil) != (unmetered || n == 0) {
				t.Errorf("unmetered %v, act %d: %v", unmetered, n+1, err)
			}
		}
	}
}

// A caller that was just given permission to seal is not denied by a node that has not applied that yet.
func TestActsByANewRight(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	c := o.CallerWith("sealing", `path "sys/seal" { capabilities = ["read"] }`)
	old, err := o.State().View()
	if err != nil {
		t.Fatal(err)
	}
	o.PutPolicy("sealing", `path "sys/seal" { capabilities = ["update", "sudo"] }`)
	o.State().Stale(old)
	if _, err := o.Pipeline.Permit(t.Context(), c, core.Act{Path: "sys/seal", Capability: policy.CapabilityUpdate, Sudo: true}); err != nil {
		t.Error(err)
	}
}
