package client

import (
	"context"
	"strings"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The phases of a CA rotation.
const (
	AuthorityBegun     = "begun"     // members trust both CAs, and clients should too
	AuthorityFinishing = "finishing" // members switch to certificates from the new CA, and then drop the old CA
)

// authorityChangeFromProto converts AUTHORITY_CHANGE_BEGUN to "begun".
func authorityChangeFromProto(c conclavev1.AuthorityChange) string {
	if c == conclavev1.AuthorityChange_AUTHORITY_CHANGE_UNSPECIFIED {
		return ""
	}
	return strings.ToLower(strings.TrimPrefix(c.String(), "AUTHORITY_CHANGE_"))
}

// An Authority is the cluster's CA, which clients must trust.
type Authority struct {
	Change string // AuthorityBegun or AuthorityFinishing; empty: no rotation is in progress
	CAPEM  []byte // one certificate, or two during a rotation
}

// BeginAuthority starts a CA rotation: it creates a new CA for the nodes' certificates, which members trust in addition to the
// current one. Make clients trust both before FinishAuthority. During a rotation, it changes nothing.
func (o Operator) BeginAuthority(ctx context.Context) (Authority, error) {
	return o.rotateAuthority(ctx, "creating a new CA", false)
}

// FinishAuthority completes a CA rotation: the members switch to the new CA. When all have, the old one is no longer trusted.
func (o Operator) FinishAuthority(ctx context.Context) (Authority, error) {
	return o.rotateAuthority(ctx, "switching to the new CA", true)
}

func (o Operator) rotateAuthority(ctx context.Context, activity string, finish bool) (Authority, error) {
	k, write, err := o.c.write(activity, WriteOptions{})
	if err != nil {
		return Authority{}, err
	}
	got, err := invoke(ctx, o.c, k, &conclavev1.RotateAuthorityRequest{Finish: finish, Write: write},
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.RotateAuthority))
	return Authority{authorityChangeFromProto(got.GetChange()), got.GetCaPem()}, err
}
