package core_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A token revokes what it has made without a policy for that, and nothing of others, whose leases it learns nothing of.
func TestTokensRevokeTheirOwn(t *testing.T) {
	t.Parallel()
	o, w := newAgency(t)
	o.undo()
	o.policy("acct", `path "acct/creds/*" { capabilities = ["update"] }`)
	c, _ := o.token(`{"policies": ["acct"]}`)
	other, _ := o.token(`{"policies": ["acct"]}`)
	made := o.must(c, engine.VerbWrite, "acct/creds/pg", `{"name": "a"}`)
	_, err := o.do(c, engine.VerbWrite, "sys/leases/revoke/"+made.LeaseID, "")
	wants(t, err, conclavev1.Reason_REASON_DENIED)
	_, foreign := o.do(other, engine.VerbWrite, "sys/leases/revoke-own/"+made.LeaseID, "")
	_, absent := o.do(other, engine.VerbWrite, "sys/leases/revoke-own/acct/creds/pg/none", "")
	wants(t, foreign, conclavev1.Reason_REASON_INVALID)
	if foreign.Error() != absent.Error() {
		t.Errorf("of a lease of others it says %q, and of none %q", foreign, absent)
	}
	o.must(c, engine.VerbWrite, "sys/leases/revoke-own", `{"lease_id": "`+made.LeaseID+`"}`)
	w.await(t)
}
