package client

import (
	"cmp"
	"context"
	"strings"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Databases are the calls for database credentials. Configure databases and roles through their paths: see Paths.Write and
// "conclave api path-help database/".
type Databases struct{ c *Client }

// A DatabaseCredential is a dynamic credential for a database. It belongs to the caller.
type DatabaseCredential struct {
	Username string
	Password Value
	// LeaseID identifies the user's lease; see Leases.Renew and Revoke.
	LeaseID       string
	LeaseDuration time.Duration
	Renewable     bool
	Index         uint64
}

// Make generates a dynamic credential from a role of the mount, "database" if that is empty. The user is removed when its lease
// expires, or with the caller's token, which owns the lease. LeaseDuration is the earlier of the two. Keep replaces the user in
// time.
func (d Databases) Make(ctx context.Context, mount, role string) (DatabaseCredential, error) {
	got, err := Paths(d).call(ctx, activity("generating a credential for", role), conclavev1.Verb_VERB_READ,
		databasePath(mount, "creds", role), nil, PathOptions{})
	if err != nil {
		return DatabaseCredential{}, err
	}
	var made struct{ Username, Password string }
	if err := got.Decode(&made); err != nil {
		return DatabaseCredential{}, err
	}
	return DatabaseCredential{Username: made.Username, Password: Text(made.Password), LeaseID: got.LeaseID, LeaseDuration: got.LeaseDuration,
		Renewable: got.Renewable, Index: got.Index}, nil
}

// databasePath returns a path in a mount. These calls use the path API, which gives them an idempotency key.
func databasePath(mount, kind, name string) string {
	return strings.Trim(cmp.Or(mount, "database"), "/") + "/" + kind + "/" + name
}

// A StaticCredential is the current credential of a static role.
type StaticCredential struct {
	Username string
	Password Value
	// Next is the time of the next rotation. An application that reads again soon after that gets the new credential long before
	// this one expires, if the role has a grace period.
	Next  time.Time
	Index uint64
}

// Static reads the credential of a static role of the mount, "database" if that is empty.
func (d Databases) Static(ctx context.Context, mount, role string, want Consistency) (StaticCredential, error) {
	request := &conclavev1.DatabaseTarget{Mount: mount, Name: role, Read: d.c.readOptions(want)}
	got, err := invoke(ctx, d.c, call{activity: activity("reading the credential of", role), effect: reads}, request,
		unary(conclavev1.NewDatabasesClient, conclavev1.DatabasesClient.GetStaticCredential))
	if err != nil {
		return StaticCredential{}, err
	}
	return StaticCredential{got.Username, Text(got.Password), timeFromProto(got.NextRotation), got.Index}, nil
}

// Rotate replaces the credential of a static role. The old one stays valid for the grace period of the role, or is revoked
// immediately if leaked is set.
func (d Databases) Rotate(ctx context.Context, mount, role string, leaked bool) (index uint64, err error) {
	got, err := Paths(d).call(ctx, activity("rotating the credential of", role), conclavev1.Verb_VERB_WRITE, databasePath(mount, "rotate-role", role),
		map[string]bool{"now": leaked}, PathOptions{})
	if err != nil {
		return 0, err
	}
	return got.Index, nil
}
