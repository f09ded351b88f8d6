package leases_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A lease lasts for its granted TTL, and the maximum TTL is allowed.
func TestTermsOfLeases(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for _, c := range []struct {
		ttl, most time.Duration
		good      bool
	}{
		{time.Nanosecond, 0, true}, {0, 0, false}, {-time.Second, 0, false},
		{fsm.MaxTTL, 0, true}, {fsm.MaxTTL + 1, 0, false},
		{time.Hour, fsm.MaxTTL, true}, {time.Hour, fsm.MaxTTL + 1, false}, {time.Hour, -1, false},
		{time.Hour, time.Hour, true}, {time.Hour, time.Hour - 1, false},
	} {
		l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(c.ttl), MaxTtl: durationpb.New(c.most)})
		if (err == nil) != c.good {
			t.Errorf("%v of at most %v: %v", c.ttl, c.most, err)
		}
		if err != nil {
			coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
			continue
		}
		if l.GetTtl().AsDuration() != c.ttl || l.GetMaxTtl().AsDuration() != c.most || (l.GetMaxTtl() == nil) != (c.most == 0) ||
			l.GetGeneration() != 1 || l.GetState() != "active" {
			t.Errorf("%v of at most %v: told %v", c.ttl, c.most, l)
		}
	}
}

// A renewal's response matches a later lookup. An expired lease is not renewed.
func TestRenewalsTellTheTruth(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour), MaxTtl: durationpb.New(4 * time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	for n, ttl := range []time.Duration{0, 2 * time.Hour, 0, time.Minute} {
		told, err := o.RenewLease(l.Id, ttl)
		if err != nil {
			t.Fatal(err)
		}
		now := o.LookupLease(l.Id)
		if told.GetGeneration() != uint64(n+2) || now.GetGeneration() != told.GetGeneration() || now.GetTtl().AsDuration() != told.GetTtl().AsDuration() {
			t.Errorf("renewal %d for %v: told %v, and it is %v", n, ttl, told, now)
		}
	}
	for _, ttl := range []time.Duration{-1, fsm.MaxTTL + 1} {
		_, err := o.RenewLease(l.Id, ttl)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
	}
	if _, err := o.RenewLease(l.Id, fsm.MaxTTL); err != nil {
		t.Error(err)
	}
	o.State().Advance(4 * time.Hour)
	_, err = o.RenewLease(l.Id, 0)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
}

// Two callers renew a lease concurrently at two nodes. Each gets the result of its own renewal.
func TestRenewalsAtOnceTellTheTruth(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	node := o.NewNode()
	o.Ledger.BeforePropose = func() {
		first, err := core.Send[*conclavev1.RenewLeaseResponse](t.Context(), node, o.Root,
			&conclavev1.RenewLeaseRequest{Id: l.Id, Ttl: durationpb.New(2 * time.Hour)})
		if err != nil || first.GetLease().GetGeneration() != 2 {
			t.Errorf("the first renewal: %v, %v", first, err)
		}
	}
	told, err := o.RenewLease(l.Id, 0)
	if now := o.LookupLease(l.Id); err != nil || told.GetGeneration() != 3 || now.GetGeneration() != 3 ||
		told.GetTtl().AsDuration() != now.GetTtl().AsDuration() {
		t.Errorf("the second one is told %v, and the lease is %v: %v", told, now, err)
	}
}

// A lease holds at most 64 KiB, including its id.
func TestLargestLease(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	data := func(size int) map[string]*conclavev1.Field {
		return map[string]*conclavev1.Field{"v": {Kind: &conclavev1.Field_Text{Text: strings.Repeat("x", size)}}}
	}
	grant := func(size int) (*conclavev1.Lease, error) {
		return o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour), Data: data(size)})
	}
	l, err := grant(1)
	if err != nil {
		t.Fatal(err)
	}
	const most = 64 << 10
	fits := 2*most - proto.Size(&storev1.LeaseData{Id: l.Id, Data: data(most)})
	if l, err = grant(fits); err != nil || len(o.LookupLease(l.Id).GetData()["v"].GetText()) != fits {
		t.Errorf("%d bytes: %v", fits, err)
	}
	_, err = grant(fits + 1)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_TOO_LARGE)
}

// Leases own leases, up to the state machine's maximum depth, and are revoked with their owner.
func TestOwnersOfLeases(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	hour := durationpb.New(time.Hour)
	_, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: hour, Owner: "jobs/none"})
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
	var chain []string
	owner := ""
	for {
		l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: hour, Owner: owner})
		if err != nil {
			coretest.WantReason(t, err, conclavev1.Reason_REASON_INVALID)
			break
		}
		owner = l.Id
		if o.LookupLease(l.Id).GetOwner() != l.Owner {
			t.Errorf("%s has the owner %q", l.Id, l.Owner)
		}
		chain = append(chain, l.Id)
	}
	if len(chain) != int(fsm.MaxLeaseDepth)+1 {
		t.Errorf("%d leases own one another, want %d below the first", len(chain), fsm.MaxLeaseDepth)
	}
	o.Must(o.Root, write, "sys/leases/revoke", fmt.Sprintf(`{"lease_id": %q}`, chain[1]))
	if o.LookupLease(chain[0]).GetState() != "active" {
		t.Error("the owner has ended with what it owns")
	}
	_, err = o.RenewLease(chain[len(chain)-1], 0)
	coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
}

// sloppy is an engine that declares whatever intent the test specifies.
type sloppy struct {
	coretest.AccountEngine
	intent *engine.Intent
}

func (s sloppy) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "make", Writes: true, Summary: "ask for something"},
		func(c *engine.Call, _ *struct{}) (*coretest.Account, error) {
			c.Intend(*s.intent)
			return &coretest.Account{}, nil
		})}, nil
}

// An intent without revocation data, a system or a timeout has no effect and leaves no lease.
func TestIntentsMustBeWhole(t *testing.T) {
	t.Parallel()
	whole := func() engine.Intent {
		return engine.Intent{System: "pg", Undo: []byte("pg/a"), Within: time.Minute, TTL: time.Hour, Act: func(context.Context) error { return nil }}
	}
	var intent engine.Intent
	o := coretest.NewWith(t, map[string]engine.Backend{"sloppy": sloppy{coretest.AccountEngine{External: coretest.NewExternal()}, &intent}})
	o.Must(o.Root, write, "sys/mounts/s", `{"type": "sloppy"}`)
	for name, spoil := range map[string]func(*engine.Intent){
		"nothing happens":   func(i *engine.Intent) { i.Act = nil },
		"nowhere":           func(i *engine.Intent) { i.System = "" },
		"in no time":        func(i *engine.Intent) { i.Within = 0 },
		"too much to undo":  func(i *engine.Intent) { i.Undo = []byte(strings.Repeat("x", 1<<20)) },
		"in negative times": func(i *engine.Intent) { i.Within = -time.Second },
	} {
		intent = whole()
		spoil(&intent)
		_, err := o.Send(o.Root, write, "s/make", "")
		coretest.WantReason(t, err, conclavev1.Reason_REASON_INTERNAL)
		if counts := fmt.Sprintf("%s", o.Must(o.Root, read, "sys/leases/count", "").Data); strings.Contains(counts, `"lease_count":1`) {
			t.Errorf("%s: there is a lease: %s", name, counts)
		}
	}
	intent = whole()
	if made := o.Must(o.Root, write, "s/make", ""); made.LeaseID == "" {
		t.Error("a whole one has no lease")
	}
}

// An invalid path is not a lease id in any operation, and does not match other leases.
func TestIdsOfLeases(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour)})
	if err != nil {
		t.Fatal(err)
	}
	for _, id := range []string{"", "/", "jobs//a", "jobs/../jobs/a", "/" + l.Id, l.Id + "/"} {
		for name, ask := range map[string]func() error{
			"renew": func() error { _, err := o.RenewLease(id, 0); return err },
			"revoke": func() error {
				_, err := core.Send[*conclavev1.RevokeLeaseResponse](t.Context(), o.Pipeline, o.Root, &conclavev1.RevokeLeaseRequest{Id: id})
				return err
			},
			"look up": func() error {
				_, err := core.Send[*conclavev1.LookupLeaseResponse](t.Context(), o.Pipeline, o.Root, &conclavev1.LookupLeaseRequest{Id: id})
				return err
			},
			"revoke all below": func() error {
				if id == l.Id+"/" { // a prefix may end with a slash
					return &core.Error{Reason: conclavev1.Reason_REASON_INVALID}
				}
				_, err := core.Send[*conclavev1.RevokeLeaseResponse](t.Context(), o.Pipeline, o.Root, &conclavev1.RevokeLeaseRequest{Id: id, Prefix: true})
				return err
			},
		} {
			err := ask()
			var told *core.Error
			if !errors.As(err, &told) || told.Reason != conclavev1.Reason_REASON_INVALID {
				t.Errorf("%s %q: got %v, want that the id is invalid", name, id, err)
			}
		}
	}
	if got := o.LookupLease(l.Id); got.State != "active" || got.Generation != 1 {
		t.Errorf("the lease has become %v", got)
	}
}

// Renew has no external action.
func (sloppy) Renew(*engine.Call, []byte, time.Time) (func(context.Context) error, error) {
	return nil, nil
}

// The lease of a credential without an external expiry can be renewed too.
func TestRenewalsWithNothingToDo(t *testing.T) {
	t.Parallel()
	intent := engine.Intent{System: "pg", Undo: []byte("pg/a"), Within: time.Minute, TTL: time.Hour, Renewable: true,
		Act: func(context.Context) error { return nil }}
	o := coretest.NewWith(t, map[string]engine.Backend{"sloppy": sloppy{coretest.AccountEngine{External: coretest.NewExternal()}, &intent}})
	o.Must(o.Root, write, "sys/mounts/s", `{"type": "sloppy"}`)
	id := o.Must(o.Root, write, "s/make", "").LeaseID
	o.State().Advance(30 * time.Minute)
	if l, err := o.RenewLease(id, 2*time.Hour); err != nil || o.LeaseExpiry(id).Sub(o.Now()) != 2*time.Hour {
		t.Errorf("renewed for two hours, it is %v, %v, and ends in %v", l, err, o.LeaseExpiry(id).Sub(o.Now()))
	}
}

// Lease data that cannot be encoded, or is too large, is rejected and leaves no lease.
func TestDataOfLeases(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	for name, data := range map[string]string{"no text": "\xff", "too large": strings.Repeat("x", 1<<20)} {
		l, err := o.GrantLease(&conclavev1.GrantLeaseRequest{Ttl: durationpb.New(time.Hour),
			Data: map[string]*conclavev1.Field{"k": {Kind: &conclavev1.Field_Text{Text: data}}}})
		if err == nil {
			t.Errorf("%s: it was granted as %s", name, l.GetId())
		}
	}
	if all := o.ListLeases("by id", "jobs", 0).Leases; len(all) > 0 {
		t.Errorf("there are %v", all)
	}
}
