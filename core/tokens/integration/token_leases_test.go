package integration_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A leaked login is revoked by its lease prefix, with or without force. A prefix without tokens is an error, because a success
// would be misleading.
func TestRevokeLoginsByPrefix(t *testing.T) {
	t.Parallel()
	ways := []string{"sys/leases/revoke-prefix/", "sys/leases/revoke-force/", "sys/revoke-prefix/"}
	if testenv.Short(t) {
		ways = ways[:1]
	}
	for prefix, ended := range map[string]string{
		"auth/userpass/login/ann": "ann", "auth/userpass/login/ANN": "ann", "auth/userpass": "ann anna bob", "auth/userpass/login": "ann anna bob",
		"auth/userpass/login/an": "", "auth/userpass/logins": "refused", "auth/nowhere": "refused", "auth": "refused",
	} {
		for _, how := range ways {
			o, in := coretest.NewUsers(t)
			all := map[string]core.Caller{"ann": in("ann"), "anna": in("anna"), "bob": in("bob")}
			_, err := o.Send(o.Root, write, how+prefix, "")
			if (err != nil) != (ended == "refused") {
				t.Errorf("%s%s: %v", how, prefix, err)
			}
			for name, c := range all {
				if o.TokenValid(c) == strings.Contains(" "+ended+" ", " "+name+" ") {
					t.Errorf("%s%s: %s lives: %v", how, prefix, name, o.TokenValid(c))
				}
			}
			if later := in("ann"); !o.TokenValid(later) {
				t.Errorf("%s%s: a later login has ended", how, prefix)
			}
		}
	}
}

// Child tokens are revoked by their prefix too: the caller's own last, and never a non-expiring one.
func TestRevokeMadeTokensByPrefix(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("all", `path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }`)
	make := func(by core.Caller, path, body string) core.Caller {
		return coretest.CallerOf(o.Must(by, write, path, body).Auth)
	}
	caller := make(o.Root, "auth/token/create", `{"policies": "all", "ttl": "1h"}`)
	others := []core.Caller{make(o.Root, "auth/token/create", `{"ttl": "1h", "policies": "all"}`), make(caller, "auth/token/create-orphan", `{"ttl": "1h"}`)}
	o.Must(caller, write, "sys/leases/revoke-prefix/auth/token/create", "")
	if !o.TokenValid(o.Root) || o.TokenValid(caller) || o.TokenValid(others[0]) || !o.TokenValid(others[1]) {
		t.Errorf("alive are root %v, the caller %v, one made alike %v, an orphan %v", o.TokenValid(o.Root), o.TokenValid(caller),
			o.TokenValid(others[0]), o.TokenValid(others[1]))
	}
}

// Tokens can be listed, looked up and revoked as leases.
func TestTokensAreLeases(t *testing.T) {
	t.Parallel()
	o, in := coretest.NewUsers(t)
	ann, bob := in("ann"), in("bob")
	list := func(prefix string) string {
		return fmt.Sprint(coretest.Data(t, o.Must(o.Root, engine.VerbList, "sys/leases/lookup/"+prefix, ""))["keys"])
	}
	accessor := coretest.Data(t, o.Must(ann, read, "auth/token/lookup-self", ""))["accessor"].(string)
	for prefix, want := range map[string]string{
		"": "[auth/]", "auth": "[userpass/]", "auth/userpass/login/": "[ann/ bob/]", "auth/userpass/login/ann": "[" + accessor + "]",
	} {
		if got := list(prefix); got != want {
			t.Errorf("below %q are %s, want %s", prefix, got, want)
		}
	}
	id := "auth/userpass/login/ann/" + accessor
	found := coretest.Data(t, o.Must(o.Root, write, "sys/leases/lookup", `{"lease_id": "`+id+`"}`))
	if found["id"] != id || found["ttl"].(float64) <= 0 {
		t.Errorf("looked up: %v", found)
	}
	for _, wrong := range []string{"auth/userpass/login/bob/" + accessor, "auth/" + accessor} {
		if _, err := o.Send(o.Root, write, "sys/leases/lookup", `{"lease_id": "`+wrong+`"}`); err == nil {
			t.Errorf("%s is a lease", wrong)
		}
	}
	if _, err := o.Send(o.Root, write, "sys/leases/renew", `{"lease_id": "`+id+`"}`); err == nil || !strings.Contains(err.Error(), "cannot be renewed") {
		t.Errorf("renewing a token as a lease: %v", err)
	}
	o.Must(o.Root, write, "sys/leases/revoke", `{"lease_id": "`+id+`"}`)
	if o.TokenValid(ann) || !o.TokenValid(bob) {
		t.Errorf("after ann's lease was revoked, ann lives: %v, bob: %v", o.TokenValid(ann), o.TokenValid(bob))
	}
}

// Paging lists each token once, in the requested order.
func TestTokenLeasePages(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for i := range 20 {
		o.Must(o.Root, write, "auth/token/create", fmt.Sprintf(`{"ttl": "%dm", "display_name": "t"}`, 40-i))
	}
	for name, r := range map[string]*conclavev1.ListLeasesRequest{
		"by id": {}, "unsorted": {Unsorted: true}, "ending soon": {ExpiringWithin: durationpb.New(30*time.Minute + time.Second)},
	} {
		r.Prefix, r.Limit = "auth/token", 7
		seen, want, last := map[string]bool{}, 20, time.Time{}
		if r.ExpiringWithin != nil {
			want = 10
		}
		pages := 0
		for more := true; more; pages++ {
			if pages == 10 {
				t.Fatalf("%s: the pages do not end", name)
			}
			page, err := core.Send[*conclavev1.ListLeasesResponse](t.Context(), o.Pipeline, o.Root, r)
			if err != nil {
				t.Fatal(name, err)
			}
			for _, l := range page.Leases {
				if seen[l.Id] || r.ExpiringWithin != nil && l.ExpiresAt.AsTime().Before(last) {
					t.Errorf("%s: %s comes again, or too late", name, l.Id)
				}
				seen[l.Id], last = true, l.ExpiresAt.AsTime()
				r.After = l.Id
			}
			r.Cursor, more = page.Cursor, page.More
			if name != "by id" {
				r.After = ""
			}
		}
		if len(seen) != want {
			t.Errorf("%s: %d leases, want %d", name, len(seen), want)
		}
	}
}

// An orphaned token can revoke by prefix like any other.
func TestLeftTokensRevokeByPrefix(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.PutPolicy("all", `path "*" { capabilities = ["create", "read", "update", "delete", "list", "sudo"] }`)
	parent, auth := o.CreateToken(`{"policies": "all", "ttl": "1h"}`)
	child := coretest.CallerOf(o.Must(parent, write, "auth/token/create", `{"policies": "all", "ttl": "1h"}`).Auth)
	other, _ := o.CreateToken(`{"ttl": "1h"}`)
	o.Must(o.Root, write, "auth/token/revoke-orphan", fmt.Sprintf(`{"token": %q}`, auth.Text))
	if o.TokenValid(parent) || !o.TokenValid(child) {
		t.Fatalf("the parent lives: %v, the child: %v", o.TokenValid(parent), o.TokenValid(child))
	}
	o.Must(child, write, "sys/leases/revoke-prefix/auth/token/create", "")
	if o.TokenValid(child) || o.TokenValid(other) {
		t.Errorf("afterwards the child lives: %v, another one: %v", o.TokenValid(child), o.TokenValid(other))
	}
}

// The list of expiring tokens includes one that expires exactly at the boundary.
func TestTokensThatEndSoon(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.CreateToken(`{"ttl": "1h"}`)
	for within, want := range map[time.Duration]int{time.Hour - 1: 0, time.Hour: 1} {
		page, err := core.Send[*conclavev1.ListLeasesResponse](t.Context(), o.Pipeline, o.Root,
			&conclavev1.ListLeasesRequest{Prefix: "auth/token", ExpiringWithin: durationpb.New(within)})
		if err != nil || len(page.Leases) != want {
			t.Errorf("within %v, %d end, want %d: %v", within, len(page.GetLeases()), want, err)
		}
	}
}
