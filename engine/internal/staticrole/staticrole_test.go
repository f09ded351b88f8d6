package staticrole

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
	"github.com/conclave-secrets/conclave/rotation"
)

type role struct {
	Accounts []string
	rotation.Rule
}

type password struct{ Text engine.Secret }

// A vendor is the smallest engine with static roles, and also their external system. Its passwords are p1, p2 and so on.
type vendor struct {
	Roles[role, password]
	valid  []engine.Secret
	outage error
}

func newVendor(t *testing.T) (*testmount.Mount, *vendor) {
	v := &vendor{}
	v.Roles = Roles[role, password]{Records: engine.Records[role]{What: "static role", Path: "roles", Dir: "role"},
		Creds: "creds", Config: "config", Field: "password",
		Secret: func(p password) engine.Secret { return p.Text },
		Rule:   func(r *role) rotation.Rule { return r.Rule },
		Target: func(c *engine.Call, _ string, _ *role, s *State[password]) (rotation.Target[password], error) {
			_, err := c.Record(engine.Path{"config"})
			return target{v, s.Number}, err
		}}
	return testmount.New(t, v), v
}

func (*vendor) Type() string    { return "vendor" }
func (*vendor) Summary() string { return "" }

type writeRequest struct {
	Name     string         `path:"name"`
	Accounts engine.Strings `json:"accounts"`
	Imported engine.Bool    `json:"imported"`
	rotation.Changes
}

type credential struct {
	Password engine.Secret `json:"password"`
	TTL      int64         `json:"ttl"`
}

func (v *vendor) Routes(map[string]string) ([]engine.Route, error) {
	return append(v.Roles.Routes(), engine.OnWrite(v.Records, "", v.write),
		engine.OnDelete(v.Records, "", func(c *engine.Call, _ *Name, name string, r *role) error { return v.Delete(c, name, r.Accounts...) }),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "creds/{name}"}, func(c *engine.Call, q *Name) (*credential, error) {
			_, s, err := v.Read(c, q.Name)
			if err != nil {
				return nil, err
			}
			return &credential{s.Current.Text, SecondsUntil(c, s.Begins())}, nil
		})), nil
}

func (v *vendor) write(c *engine.Call, q *writeRequest, name string, r *role) (*role, error) {
	if c.Continued {
		return nil, v.Continue(c, name)
	}
	if r != nil {
		q.Apply(&r.Rule, true)
		return r, v.Update(c, name, r)
	}
	r, s := &role{Accounts: q.Accounts}, &State[password]{}
	q.Apply(&r.Rule, true)
	if q.Imported {
		s.Current = &password{}
	}
	return r, v.Create(c, name, r, s, r.Accounts...)
}

type target struct {
	*vendor
	rotations uint64
}

func (t target) act(do func()) (rotation.Act, error) {
	return func(context.Context) error {
		if t.outage == nil {
			do()
		}
		return t.outage
	}, nil
}

func (t target) Generate(*engine.Call, *password) (password, error) {
	return password{engine.Secret(fmt.Sprint("p", t.rotations+1))}, nil
}

func (t target) Install(_ *engine.Call, _ *password, next password) (rotation.Act, error) {
	return t.act(func() { t.valid = append(t.valid, next.Text) })
}

func (t target) Revoke(_ *engine.Call, previous password, _ *password) (rotation.Act, error) {
	return t.act(func() { t.valid = slices.DeleteFunc(t.valid, func(s engine.Secret) bool { return s == previous.Text }) })
}

func (target) Verify(*engine.Call, password) (rotation.Act, error) { return nil, nil }
func (target) Outdated(*engine.Call, password) (bool, error)       { return false, nil }
func (target) Promoted(*engine.Call, password) error               { return nil }
func (target) Overlaps() bool                                      { return true }
func (target) Terms(*engine.Call) (string, error)                  { return "", nil }

func (v *vendor) wantValid(t *testing.T, want ...engine.Secret) {
	t.Helper()
	if !slices.Equal(v.valid, want) {
		t.Errorf("got the valid passwords %s, want %s", testmount.JSON(v.valid), testmount.JSON(want))
	}
}

// get returns the result of a function that needs a call.
func get[T any](m *testmount.Mount, read func(*engine.Call) (T, error)) (value T) {
	m.Call(func(c *engine.Call) (err error) { value, err = read(c); return err }).OK()
	return value
}

const daily = `{"accounts": "a,b", "rotation_period": "24h"}`

var errDown = &engine.OutsideError{System: "the vendor", Why: "it is down"}

func TestARoleIsRotatedOnItsScheduleAndOnRequest(t *testing.T) {
	m, v := newVendor(t)
	m.Advance(time.Hour).OK()
	m.Write("roles/app", daily).OK()
	m.Read("creds/app").Has("password=p1", "ttl=86400")
	m.Write("roles/app", `{"rotation_period": "12h"}`).OK()
	m.Advance(12 * time.Hour).OK()
	v.wantValid(t, "p1", "p2")
	m.Write("rotate-role/app", nil).Invalid("the previous credential is still valid")
	m.Advance(time.Hour).OK()
	v.wantValid(t, "p2")
	m.Write("rotate-role/app", `{"now": true}`).OK()
	v.wantValid(t, "p3")
	m.Read("rotation/app").Has("step=idle", "rotations=3")
	m.List("rotation").Has(`keys=["app"]`)

	m.Store.Advance(13 * time.Hour) // without wake-ups
	m.Read("creds/app").Has("ttl=0")
}

func TestAMissingRoleIsReported(t *testing.T) {
	m, _ := newVendor(t)
	m.Read("creds/app").Invalid("no static role")
	m.Write("rotate-role/app", nil).Invalid("no static role")
	m.Read("rotation/app").NotFound()
}

func TestAnImportedCredentialIsKeptForAWholePeriod(t *testing.T) {
	m, v := newVendor(t)
	if !m.Write("roles/app", `{"imported": true, "rotation_period": "24h"}`).OK().Timely {
		t.Error("the schedule may start from a stale time")
	}
	m.Advance(24*time.Hour - time.Second).OK()
	v.wantValid(t)
	m.Advance(time.Second).OK()
	v.wantValid(t, "p1")
}

func TestAnAccountBelongsToOneRole(t *testing.T) {
	m, v := newVendor(t)
	m.Write("roles/app", daily).OK()
	const other = `{"accounts": "c,b", "rotation_period": "24h"}`
	m.Write("roles/other", other).Invalid("another static role")
	if !get(m, v.Exist) {
		t.Error("no role exists")
	}
	m.Delete("roles/app").OK()
	if counts := get(m, v.CountRotations); get(m, v.Exist) || counts.Well != 0 {
		t.Errorf("something is left of the role: %+v", counts)
	}
	m.Advance(48 * time.Hour).OK()
	v.wantValid(t, "p1")
	m.Write("roles/other", other).OK()
}

func TestAWakeUpFinishesTheFirstRotationAndRecordsItsFailures(t *testing.T) {
	m, v := newVendor(t)
	m.CrashAfter(1)
	m.Write("roles/app", daily).Fails("crashed")
	m.Read("creds/app").Invalid("no credential yet")
	m.Read("rotation/app").Has("next_rotation=2026-01-01T00:00:00Z")
	for _, reason := range []string{"app", "pending/app", "rotation/deleted"} {
		m.Call(func(c *engine.Call) error { return v.Wake(c, reason) }).OK()
		m.Call(func(c *engine.Call) error { return v.WakeFailed(c, reason, "of another") }).OK()
	}
	m.Read("rotation/app").Has("rotations=0", "failure=")

	v.outage = errDown
	m.Advance(rotation.Resume).Outside("it is down")
	m.Read("rotation/app").Has("failure=the vendor: it is down")
	if got := get(m, v.CountRotations); got.Failing != 1 {
		t.Errorf("got %+v, want one failing rotation", got)
	}
	v.outage = nil
	m.Advance(0).OK()
	m.Read("creds/app").Has("password=p1")

	earlier := m.Store.Begin(m.Info.ID) // it conflicts with any write to the state
	if _, err := engine.GetJSON(earlier, statePath("app"), new(any)); err != nil {
		t.Fatal(err)
	}
	m.Call(func(c *engine.Call) error { return v.WakeFailed(c, "rotation/app", "late") }).OK()
	if err := earlier.DeleteRecord(engine.Path{"other"}); err != nil || earlier.Commit() != nil {
		t.Errorf("the failure of a finished step was stored (%v)", err)
	}
}

func TestAReaderIsAwaitedButAWatchIsNot(t *testing.T) {
	for watched, valid := range map[bool][]engine.Secret{false: {"p1", "p2"}, true: {"p2"}} {
		m, v := newVendor(t)
		m.Write("roles/app", `{"rotation_period": "24h", "wait_for_readers": "5h"}`).OK()
		m.Watched = watched
		m.Read("creds/app").Has(map[bool]string{false: "ttl=86400", true: "ttl=0"}[watched])
		m.Watched = false
		m.Advance(26 * time.Hour).OK()
		v.wantValid(t, valid...)
		m.Read("creds/app").Has("password=p2")
		m.Advance(0).OK()
		v.wantValid(t, "p2")
	}
}

func TestTheInventoryDescribesARole(t *testing.T) {
	m, v := newVendor(t)
	item := func(name string) *engine.Item {
		return get(m, func(c *engine.Call) (*engine.Item, error) { return v.Kind().Describe(c, name) })
	}
	m.Write("roles/app", daily).OK()
	if got := item("app"); string(got.Values["password"]) != "p1" || got.Version != 1 || got.Rotate != "rotate-role/app" || got.Waits != "" {
		t.Errorf("got %+v", got)
	}
	m.Write("roles/imported", `{"imported": true, "rotation_period": "24h"}`).OK()
	v.outage = &rotation.Waiting{For: "the vendor"}
	m.Write("roles/waiting", `{"rotation_period": "24h"}`).OK()
	if imported, waiting := item("imported"), item("waiting"); imported.Values != nil || waiting.Values != nil || waiting.Waits != "the vendor" ||
		item("missing") != nil {
		t.Errorf("got %+v and %+v", imported, waiting)
	}
}

func TestScansFindTheValidCredentials(t *testing.T) {
	m, v := newVendor(t)
	m.Write("roles/imported", `{"imported": true, "rotation_period": "24h"}`).OK()
	m.Write("roles/app", daily).OK()
	m.Advance(time.Hour).OK()
	m.Write("rotate-role/app", nil).OK()
	held := get(m, func(c *engine.Call) (map[string]engine.Kept, error) {
		all := map[string]engine.Kept{}
		return all, v.Held(c, func(k engine.Kept, value []byte) { all[string(value)] = k })
	})
	if got, want := fmt.Sprint(held), "map[p1:{creds/app 2 previous.password} p2:{creds/app 2 password}]"; got != want {
		t.Fatalf("got %s, want %s", got, want)
	}
	current := secretloc.Place{State: secretloc.Current, Read: "creds/app", Written: m.Now()}
	rotatable := current
	rotatable.Rotate = "rotate-role/app"
	for _, c := range []struct {
		kept   engine.Kept
		denied []string
		want   *secretloc.Place
		told   bool
	}{
		{held["p2"], nil, &rotatable, true},
		{held["p2"], []string{"vendor/rotate-role/app", "vendor/creds/app"}, &current, true},
		{held["p2"], []string{"vendor/roles"}, &rotatable, true},
		{held["p2"], []string{"vendor/roles", "vendor/creds/app"}, &rotatable, false},
		{held["p1"], nil, &secretloc.Place{State: secretloc.Grace, Read: "creds/app", Until: m.Now().Add(time.Hour)}, true},
		{engine.Kept{Path: engine.Path{"creds", "app"}, Version: 1}, nil, nil, false},
		{engine.Kept{Path: engine.Path{"creds", "deleted"}}, nil, nil, false},
	} {
		var told bool
		m.Denied = c.denied
		got := get(m, func(call *engine.Call) (at *secretloc.Place, err error) {
			at, told, err = v.Where(call, c.kept)
			return at, err
		})
		if testmount.JSON(got) != testmount.JSON(c.want) || told != c.told {
			t.Errorf("%v without %v: got %+v, %v; want %+v, %v", c.kept, c.denied, got, told, c.want, c.told)
		}
	}
}

func TestADisabledMountLeavesOnlyTheCurrentCredential(t *testing.T) {
	m, v := newVendor(t)
	m.Write("roles/app", daily).OK()
	m.Write("rotate-role/app", nil).OK()
	want := func(rotations string, valid ...engine.Secret) {
		t.Helper()
		got := get(m, func(c *engine.Call) (all string, _ error) {
			err := v.EachRotation(c, func(path string, surplus, _ bool) { all += fmt.Sprint(path, " ", surplus) })
			return all, err
		})
		v.wantValid(t, valid...)
		if got != rotations {
			t.Errorf("got the rotations %q, want %q", got, rotations)
		}
	}
	for _, reason := range []string{"app", "rotation/deleted", "rotation/app"} {
		want("creds/app true", "p1", "p2")
		m.Call(func(c *engine.Call) error { return v.Retire(c, reason) }).OK()
	}
	want("creds/app false", "p2")
}
