package leases_test

import (
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Without a policy, a token can revoke its own leases, but cannot revoke or learn about those of others.
func TestTokensRevokeTheirOwn(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	o.StartRevoker()
	o.PutPolicy("acct", `path "acct/creds/*" { capabilities = ["update"] }`)
	c, _ := o.CreateToken(`{"policies": ["acct"]}`)
	other, _ := o.CreateToken(`{"policies": ["acct"]}`)
	made := o.Must(c, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	_, err := o.Send(c, engine.VerbWrite, "sys/leases/revoke/"+made.LeaseID, "")
	coretest.WantReason(t, err, conclavev1.Reason_REASON_DENIED)
	_, foreign := o.Send(other, engine.VerbWrite, "sys/leases/revoke-own/"+made.LeaseID, "")
	_, absent := o.Send(other, engine.VerbWrite, "sys/leases/revoke-own/acct/creds/pg/none", "")
	coretest.WantReason(t, foreign, conclavev1.Reason_REASON_INVALID)
	if foreign.Error() != absent.Error() {
		t.Errorf("of a lease of others it says %q, and of none %q", foreign, absent)
	}
	o.Must(c, engine.VerbWrite, "sys/leases/revoke-own", `{"lease_id": "`+made.LeaseID+`"}`)
	w.AwaitAccounts(t)
}

// When many instances stop at once, the revocation of one lease does not wait for the commit of another.
func TestOwnRevocationsShareNoLock(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		o, _ := coretest.NewAccounts(t)
		o.PutPolicy("acct", `path "acct/creds/*" { capabilities = ["update"] }`)
		c, _ := o.CreateToken(`{"policies": ["acct"]}`)
		ids := []string{
			o.Must(c, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`).LeaseID,
			o.Must(c, engine.VerbWrite, "acct/creds/pg", `{"name": "b"}`).LeaseID,
		}
		var proposed atomic.Int32
		proceed := make(chan struct{})
		o.Ledger.Reject = func(*fsm.Batch) error {
			proposed.Add(1)
			<-proceed
			return nil
		}
		var revocations sync.WaitGroup
		for _, id := range ids {
			revocations.Go(func() {
				if _, err := o.Send(c, engine.VerbWrite, "sys/leases/revoke-own", `{"lease_id": "`+id+`"}`); err != nil {
					t.Error(err)
				}
			})
		}
		synctest.Wait()
		if got := proposed.Load(); got != 2 {
			t.Errorf("%d of 2 revocations were proposed at once", got)
		}
		close(proceed)
		revocations.Wait()
	})
}
