package client

import (
	"context"
	"errors"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Leases are the calls on leases.
type Leases struct{ c *Client }

// A Lease expires unless it is renewed.
type Lease struct {
	// ID is a path: the prefix and a random last segment.
	ID string
	// State is pending, active or revoking.
	State                             string
	IssuedAt, ExpiresAt, MaxExpiresAt time.Time
	Owner                             string // the lease that owns this one
	Data                              Data   // absent in listings
	Generation                        uint64 // incremented by each renewal
	Index                             uint64 // of the state that this reflects
}

// A LeaseRequest says what to grant.
type LeaseRequest struct {
	// Prefix under which leases are listed and revoked together.
	Prefix string
	TTL    time.Duration
	// MaxTTL limits all renewals. Zero: the server's limit.
	MaxTTL time.Duration
	// Owner is an optional parent lease, with which this one is revoked.
	Owner string
	Data  Data
	WriteOptions
}

// Grant creates a lease.
func (l Leases) Grant(ctx context.Context, r LeaseRequest) (Lease, error) {
	k, write, err := l.c.write(activity("granting a lease under", r.Prefix), r.WriteOptions)
	if err != nil {
		return Lease{}, err
	}
	request := &conclavev1.GrantLeaseRequest{
		Prefix: r.Prefix, Ttl: optionalDuration(r.TTL), MaxTtl: optionalDuration(r.MaxTTL),
		Owner: r.Owner, Data: r.Data.proto(), Write: write,
	}
	got, err := invoke(ctx, l.c, k, request,
		unary(conclavev1.NewLeasesClient, conclavev1.LeasesClient.Grant))
	if err != nil {
		return Lease{}, err
	}
	return leaseFromProto(got.GetLease(), got.GetIndex()), nil
}

// Renew moves a lease's expiry to ttl from now, never past its maximum. Zero means its original TTL.
func (l Leases) Renew(ctx context.Context, id string, ttl time.Duration, o WriteOptions) (Lease, error) {
	k, write, err := l.c.write(activity("renewing lease", id), o)
	if err != nil {
		return Lease{}, err
	}
	request := &conclavev1.RenewLeaseRequest{Id: id, Ttl: optionalDuration(ttl), Write: write}
	got, err := invoke(ctx, l.c, k, request,
		unary(conclavev1.NewLeasesClient, conclavev1.LeasesClient.Renew))
	if err != nil {
		return Lease{}, err
	}
	return leaseFromProto(got.GetLease(), got.GetIndex()), nil
}

// Revoke revokes a lease and its children. It returns the index of the write. A token needs no policy to revoke a lease that it
// created, such as that of a database user. The credential is removed in the background; RevokeSync waits for that.
func (l Leases) Revoke(ctx context.Context, id string, o WriteOptions) (uint64, error) {
	r, err := l.revokeOne(ctx, &conclavev1.RevokeLeaseRequest{Id: id}, o)
	return r.Index, err
}

// RevokePrefix revokes every lease under a prefix, and their children. Their credentials are removed in the background.
func (l Leases) RevokePrefix(ctx context.Context, prefix string, o WriteOptions) (uint64, error) {
	r, err := l.revoke(ctx, activity("revoking leases under", prefix), &conclavev1.RevokeLeaseRequest{Id: prefix, Prefix: true}, o)
	return r.Index, err
}

// A Revocation is the result of a synchronous revocation.
type Revocation struct {
	Index uint64 // of the write
	// Removed means that external systems have removed all the credentials. A node of a release before 0.7.0 may not confirm that.
	Removed  bool
	Warnings []string // what is still valid, and what to do
}

// RevokeSync is Revoke, but waits until the external system has removed the credential: for up to five seconds, and less than
// Config.AttemptTimeout. If that takes longer, the lease is revoked all the same, the cluster keeps trying, and Removed is false.
func (l Leases) RevokeSync(ctx context.Context, id string, o WriteOptions) (Revocation, error) {
	return l.revokeOne(ctx, &conclavev1.RevokeLeaseRequest{Id: id, Sync: true}, o)
}

// RevokePrefixSync is RevokePrefix, but waits as RevokeSync does.
func (l Leases) RevokePrefixSync(ctx context.Context, prefix string, o WriteOptions) (Revocation, error) {
	return l.revoke(ctx, activity("revoking leases under", prefix), &conclavev1.RevokeLeaseRequest{Id: prefix, Prefix: true, Sync: true}, o)
}

// revokeOne falls back to the path for a token's own leases if the caller is denied.
func (l Leases) revokeOne(ctx context.Context, request *conclavev1.RevokeLeaseRequest, o WriteOptions) (Revocation, error) {
	r, err := l.revoke(ctx, activity("revoking lease", request.Id), request, o)
	if e := AsError(err); e == nil || e.Reason != ReasonDenied || errors.Is(err, ErrUnknownOutcome) {
		return r, err
	}
	own, ownErr := Paths(l).Write(ctx, "sys/leases/revoke-own", ownRevocation{request.Id, request.Sync}, PathOptions{WriteOptions: o})
	if ownErr != nil {
		return r, err
	}
	r = Revocation{Index: own.Index, Warnings: own.Warnings}
	if request.Sync && len(own.Warnings) == 0 { // an earlier release neither waits nor warns
		_, err := l.Lookup(ctx, request.Id, Consistency{})
		r.Removed = errors.Is(err, ErrNotFound)
	}
	return r, nil
}

// ownRevocation is the body of sys/leases/revoke-own.
type ownRevocation struct {
	LeaseID string `json:"lease_id"`
	Sync    bool   `json:"sync"`
}

// LeasesLeft counts the leases whose revocation by prefix is not yet complete.
type LeasesLeft struct {
	Ending  int  // not yet revoked, or their children are being removed
	Waiting int  // revoked, but cleanup in an external system is pending
	More    bool // there are more than one call can count
}

// None reports whether nothing is left.
func (l LeasesLeft) None() bool { return l == LeasesLeft{} }

// Remaining counts the leases that remain under a prefix after RevokePrefix, which returned index. Leases granted later are not
// counted. One call counts a bounded number, and then sets More. For a whole mount the total is known, and it then includes the
// leases granted later.
func (l Leases) Remaining(ctx context.Context, prefix string, index uint64) (LeasesLeft, error) {
	request := &conclavev1.RemainingLeasesRequest{Prefix: prefix, GrantedUntil: index, Read: l.c.readOptions(Consistency{})}
	for {
		got, err := invoke(ctx, l.c, call{activity: activity("counting leases under", prefix), effect: reads}, request,
			unary(conclavev1.NewLeasesClient, conclavev1.LeasesClient.Remaining))
		if err != nil {
			return LeasesLeft{}, err
		}
		left := LeasesLeft{Ending: int(got.GetEnding()), Waiting: int(got.GetWaiting()), More: got.GetMore()}
		if left.Ending+left.Waiting > 0 || !left.More {
			return left, nil
		}
		request.Cursor = got.GetCursor() // so far only leases that were granted later
	}
}

func (l Leases) revoke(ctx context.Context, activity string, request *conclavev1.RevokeLeaseRequest, o WriteOptions) (Revocation, error) {
	k, write, err := l.c.write(activity, o)
	if err != nil {
		return Revocation{}, err
	}
	request.Write = write
	got, err := invoke(ctx, l.c, k, request,
		unary(conclavev1.NewLeasesClient, conclavev1.LeasesClient.Revoke))
	return Revocation{Index: got.GetIndex(), Removed: got.GetRemoved(), Warnings: got.GetWarnings()}, err
}

// Lookup reads one lease with its data.
func (l Leases) Lookup(ctx context.Context, id string, want Consistency) (Lease, error) {
	request := &conclavev1.LookupLeaseRequest{Id: id, Read: l.c.readOptions(want)}
	got, err := invoke(ctx, l.c, call{activity: activity("looking up lease", id), effect: reads}, request,
		unary(conclavev1.NewLeasesClient, conclavev1.LeasesClient.Lookup))
	if err != nil {
		return Lease{}, err
	}
	return leaseFromProto(got.GetLease(), got.GetIndex()), nil
}

// A LeasePage is one page of leases, without their data.
type LeasePage struct {
	Leases []Lease
	More   bool
	Index  uint64
	Cursor []byte // for Walk: continues after this page
}

// A LeaseNode is one node of a tree: a lease, which has an ID, or a token, which has an
// accessor.
type LeaseNode struct {
	Depth       int // 0: the root; each node follows its owner
	ID          string
	Accessor    string
	DisplayName string // of a token
	State       string
	ExpiresAt   time.Time
}

// LeaseTree lists everything that is revoked with a token or a lease.
type LeaseTree struct {
	Nodes []LeaseNode
	More  bool // there are more than are shown
	Index uint64
}

// LeaseRoot selects the root of a tree: a lease, a token by its accessor or, if both are empty, the caller's own token.
type LeaseRoot struct{ ID, Accessor string }

// Tree reads everything that is revoked with a token or a lease: its children, their children, and so on.
func (l Leases) Tree(ctx context.Context, root LeaseRoot, want Consistency) (LeaseTree, error) {
	request := &conclavev1.TreeLeasesRequest{Id: root.ID, Accessor: root.Accessor, Read: l.c.readOptions(want)}
	got, err := invoke(ctx, l.c, call{activity: "reading a tree of leases", effect: reads}, request,
		unary(conclavev1.NewLeasesClient, conclavev1.LeasesClient.Tree))
	if err != nil {
		return LeaseTree{}, err
	}
	tree := LeaseTree{More: got.GetMore(), Index: got.GetIndex()}
	for _, n := range got.GetNodes() {
		tree.Nodes = append(tree.Nodes, LeaseNode{Depth: int(n.GetDepth()), ID: n.GetId(), Accessor: n.GetAccessor(),
			DisplayName: n.GetDisplayName(), State: n.GetState(), ExpiresAt: timeFromProto(n.GetExpiresAt())})
	}
	return tree, nil
}

// LeaseWalk says which leases Walk reads. Zero means the stated default.
type LeaseWalk struct {
	// ExpiringWithin reads only leases that expire within that time, soonest first. Zero: all, in storage order.
	ExpiringWithin time.Duration
	Cursor         []byte // from the previous page; nil: from the start
	Limit          int    // maximum leases per page. 0: the server's default, 1000
	Consistency    Consistency
}

// Walk reads the leases under a prefix page by page, however many there are: a page
// costs the cluster little more than what it returns. A page may be empty and have More.
func (l Leases) Walk(ctx context.Context, prefix string, o LeaseWalk) (LeasePage, error) {
	return l.list(ctx, &conclavev1.ListLeasesRequest{Prefix: prefix, Limit: uint32(max(0, o.Limit)), Read: l.c.readOptions(o.Consistency),
		Unsorted: true, ExpiringWithin: optionalDuration(o.ExpiringWithin), Cursor: o.Cursor})
}

// List reads the leases under a prefix, in the order of their ids. Each page scans all of them, so use Walk for large numbers.
func (l Leases) List(ctx context.Context, prefix string, o ListOptions) (LeasePage, error) {
	return l.list(ctx, &conclavev1.ListLeasesRequest{Prefix: prefix, After: o.After, Limit: uint32(max(0, o.Limit)), Read: l.c.readOptions(o.Consistency)})
}

func (l Leases) list(ctx context.Context, request *conclavev1.ListLeasesRequest) (LeasePage, error) {
	got, err := invoke(ctx, l.c, call{activity: activity("listing leases under", request.Prefix), effect: reads}, request,
		unary(conclavev1.NewLeasesClient, conclavev1.LeasesClient.List))
	if err != nil {
		return LeasePage{}, err
	}
	page := LeasePage{More: got.GetMore(), Index: got.GetIndex(), Cursor: got.GetCursor()}
	for _, lease := range got.GetLeases() {
		page.Leases = append(page.Leases, leaseFromProto(lease, got.GetIndex()))
	}
	return page, nil
}

func leaseFromProto(l *conclavev1.Lease, index uint64) Lease {
	return Lease{
		ID:           l.GetId(),
		State:        l.GetState(),
		IssuedAt:     timeFromProto(l.GetIssuedAt()),
		ExpiresAt:    timeFromProto(l.GetExpiresAt()),
		MaxExpiresAt: timeFromProto(l.GetMaxExpiresAt()),
		Owner:        l.GetOwner(),
		Data:         dataFromProto(l.GetData()),
		Generation:   l.GetGeneration(),
		Index:        index,
	}
}
