package database

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/rotation"
)

// A lease gets the role's TTLs, capped by the mount's, which are also the defaults.
func TestTimesOfUsers(t *testing.T) {
	for _, c := range []struct{ role, longest, mount, mountLongest, ttl, maxTTL time.Duration }{
		{0, 0, 5, 9, 5, 9}, {3, 0, 5, 9, 3, 9}, {3, 4, 5, 9, 3, 4}, {0, 4, 5, 9, 4, 4}, {3, 10, 5, 9, 3, 9}, {3, 9, 5, 9, 3, 9},
		{10, 0, 5, 9, 9, 9}, {10, 20, 5, 9, 9, 9}, {10, 20, 5, 0, 10, 20}, {10, 0, 5, 0, 10, 0}, {0, 0, 5, 0, 5, 0},
	} {
		r := &role{DefaultTTL: engine.Duration(c.role), MaxTTL: engine.Duration(c.longest)}
		if ttl, maxTTL := timesOf(r, engine.Mount{DefaultTTL: c.mount, MaxTTL: c.mountLongest}); ttl != c.ttl || maxTTL != c.maxTTL {
			t.Errorf("%+v: got %d and %d", c, ttl, maxTTL)
		}
	}
}

// A user is created with its role's statements, and never expires before its lease. It is renewed and dropped with the statements
// that the role had then, even if the role has changed or is deleted.
func TestUsersAndTheirRole(t *testing.T) {
	at := newTown()
	e := newEra(t, at)
	const life = time.Hour
	e.puts(map[string]any{"role/app": role{Config: "pg", DefaultTTL: engine.Duration(life), Creation: Statements{"made"},
		Renewal: Statements{"renewed"}, Revocation: Statements{"removed"}}})
	var intent engine.Intent
	var made *credentials
	makes := func() error {
		answer, err := e.once(false, func(c *engine.Call) (err error) { made, err = e.b.createUser(c, &roleName{"app"}); return err })
		if err == nil {
			intent = *answer.Intent
			err = intent.Act(t.Context())
		}
		return err
	}
	if err := makes(); err != nil {
		t.Fatal(err)
	}
	if !at.knows(account{made.Username, engine.Secret(made.Password)}) || intent.TTL != life || !intent.Renewable {
		t.Errorf("what the caller gets does not log in, or its lease is %+v", intent)
	}
	if ends := e.now().Add(intent.Within + life); at.until[made.Username].Before(ends) {
		t.Errorf("the user ends at %v, and its lease at %v", at.until[made.Username], ends)
	}
	act := func(f func(c *engine.Call) (func(c *engine.Call), error)) error {
		return e.do(func(c *engine.Call) error {
			then, err := f(c)
			if err == nil {
				then(c)
			}
			return err
		})
	}
	until := e.now().Add(5 * life)
	renew := func(c *engine.Call) (func(*engine.Call), error) {
		do, err := e.b.Renew(c, intent.Undo, until)
		return func(c *engine.Call) { c.Before(do) }, err
	}
	e.puts(map[string]any{"role/app": role{Config: "pg", Creation: Statements{"other"}, Renewal: Statements{"other"}, Revocation: Statements{"other"}}})
	if err := act(renew); err != nil || at.until[made.Username].Before(until) {
		t.Errorf("renewed until %v, %v, want %v", at.until[made.Username], err, until)
	}
	e.must(func(c *engine.Call) error { return c.DeleteRecord(e.b.roles().At("app")) })
	if err := act(func(c *engine.Call) (func(*engine.Call), error) {
		do, err := e.b.Undo(c, intent.Undo)
		return func(c *engine.Call) { c.Before(do) }, err
	}); err != nil || at.people[made.Username] != nil {
		t.Errorf("it is not removed: %v", err)
	}
	if got := strings.Join(at.told, " "); got != "made renewed removed" {
		t.Errorf("the database was told %s", got)
	}
	for name, records := range map[string]map[string]any{
		"no role":                 {},
		"a role without a config": {"role/app": role{Config: "none"}},
		"a role that may not": {"role/app": role{Config: "pg"},
			"config/pg": config{Plugin: "town", URL: "town://a", Username: "root", Password: "right", AllowedRoles: engine.Strings{"apps"}}},
		"the password is no right": {"role/app": role{Config: "pg"},
			"config/pg": config{Plugin: "town", URL: "town://a", Username: "root", Password: "x", AllowedRoles: engine.Strings{"app"}}},
	} {
		e.puts(records)
		if err := makes(); err == nil || len(at.people) != 1 {
			t.Errorf("%s: %v, and there are %v", name, err, slices.Collect(maps.Keys(at.people)))
		}
	}
}

// Unknown users are those that no lease, static role or config names, including deleted configs and former servers. Only such
// users are dropped, and only if the request names them.
func TestStrangersInTheTown(t *testing.T) {
	at := newTown("v-leased", "v-static", "v-second", "v-retired", "v-before", "v-config", "v-old", "v-new", "ann")
	e := newEra(t, at)
	e.undoing = []string{`{"config": "other", "name": "v-leased"}`, "no JSON", `{"name": 5}`}
	login := func(name string) config { return config{Plugin: "town", URL: "town://a", Username: name} }
	moved := login("v-config")
	moved.Before = []config{login("v-before")}
	e.puts(map[string]any{"retired/gone": login("v-retired"), "config/other": moved,
		"static-role/app": staticRole{Config: "pg", Username: "v-static", Second: "v-second"}})
	find := func() (found *unknownUsers) {
		e.must(func(c *engine.Call) (err error) { found, err = e.b.findUnknownUsers(c, &configName{"pg"}); return err })
		return found
	}
	if got := find(); got.Prefix != "v-" || !slices.Equal(got.Names, []string{"v-new", "v-old"}) {
		t.Errorf("got %+v", got)
	}
	remove := func(names ...string) error {
		return e.do(func(c *engine.Call) error {
			_, err := e.b.removeUnknownUsers(c, &removeUnknownRequest{configName{"pg"}, names})
			return err
		})
	}
	before := len(at.people)
	for _, names := range [][]string{{}, {"v-leased"}, {"v-old", "v-static"}, {"v-old", "ann"}, {"root"}, {"v-none"}} {
		if err := remove(names...); err == nil || len(at.people) != before {
			t.Errorf("removing %q: %v, and %d users are left of %d", names, err, len(at.people), before)
		}
	}
	if err := remove("v-old"); err != nil || at.people["v-old"] != nil || len(at.people) != before-1 {
		t.Errorf("removing one: %v, and %d users are left of %d", err, len(at.people), before)
	}
	if got := find(); !slices.Equal(got.Names, []string{"v-new"}) {
		t.Errorf("after that there is %q", got.Names)
	}
}

// A config that is deleted keeps its login as long as there are leases, and not longer. One that static roles need stays.
func TestConfigsAreDeleted(t *testing.T) {
	e := newEra(t, newTown("ann"))
	remove := func() error {
		return e.do(func(c *engine.Call) error { return serve(e.b, c, engine.VerbDelete, "config/pg", &configName{"pg"}) })
	}
	own := &staticRole{Config: "pg", Username: "ann"}
	e.must(func(c *engine.Call) error { return own.own(c, "app") })
	if err := remove(); err == nil || e.config("config/pg") == nil {
		t.Errorf("a static role uses it: %v", err)
	}
	e.must(own.disown)
	for _, c := range []struct{ leaseless, kept bool }{{false, true}, {false, true}, {true, false}, {true, false}} {
		e.leaseless = c.leaseless
		if err := remove(); err != nil || e.config("config/pg") != nil || (e.config("retired/pg") != nil) != c.kept {
			t.Errorf("without leases %v: %v, the login is kept: %v", c.leaseless, err, e.config("retired/pg") != nil)
		}
	}
}

// A caller who may only write a config cannot capture its password by redirecting it or by weakening TLS.
func TestPasswordsDoNotMove(t *testing.T) {
	before := config{Plugin: "town", URL: "town://a", Username: "root", Password: "right", Next: "next",
		Former: []engine.Secret{"former"}, TLSAuthority: "ca", TLSServerName: "db", AllowedRoles: engine.Strings{"*"}}
	off := engine.Bool(false)
	for name, c := range map[string]struct {
		change func(*writeConfigRequest)
		moves  bool
	}{
		"another server":    {func(q *writeConfigRequest) { q.URL = text("town://b") }, true},
		"another authority": {func(q *writeConfigRequest) { q.TLSAuthority = text("") }, true},
		"another name":      {func(q *writeConfigRequest) { q.TLSServerName = text("x") }, true},
		"the same server":   {func(q *writeConfigRequest) { q.URL = text("town://a") }, false},
		"roles":             {func(q *writeConfigRequest) { q.AllowedRoles = &engine.Strings{"a"} }, false},
	} {
		for _, who := range []string{"somebody", "who knows the password", "who has sudo"} {
			for _, static := range []bool{false, true} {
				e := newEra(t, newTown("ann"))
				e.puts(map[string]any{"config/pg": before})
				if static {
					e.must(func(c *engine.Call) error { return (&staticRole{Config: "pg", Username: "ann"}).own(c, "app") })
				}
				q := writeConfigRequest{configName: configName{"pg"}, Verify: &off}
				c.change(&q)
				if who == "who knows the password" {
					q.Password = text("right")
				}
				if who == "who has sudo" {
					e.rights = func(path string, _ ...engine.Verb) bool { return path == "sudo here" }
				}
				err := e.do(func(call *engine.Call) error { return serve(e.b, call, engine.VerbWrite, "config/pg", &q) })
				good := !c.moves || who == "who has sudo" || who == "who knows the password" && !static
				if (err == nil) != good {
					t.Errorf("%s, by %s, with static roles %v: %v", name, who, static, err)
				}
				want := shown(&before)
				if good && c.moves && who == "who knows the password" {
					want = `right, next "", former []` // the others were for the old place
				}
				if got := shown(e.config("config/pg")); got != want {
					t.Errorf("%s, by %s: it has %s, want %s", name, who, got, want)
				}
			}
		}
	}
}

// Leak matching covers all managed passwords: the current and previous ones of static roles, and the passwords and keys of
// configs. Locations and rotation paths are shown only to callers with permission.
func TestPasswordsThatAreHeld(t *testing.T) {
	e := newEra(t, newTown())
	until := e.now().Add(time.Hour)
	e.puts(map[string]any{
		"config/pg":        config{Plugin: "town", URL: "town://a", Password: "p1", TLSKey: "k1", Next: "n1"},
		"static-role/one":  staticRole{Config: "pg", Username: "a"},
		"static-state/one": rotation.Rotation[account]{Current: &account{"a", "p2"}, Previous: &account{"b", "p3"}, Number: 7, Until: until, Since: e.now()},
		"static-role/two":  staticRole{Config: "pg", Username: "c"},
		"static-state/two": rotation.Rotation[account]{Current: &account{"c", "p4"}, Number: 1},
		"static-role/new":  staticRole{Config: "pg", Username: "d"},
	})
	held := map[string]engine.Kept{}
	e.must(func(c *engine.Call) error {
		return e.b.Held(c, func(k engine.Kept, value []byte) { held[string(value)] = k })
	})
	var got []string
	for _, value := range slices.Sorted(maps.Keys(held)) {
		k := held[value]
		got = append(got, fmt.Sprintf("%s=%s#%s@%d", value, k.Path, k.Field, k.Version))
	}
	if want := "k1=config/pg#private_key@0 p1=config/pg#password@0 p2=static-creds/one#password@7 p3=static-creds/one#previous.password@7 " +
		"p4=static-creds/two#password@1"; strings.Join(got, " ") != want {
		t.Errorf("got %s\nwant %s", strings.Join(got, " "), want)
	}
	where := func(k engine.Kept) (said string) {
		e.must(func(c *engine.Call) error {
			at, told, err := e.b.Where(c, k)
			said = "nowhere"
			if at != nil {
				said = fmt.Sprintf("read %q told %v %s rotate %q until %v", at.Read, told, at.State, at.Rotate, at.Until.Equal(until))
			}
			return err
		})
		return said
	}
	for _, c := range []struct{ may, value, want string }{
		{"", "p1", `read "" told false current rotate "" until false`},
		{"config/pg", "p1", `read "" told true current rotate "" until false`},
		{"config", "k1", `read "" told true current rotate "" until false`},
		{"rotate-root/pg", "p1", `read "" told false current rotate "rotate-root/pg" until false`},
		{"rotate-root/pg", "k1", `read "" told false current rotate "" until false`},
		{"static-creds/one", "p2", `read "static-creds/one" told true current rotate "" until false`},
		{"static-roles", "p3", `read "static-creds/one" told true grace rotate "" until true`},
		{"rotate-role/one", "p2", `read "static-creds/one" told false current rotate "rotate-role/one" until false`},
		{"rotate-role/two", "p2", `read "static-creds/one" told false current rotate "" until false`},
	} {
		e.rights = func(path string, _ ...engine.Verb) bool { return path == c.may }
		if got := where(held[c.value]); got != c.want {
			t.Errorf("%s, for who may use %s:\n got %s\nwant %s", c.value, c.may, got, c.want)
		}
	}
	older := held["p2"]
	older.Version--
	if at := where(older); at != "nowhere" {
		t.Errorf("what was replaced since is at %s", at)
	}
}

// serve runs the route of a verb and a path, with a request that is bound already.
func serve(b *Backend, c *engine.Call, verb engine.Verb, path string, request any) error {
	routes, err := b.Routes(nil)
	if err != nil {
		return err
	}
	match, _ := engine.CompileRoutes(routes).Find(verb, path)
	_, err = match.Serve(c, request)
	return err
}
