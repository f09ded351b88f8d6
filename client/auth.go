package client

import (
	"context"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Tokens manages tokens by hand. A client with Config.Login needs none of this: it logs in and renews by itself.
type Tokens struct{ c *Client }

// Login obtains a token, which the caller owns. Pass it to WithToken to use it.
func (t Tokens) Login(ctx context.Context, l Login) (*Auth, error) {
	return l.logIn(ctx, t.c.as(Token{}))
}

// Lookup describes the client's token. LeaseDuration is its remaining lifetime, and Token is zero.
func (t Tokens) Lookup(ctx context.Context) (*Auth, error) {
	got, err := invokeStub(ctx, t.c, "looking up the token", WriteOptions{}, conclavev1.NewAuthClient, conclavev1.AuthClient.LookupToken,
		&conclavev1.LookupTokenRequest{Read: t.c.readOptions(Consistency{})})
	if err != nil {
		return nil, err
	}
	return &Auth{Accessor: got.Accessor, Policies: append(got.Policies, got.IdentityPolicies...), Metadata: got.Meta, EntityID: got.EntityId,
		LeaseDuration: got.Ttl.AsDuration(), Renewable: got.Renewable, Type: got.Type, NumUses: got.NumUses, Orphan: got.Orphan}, nil
}

// Renew extends the client's token to the given lifetime from now, or to its original TTL if that is zero. It returns the lifetime that was
// granted, which the maximum TTL may limit.
func (t Tokens) Renew(ctx context.Context, lifetime time.Duration) (time.Duration, error) {
	got, err := invokeStub(ctx, t.c, "renewing the token", WriteOptions{}, conclavev1.NewAuthClient, conclavev1.AuthClient.RenewToken,
		&conclavev1.RenewTokenRequest{Increment: optionalDuration(lifetime)})
	return got.GetAuth().GetLeaseDuration().AsDuration(), err
}

// Revoke revokes the client's token, with its leases and child tokens.
func (t Tokens) Revoke(ctx context.Context) error {
	_, err := invokeStub(ctx, t.c, "revoking the token", WriteOptions{}, conclavev1.NewAuthClient, conclavev1.AuthClient.RevokeToken,
		&conclavev1.RevokeTokenRequest{})
	return err
}
