package coretest

import (
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// External simulates external systems that hold accounts and can be down.
type External struct {
	Mu           sync.Mutex
	Accounts     map[string]time.Time // expiry by "system/name"
	down         map[string]bool      // systems
	AfterCreate  func() error         // runs after an account is created
	OnRenew      func() error         // renews an account instead
	BeforeCreate func()               // runs before an account is created
	BeforeRevoke func() error         // runs before an account is removed
	RevokeErr    error                // the error for removing an account whose name starts with "stuck"
	Revoked      int
}

func NewExternal() *External {
	return &External{Accounts: map[string]time.Time{}, down: map[string]bool{}}
}

var ErrDown = errors.New("connection refused")

func (w *External) Change(system string, f func()) error {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	if w.down[system] {
		return &engine.OutsideError{System: system, Why: "it cannot be reached", Cause: ErrDown}
	}
	f()
	return nil
}

func (w *External) SetDown(system string, down bool) {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	w.down[system] = down
}

// AwaitRevoked waits for the given number of revocations, including those of accounts that did not exist.
func (w *External) AwaitRevoked(t *testing.T, want int) {
	t.Helper()
	testwait.Equal(t, "the revocations", want, func() int {
		w.Mu.Lock()
		defer w.Mu.Unlock()
		return min(w.Revoked, want)
	})
}

func (w *External) AccountNames() []string {
	w.Mu.Lock()
	defer w.Mu.Unlock()
	return slices.Sorted(maps.Keys(w.Accounts))
}

// AwaitAccounts waits until exactly the given accounts exist.
func (w *External) AwaitAccounts(t *testing.T, want ...string) {
	t.Helper()
	testwait.For(t, "the external accounts", func(context.Context) error {
		if got := w.AccountNames(); !slices.Equal(got, want) {
			return fmt.Errorf("got %q, want %q", got, want)
		}
		return nil
	})
}

// AccountEngine is a secrets engine whose credentials are accounts in an External. "creds/SYSTEM" creates one.
type AccountEngine struct{ *External }

func (AccountEngine) Type() string    { return "agency" }
func (AccountEngine) Summary() string { return "accounts elsewhere" }

type accountRequest struct {
	System string `path:"system"`
	Name   string `json:"name"`
	Fixed  bool   `json:"fixed"`
}

type Account struct {
	Name string `json:"name"`
}

func (a AccountEngine) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "creds/{system}", Writes: true,
		Parallel: true, Summary: "make an account"}, a.create),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "open/{system}", Open: true, Writes: true, Summary: "make an account for anybody"},
			a.create),
		engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "moves/{system}", Writes: true, Summary: "change something in two commits"}, a.move)}, nil
}

// move stores a name in one commit, uses it externally, and deletes it in a second commit.
func (a AccountEngine) move(c *engine.Call, r *accountRequest) (*Account, error) {
	var kept string
	there, err := engine.GetJSON(c, engine.Path{"move"}, &kept)
	if err != nil {
		return nil, err
	}
	if !there {
		c.Again()
		return &Account{"too early"}, engine.PutJSON(c, engine.Path{"move"}, r.Name)
	}
	c.Before(func(context.Context) error {
		return a.Change(r.System, func() { a.Accounts["moved to "+kept] = time.Time{} })
	})
	return &Account{kept}, c.DeleteRecord(engine.Path{"move"})
}

func (a AccountEngine) create(c *engine.Call, r *accountRequest) (*Account, error) {
	if r.Name == "" { // each run generates a new name, as a database does
		drawn := make([]byte, 8)
		if _, err := io.ReadFull(c.Rand, drawn); err != nil {
			return nil, err
		}
		r.Name = hex.EncodeToString(drawn)
	}
	name := r.System + "/" + r.Name
	c.Intend(engine.Intent{System: r.System, Undo: []byte(name), Within: time.Minute, TTL: time.Hour, MaxTTL: 2 * time.Hour,
		Renewable: !r.Fixed, Act: func(context.Context) error {
			if a.BeforeCreate != nil {
				a.BeforeCreate()
			}
			if err := a.Change(r.System, func() { a.Accounts[name] = time.Time{} }); err != nil {
				return err
			}
			if a.AfterCreate != nil {
				return a.AfterCreate()
			}
			return nil
		}})
	return &Account{r.Name}, nil
}

func (a AccountEngine) Undo(_ *engine.Call, undo []byte) (func(context.Context) error, error) {
	system, _, _ := strings.Cut(string(undo), "/")
	return func(context.Context) error {
		a.Mu.Lock()
		stuck := a.RevokeErr
		a.Mu.Unlock()
		if stuck != nil && strings.Contains(string(undo), "/stuck") {
			return stuck
		}
		if a.BeforeRevoke != nil {
			if err := a.BeforeRevoke(); err != nil {
				return err
			}
		}
		return a.Change(system, func() {
			delete(a.Accounts, string(undo))
			a.Revoked++
		})
	}, nil
}

func (a AccountEngine) Renew(_ *engine.Call, undo []byte, until time.Time) (func(context.Context) error, error) {
	system, _, _ := strings.Cut(string(undo), "/")
	return func(context.Context) error {
		if a.OnRenew != nil {
			return a.OnRenew()
		}
		return a.Change(system, func() { a.Accounts[string(undo)] = until })
	}, nil
}

// NewAccounts returns a Harness with an AccountEngine at acct/. No revoker is running yet.
func NewAccounts(t *testing.T) (*Harness, *External) {
	t.Helper()
	w := NewExternal()
	o := NewWith(t, map[string]engine.Backend{"agency": AccountEngine{w}})
	o.Must(o.Root, engine.VerbWrite, "sys/mounts/acct", `{"type": "agency"}`)
	return o, w
}

// StartRevoker runs the revoker of expired leases until the test ends.
func (o *Harness) StartRevoker() *duties.Undoer {
	u := duties.NewUndoer(o.Pipeline, o.Now, slog.New(slog.NewTextHandler(io.Discard, nil)),
		duties.Pace{Look: time.Millisecond, First: time.Millisecond, Most: 4 * time.Millisecond})
	ctx, stop := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		u.Run(ctx)
	}()
	o.T.Cleanup(func() {
		stop()
		<-done
	})
	return u
}

// AwaitLeases waits for the given number of leases, including those that await revocation.
func (o *Harness) AwaitLeases(want uint64) {
	o.T.Helper()
	testwait.Contains(o.T, "the leases", fmt.Sprintf(`"lease_count":%d,`, want), func() string {
		return fmt.Sprintf("%s", o.Must(o.Root, engine.VerbRead, "sys/leases/count", "").Data)
	})
}

// LeaseExpiry returns when a lease expires.
func (o *Harness) LeaseExpiry(id string) time.Time {
	o.T.Helper()
	raw, err := json.Marshal(o.Must(o.Root, engine.VerbWrite, "sys/leases/lookup", `{"lease_id": "`+id+`"}`).Data)
	var l struct {
		At time.Time `json:"expire_time"`
	}
	if err := errors.Join(err, json.Unmarshal(raw, &l)); err != nil {
		o.T.Fatal(err)
	}
	return l.At
}

// NewPausedNode returns a Harness whose node pauses while it creates an account, until the lease has expired.
func NewPausedNode(t *testing.T) (*Harness, *External) {
	o, w := NewAccounts(t)
	o.StartRevoker()
	w.BeforeCreate = func() {
		o.Advance(2 * time.Minute)
		o.AwaitLeases(0)
	}
	return o, w
}

// LeaseOrders are the orders in which leases can be listed.
var LeaseOrders = map[string]func(*conclavev1.ListLeasesRequest){
	"by id":       func(*conclavev1.ListLeasesRequest) {},
	"unsorted":    func(r *conclavev1.ListLeasesRequest) { r.Unsorted = true },
	"ending soon": func(r *conclavev1.ListLeasesRequest) { r.ExpiringWithin = durationpb.New(100 * time.Hour) },
}

func (o *Harness) ListLeases(how, prefix string, limit uint32) *conclavev1.ListLeasesResponse {
	o.T.Helper()
	r := &conclavev1.ListLeasesRequest{Prefix: prefix, Limit: limit}
	LeaseOrders[how](r)
	page, err := core.Send[*conclavev1.ListLeasesResponse](o.T.Context(), o.Pipeline, o.Root, r)
	if err != nil {
		o.T.Fatal(err)
	}
	return page
}

func (o *Harness) GrantLease(r *conclavev1.GrantLeaseRequest) (*conclavev1.Lease, error) {
	o.T.Helper()
	r.Prefix = "jobs/a"
	got, err := core.Send[*conclavev1.GrantLeaseResponse](o.T.Context(), o.Pipeline, o.Root, r)
	return got.GetLease(), err
}

func (o *Harness) RenewLease(id string, ttl time.Duration) (*conclavev1.Lease, error) {
	o.T.Helper()
	got, err := core.Send[*conclavev1.RenewLeaseResponse](o.T.Context(), o.Pipeline, o.Root, &conclavev1.RenewLeaseRequest{Id: id, Ttl: durationpb.New(ttl)})
	return got.GetLease(), err
}

func (o *Harness) LookupLease(id string) *conclavev1.Lease {
	o.T.Helper()
	got, err := core.Send[*conclavev1.LookupLeaseResponse](o.T.Context(), o.Pipeline, o.Root, &conclavev1.LookupLeaseRequest{Id: id})
	if err != nil {
		o.T.Fatal(err)
	}
	return got.GetLease()
}

// TimeEngine is a secrets engine that records the time of each request.
type TimeEngine struct{ Timely bool }

func (TimeEngine) Type() string    { return "diary" }
func (TimeEngine) Summary() string { return "times" }

func (d TimeEngine) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "note", Writes: true, Summary: "note the time"},
		func(c *engine.Call, _ *struct{}) (*struct{}, error) {
			if d.Timely {
				c.Timely()
			}
			return nil, engine.PutJSON(c, engine.Path{c.Now().UTC().Format(time.RFC3339)}, true)
		}),
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "", Summary: "list the times"},
			func(c *engine.Call, _ *struct{}) (*engine.ListAnswer, error) {
				names, _, err := c.Records(nil, "", 10)
				return &engine.ListAnswer{Keys: names}, err
			})}, nil
}
