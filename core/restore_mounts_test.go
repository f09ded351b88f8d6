package core_test

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// mountNames lists the non-default mounts, as PATH=TYPE.
func mountNames(o *coretest.Harness) string {
	o.T.Helper()
	r := o.Must(o.Root, read, "sys/mounts", "")
	raw, err := json.Marshal(r.Data)
	if err != nil {
		o.T.Fatal(err)
	}
	var all map[string]struct{ Type string }
	if err := json.Unmarshal(raw, &all); err != nil {
		o.T.Fatal(err)
	}
	var names []string
	for path, m := range all {
		if m.Type == "kv" || m.Type == "agency" || m.Type == "database" {
			names = append(names, path+"="+m.Type)
		}
	}
	slices.Sort(names)
	return strings.Join(names, " ")
}

// A restore brings back the snapshot's mounts. Newer ones are removed, unless they have external accounts, which could not be
// revoked without them. Such a mount is moved aside if the snapshot uses its path.
func TestMountsAfterGoingBack(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ then, since, want string }{
		"nothing has changed":       {"keep=kv", "", "acct/=agency keep/=kv secret/=kv"},
		"a newer one of secrets":    {"", "new=kv", "acct/=agency secret/=kv"},
		"a newer one with accounts": {"", "new=agency", "acct/=agency new/=agency secret/=kv"},
		"one that was removed":      {"old=kv", "-old", "acct/=agency old/=kv secret/=kv"},
		"its path has another one":  {"old=kv", "-old old=agency", "acct/=agency old-newer1/=agency old/=kv secret/=kv"},
		"one lies above it":         {"old/below=kv", "-old/below old=agency", "acct/=agency old-newer1/=agency old/below/=kv secret/=kv"},
		"one lies below it":         {"old=kv", "-old old/below=agency", "acct/=agency old-newer1/below/=agency old/=kv secret/=kv"},
		"the path aside is taken": {"old=kv old-newer1=kv", "-old -old-newer1 old=agency",
			"acct/=agency old-newer1/=kv old-newer2/=agency old/=kv secret/=kv"},
		"one whose name begins alike": {"old=kv", "older=agency", "acct/=agency old/=kv older/=agency secret/=kv"},
	} {
		t.Run(name, func(t *testing.T) {
			o, _ := coretest.NewAccounts(t)
			o.RaiseLevel()
			o.StartRevoker() // which cleans up unmounted mounts
			change := func(steps string) {
				for step := range strings.FieldsSeq(steps) {
					if path, removed := strings.CutPrefix(step, "-"); removed {
						o.Must(o.Root, engine.VerbDelete, "sys/mounts/"+path, "")
						continue
					}
					path, kind, _ := strings.Cut(step, "=")
					o.Must(o.Root, write, "sys/mounts/"+path, fmt.Sprintf(`{"type": %q}`, kind))
				}
			}
			change(c.then)
			image := o.Snapshot()
			change(c.since)
			o.Restore(image)
			if got := mountNames(o); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
		})
	}
}

// An auth method that was removed since the snapshot comes back without its tokens, even after a second restore. Tokens of a
// method that existed throughout stay valid.
func TestTokensOfReturnedMethods(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	o.RaiseLevel()
	login := func(method string) core.Caller {
		t.Helper()
		return core.Caller{Token: redact.New(o.Must(core.Caller{}, write, "auth/"+method+"/login/ann", `{"password": "correct horse"}`).Auth.Text)}
	}
	tokens := map[string]core.Caller{}
	for _, method := range []string{"stays", "removed"} {
		o.Must(o.Root, write, "sys/auth/"+method, `{"type": "userpass"}`)
		o.Must(o.Root, write, "auth/"+method+"/users/ann", `{"password": "correct horse"}`)
		tokens[method] = login(method)
	}
	image := o.Snapshot()
	o.State().Advance(time.Second)
	o.Must(o.Root, engine.VerbDelete, "sys/auth/removed", "")
	for round := range 2 {
		o.Restore(image)
		if stays, removed := o.TokenValid(tokens["stays"]), o.TokenValid(tokens["removed"]); !stays || removed {
			t.Errorf("round %d: a token of the method that stays lives %v, one of the other %v", round, stays, removed)
		}
		if newer := login("removed"); !o.TokenValid(newer) {
			t.Errorf("round %d: a new login at the method that is back does not count", round)
		}
		o.State().Advance(time.Second)
	}
}

// A restore keeps the current database configs, and brings back deleted ones. So the users of both can still be removed from
// their servers.
func TestDatabasesAfterGoingBack(t *testing.T) {
	t.Parallel()
	for name, since := range map[string]func(*coretest.Harness){
		"nothing has changed": func(*coretest.Harness) {},
		"it has moved":        func(o *coretest.Harness) { o.PointDBAt("b") },
		"it was removed":      func(o *coretest.Harness) { o.Must(o.Root, engine.VerbDelete, "db/config/main", "") },
		"removed, and written anew": func(o *coretest.Harness) {
			o.Must(o.Root, engine.VerbDelete, "db/config/main", "")
			o.PointDBAt("b")
		},
	} {
		t.Run(name, func(t *testing.T) {
			o, all := coretest.NewFakeDB(t)
			o.RaiseLevel()
			made := []coretest.DBUser{o.NewDBUser()}
			image := o.Snapshot()
			made = append(made, o.NewDBUser())
			since(o)
			if name != "it was removed" {
				made = append(made, o.NewDBUser())
			}
			o.Restore(image)
			o.StartRevoker()
			made = append(made, o.NewDBUser())
			for _, u := range made {
				o.RevokeDBUser(u)
			}
			o.AwaitLeases(0)
			if a, b := all.UsersOn("a"), all.UsersOn("b"); len(a)+len(b) > 0 {
				t.Errorf("left are %q and %q", a, b)
			}
		})
	}
}

// chest is an engine whose records must match an external system. It is woken when a restore brings them back.
type chest struct{ woken chan string }

func (chest) Type() string              { return "chest" }
func (chest) Summary() string           { return "what lies outside, too" }
func (chest) Outward() []engine.Staying { return []engine.Staying{{Deleted: true}} }

func (chest) Routes(map[string]string) ([]engine.Route, error) {
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: write, Path: "it", Writes: true, Summary: "Put it in."}, func(c *engine.Call, _ *struct{}) (*struct{}, error) {
			return nil, engine.PutJSON(c, engine.Path{"it"}, true)
		}),
		engine.NewRoute(engine.Route{Verb: engine.VerbDelete, Path: "it", Writes: true, Summary: "Take it out."},
			func(c *engine.Call, _ *struct{}) (*struct{}, error) {
				return nil, c.DeleteRecord(engine.Path{"it"})
			}),
	}, nil
}

func (b chest) Wake(c *engine.Call, reason string) error {
	b.woken <- c.Mount.Path + ": " + reason
	return nil
}

func (chest) WakeFailed(*engine.Call, string, string) error { return nil }

// Exactly the mounts in which a restore brings back deleted records are woken, because those records may be stale.
func TestMountsLookAfterWhatComesBack(t *testing.T) {
	t.Parallel()
	b := chest{make(chan string, 10)}
	o := coretest.NewWith(t, map[string]engine.Backend{"chest": b})
	o.RaiseLevel()
	mounts := []string{"one", "stays", "three", "two"}
	for _, m := range mounts {
		o.Must(o.Root, write, "sys/mounts/"+m, `{"type": "chest"}`)
		o.Must(o.Root, write, m+"/it", "")
	}
	image := o.Snapshot()
	for _, m := range mounts {
		if m != "stays" {
			o.Must(o.Root, engine.VerbDelete, m+"/it", "")
		}
	}
	o.Restore(image)
	o.StartRevoker()
	var woken []string
	for range 3 {
		woken = append(woken, testwait.Receive(t, fmt.Sprintf("the wake-up after %q", woken), b.woken))
	}
	slices.Sort(woken)
	if got, want := strings.Join(woken, ", "), "one/: went back, three/: went back, two/: went back"; got != want {
		t.Errorf("woken were %s; want %s", got, want)
	}
}

// A node of another release may not know a mount's type. It then responds as if nothing were mounted there.
func TestMountsOfUnknownTypes(t *testing.T) {
	t.Parallel()
	o, _ := coretest.NewAccounts(t)
	view, err := o.Ledger.View()
	if err != nil {
		t.Fatal(err)
	}
	cfg, _, err := custody.ReadSealConfig(view)
	if err := errors.Join(err, view.Close()); err != nil {
		t.Fatal(err)
	}
	gate := core.NewGate(rand.Reader, core.Builtin, nil)
	if _, err := gate.Submit(cfg, o.Shares[0], netip.Addr{}); err != nil {
		t.Fatal(err)
	}
	o.Pipeline = core.NewPipeline(core.Options{Gate: gate, Ledger: o.Ledger, Clock: o.Clock, Rand: rand.Reader, Writable: func() error { return nil }})
	for range 2 {
		_, err = o.Send(o.Root, write, "acct/creds/pg", `{"name": "a"}`)
		coretest.WantReason(t, err, conclavev1.Reason_REASON_NOT_FOUND)
	}
}
