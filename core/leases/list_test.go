package leases_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// In any order, a listing has the live leases below the prefix. It includes those that await external revocation, except in the
// order by expiry. It excludes those that were removed, directly or with their owner.
func TestWhichLeasesAreListed(t *testing.T) {
	t.Parallel()
	o, w := coretest.NewAccounts(t)
	grant := func(prefix, owner string, ttl time.Duration) string {
		t.Helper()
		made, err := core.Send[*conclavev1.GrantLeaseResponse](t.Context(), o.Pipeline, o.Root,
			&conclavev1.GrantLeaseRequest{Prefix: prefix, Owner: owner, Ttl: durationpb.New(ttl)})
		if err != nil {
			t.Fatal(err)
		}
		return made.Lease.Id
	}
	grant("acct/lives", "", time.Hour)
	grant("acct/expired", "", time.Minute)
	grant("acct/owned", grant("acct/revoked", "", time.Hour), time.Hour)
	grant("acct/orphaned", grant("acct/short", "", time.Minute), time.Hour)
	grant("acct-other/lives", "", time.Hour)
	grant("other/acct", "", time.Hour)
	o.Must(o.Root, write, "acct/creds/pg", `{"name": "a"}`)
	waits := o.Must(o.Root, write, "acct/creds/redis", `{"name": "b"}`).LeaseID
	w.SetDown("redis", true)
	o.Must(o.Root, write, "sys/leases/revoke", `{"lease_id": "`+waits+`"}`)
	o.Must(o.Root, write, "sys/leases/revoke-prefix/acct/revoked", "")
	o.State().Advance(2 * time.Minute)
	for how := range coretest.LeaseOrders {
		want := "[acct/creds/pg active acct/creds/redis revoking acct/lives active]"
		if how == "ending soon" {
			want = "[acct/creds/pg active acct/lives active]"
		}
		var got []string
		for _, l := range o.ListLeases(how, "acct", 0).Leases {
			got = append(got, l.Id[:strings.LastIndexByte(l.Id, '/')]+" "+l.State)
		}
		slices.Sort(got)
		if fmt.Sprint(got) != want {
			t.Errorf("%s: got %s, want %s", how, got, want)
		}
	}
}

// A page has the requested number of leases, and reports more only if there are more.
func TestSizesOfLeasePages(t *testing.T) {
	t.Parallel()
	for prefix, make := range map[string]func(o *coretest.Harness) error{
		"jobs": func(o *coretest.Harness) error {
			_, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour)})
			return err
		},
		"auth/token": func(o *coretest.Harness) error {
			_, err := o.Send(o.Root, write, "auth/token/create", `{"ttl": "1h"}`)
			return err
		},
	} {
		o := coretest.New(t)
		for range 3 {
			if err := make(o); err != nil {
				t.Fatal(err)
			}
		}
		for how := range coretest.LeaseOrders {
			for limit, want := range []string{"3, more false", "1, more true", "2, more true", "3, more false", "3, more false"} {
				page := o.ListLeases(how, prefix, uint32(limit))
				if got := fmt.Sprintf("%d, more %v", len(page.Leases), page.More); got != want {
					t.Errorf("%s, %d of %s: got %s, want %s", how, limit, prefix, got, want)
				}
			}
		}
	}
}
