package leases

import (
	"github.com/conclave-secrets/conclave/core/internal/ownerexpiry"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// describeForCaller is describe, with the expiry that ownerexpiry.Limits selects. It also returns the owners' expiry if that
// applies, or 0.
func (t *Tx) describeForCaller(id string, l fsm.Lease) (*conclavev1.Lease, fsm.LogTime, error) {
	limited, err := ownerexpiry.Limits(t.Tokens, l.Owner)
	if err != nil {
		return nil, 0, err
	}
	if !limited {
		l.OwnersExpire = 0
	}
	return describe(id, &l), l.OwnersExpire, nil
}
