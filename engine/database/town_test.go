package database

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// A town is a database server that knows the passwords of its users.
type town struct {
	mu     sync.Mutex
	people map[string][]string // passwords by user
	until  map[string]time.Time
	down   bool
	both   bool     // users can have two passwords
	told   []string // statements with which users were made, renewed and removed
}

func newTown(people ...string) *town {
	t := &town{people: map[string][]string{"root": {"right"}}, until: map[string]time.Time{}}
	for _, name := range people {
		t.people[name] = []string{"known"}
	}
	return t
}

func (*town) Names() []string                  { return []string{"town"} }
func (*town) Usernames() Usernames             { return Usernames{"v-{{random 20}}", 40} }
func (*town) Check(s Settings) (string, error) { return s.Username, nil }
func (t *town) Open(s Settings) (Connection, error) {
	return &walk{t, s.Username, string(s.Password.Expose())}, nil
}
func (*town) Rotate(context.Context, Settings, redact.Bytes, []string) error { return errDown }

func (t *town) knows(a account) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(t.people[a.Name], string(a.Password))
}

// A walk is a connection to a town.
type walk struct {
	*town
	name, password string
}

func (w *walk) in(f func() error) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.down:
		return &engine.OutsideError{System: "town", Why: "nobody answers", Cause: errDown}
	case !slices.Contains(w.people[w.name], w.password):
		return &engine.OutsideError{System: "town", Why: "the login is refused", Cause: ErrLogin}
	}
	return f()
}

// manage is in for what only root may do to a user who is there.
func (w *walk) manage(name string, f func() error) error {
	return w.in(func() error {
		if w.name != "root" || w.people[name] == nil {
			return &engine.OutsideError{System: "town", Why: "there is no such user, or no right to change it", Refused: true}
		}
		return f()
	})
}

func (w *walk) Verify(context.Context) error { return w.in(func() error { return nil }) }
func (w *walk) Create(_ context.Context, a Account) error {
	return w.in(func() error {
		w.people[a.Name], w.until[a.Name] = []string{string(a.Password.Expose())}, a.Until
		w.told = append(w.told, a.Statements...)
		return nil
	})
}
func (w *walk) Renew(_ context.Context, name string, until time.Time, statements []string) error {
	return w.manage(name, func() error {
		w.until[name], w.told = until, append(w.told, statements...)
		return nil
	})
}
func (w *walk) Drop(_ context.Context, name string, statements []string) error {
	return w.in(func() error { delete(w.people, name); w.told = append(w.told, statements...); return nil })
}
func (w *walk) SetPassword(_ context.Context, name string, next redact.Bytes, _ []string) error {
	return w.manage(name, func() error { w.people[name] = []string{string(next.Expose())}; return nil })
}
func (w *walk) Overlaps(context.Context) (bool, error) { return w.both, nil }
func (w *walk) AddPassword(_ context.Context, name string, current, next redact.Bytes) error {
	return w.manage(name, func() error {
		w.people[name] = []string{string(current.Expose()), string(next.Expose())}
		return nil
	})
}
func (w *walk) Names(_ context.Context, prefix string, visit func(string) error) error {
	return w.in(func() error {
		for name := range w.people {
			if strings.HasPrefix(name, prefix) {
				if err := visit(name); err != nil {
					return err
				}
			}
		}
		return nil
	})
}
func (*walk) Close() {}

// An era is a mount with a town over a long time: what it wants to be woken for happens.
type era struct {
	*hall
	town  *town
	wakes []alarm
	given []account // to readers, and what others knew before
}

type alarm struct {
	at  time.Time
	why string
}

func newEra(t *testing.T, at *town) *era {
	h := newHall(t, nil)
	h.b = New(at)
	t.Cleanup(h.b.Close)
	h.puts(map[string]any{"config/pg": config{Plugin: "town", URL: "town://a", Username: "root", Password: "right", AllowedRoles: engine.Strings{"*"}}})
	return &era{hall: h, town: at}
}

func (e *era) now() time.Time { return e.store.Begin("m").Now() }

// ask is a request of a caller, with all its commits.
func (e *era) ask(handle func(*engine.Call) error) error {
	e.t.Helper()
	e.caller = engine.Caller{TokenID: "reader", DisplayName: "reader", Owns: true}
	defer func() { e.caller = engine.Caller{} }()
	return e.commits(handle)
}

func (e *era) commits(handle func(*engine.Call) error) error {
	e.t.Helper()
	for continued := false; ; continued = true {
		answer, err := e.once(continued, handle)
		if err != nil {
			return err
		}
		for _, w := range answer.Wakes {
			e.wakes = append(e.wakes, alarm{e.now().Add(w.In), w.For})
		}
		if answer.Refusal != nil || !answer.Again {
			return answer.Refusal
		}
	}
}

// pass lets time go by. What fails is tried again after an hour.
func (e *era) pass(d time.Duration) {
	e.t.Helper()
	for end := e.now().Add(d); ; {
		slices.SortStableFunc(e.wakes, func(a, b alarm) int { return a.at.Compare(b.at) })
		if len(e.wakes) == 0 || e.wakes[0].at.After(end) {
			e.store.Advance(end.Sub(e.now()))
			return
		}
		next := e.wakes[0]
		e.wakes = e.wakes[1:]
		e.store.Advance(max(0, next.at.Sub(e.now())))
		if err := e.commits(func(c *engine.Call) error { return e.b.Wake(c, next.why) }); err != nil {
			e.must(func(c *engine.Call) error { return e.b.WakeFailed(c, next.why, err.Error()) })
			e.wakes = append(e.wakes, alarm{e.now().Add(time.Hour), next.why})
		}
	}
}

func (e *era) state() (s *staticState) {
	e.t.Helper()
	e.must(func(c *engine.Call) (err error) { _, s, err = New().statics().Load(c, "app"); return err })
	return s
}

// read is what a reader gets.
func (e *era) read() (got *staticCredential, err error) {
	e.t.Helper()
	err = e.ask(func(c *engine.Call) (err error) {
		got, err = e.b.readStaticCredential(c, &roleName{"app"})
		return err
	})
	return got, err
}

func (e *era) writeStatic(q writeStaticRequest) error {
	e.t.Helper()
	q.Name = "app"
	return e.ask(func(c *engine.Call) error { return serve(e.b, c, engine.VerbWrite, "static-roles/app", &q) })
}

func (e *era) rotate(leaked bool) error {
	e.t.Helper()
	return e.ask(func(c *engine.Call) error {
		m, _ := engine.CompileRoutes(e.b.statics().Routes()).Find(engine.VerbWrite, "rotate-role/app")
		in, err := m.Bind(engine.Input{Body: engine.Object{"now": fmt.Append(nil, leaked)}})
		if err == nil {
			_, err = m.Serve(c, in)
		}
		return err
	})
}

func text(s string) *engine.Text               { return new(engine.Text(s)) }
func lasting(d time.Duration) *engine.Duration { return new(engine.Duration(d)) }

// roleOf is a static role of each kind.
func roleOf(overlap Overlap) writeStaticRequest {
	q := writeStaticRequest{Config: text("pg"), Username: text("ann"), Overlap: text(string(overlap)),
		Period: lasting(24 * time.Hour)}
	if overlap == overlapAccounts {
		q.Second = text("bob")
	}
	return q
}

// Over months of scheduled and manual rotations, with database outages: a reader always gets a working password, and the previous
// one works for the stated time. No older password works, nor one from before the role was created.
func TestStaticPasswordsOverMonths(t *testing.T) {
	for _, overlap := range []Overlap{overlapNone, overlapAccounts, overlapPasswords} {
		for seed := range uint64(2) {
			dice, at := rand.New(rand.NewPCG(seed, 1)), newTown("ann", "bob", "eve")
			at.both = true
			e := newEra(t, at)
			if err := e.writeStatic(roleOf(overlap)); err != nil {
				t.Fatal(err)
			}
			e.pass(time.Minute)
			e.given = []account{{"ann", "known"}}
			if overlap == overlapAccounts {
				e.given = append(e.given, account{"bob", "known"})
			}
			for step := range 120 {
				var did string
				switch n := dice.IntN(10); {
				case n < 4:
					d := []time.Duration{time.Second, 20 * time.Minute, time.Hour, 25 * time.Hour}[n]
					did = fmt.Sprint("pass ", d)
					e.pass(d)
				case n < 5:
					did = "change the rule"
					if err := e.writeStatic(
						writeStaticRequest{Period: lasting(time.Duration(12+dice.IntN(24)) * time.Hour)}); err != nil {
						t.Fatal(err)
					}
				case n < 7:
					did = fmt.Sprint("rotate, leaked ", n == 5)
					had := slices.Clone(e.given)
					waits := e.state().Previous != nil
					err := e.rotate(n == 5)
					if (err != nil) != (at.down || waits && n != 5) {
						t.Errorf("%s, seed %d, step %d: %s: %v, while an old one is valid: %v", overlap, seed, step, did, err, waits)
					}
					for _, old := range had {
						if n == 5 && err == nil && at.knows(old) {
							t.Errorf("%s, seed %d, step %d: what has leaked still works", overlap, seed, step)
						}
					}
				case n < 8:
					at.mu.Lock()
					at.down = !at.down
					at.mu.Unlock()
					did = fmt.Sprint("down ", at.down)
				}
				got, err := e.read()
				if err != nil {
					t.Fatal(err)
				}
				now, s := account{got.Username, got.Password}, e.state()
				if !slices.Contains(e.given, now) {
					e.given = append(e.given, now)
				}
				if overlap == overlapNone && s.Next != nil && at.down {
					continue // the one password may have been replaced already
				}
				if !at.knows(now) || got.Previous != nil && got.Previous.TTL > 0 && !at.knows(account{got.Previous.Username, got.Previous.Password}) {
					t.Fatalf("%s, seed %d, step %d, %s: a password that is handed out does not work: %v", overlap, seed, step, did, s.Step())
				}
				if (got.Previous != nil) != (s.Previous != nil && s.Previous.Password != "") {
					t.Errorf("%s, seed %d, step %d, %s: the one before is told: %v", overlap, seed, step, did, got.Previous != nil)
				}
				for _, old := range e.given {
					if old != now && at.knows(old) && (s.Previous == nil || *s.Previous != old) {
						t.Fatalf("%s, seed %d, step %d, %s: an old password of %s works", overlap, seed, step, did, old.Name)
					}
				}
			}
			if !at.knows(account{"eve", "known"}) || !at.knows(account{"root", "right"}) || len(e.given) < 10 ||
				overlap != overlapAccounts && !at.knows(account{"bob", "known"}) {
				t.Errorf("%s, seed %d: others have lost their passwords, or there were only %d", overlap, seed, len(e.given))
			}
		}
	}
}

// Deleting a role revokes the previous password and keeps the current one, and frees its users for another role. During a
// rotation or an outage, deletion needs force.
func TestStaticRolesAreDeleted(t *testing.T) {
	for _, overlap := range []Overlap{overlapNone, overlapAccounts, overlapPasswords} {
		for _, force := range []bool{false, true} {
			at := newTown("ann", "bob")
			at.both = true
			e := newEra(t, at)
			if err := e.writeStatic(roleOf(overlap)); err != nil {
				t.Fatal(err)
			}
			e.pass(time.Minute)
			first := *e.state().Current
			if err := e.rotate(false); err != nil {
				t.Fatal(err)
			}
			last := *e.state().Current
			if last == first || at.knows(first) != (overlap != overlapNone) {
				t.Errorf("%s: after a rotation the first one works: %v", overlap, at.knows(first))
			}
			remove := func() error {
				return e.ask(func(c *engine.Call) error {
					return serve(e.b, c, engine.VerbDelete, "static-roles/app", &deleteStaticRequest{roleName{"app"}, engine.Bool(force)})
				})
			}
			at.down = true
			if err := remove(); (err != nil) != (overlap != overlapNone && !force) {
				t.Errorf("%s, by force %v, while the database is down: %v", overlap, force, err)
			}
			at.down = false
			if err := remove(); err != nil || e.state() != nil {
				t.Errorf("%s: %v", overlap, err)
			}
			if !at.knows(last) || at.knows(first) != (force && overlap != overlapNone) {
				t.Errorf("%s, by force %v: the last password works: %v, and the one before: %v", overlap, force, at.knows(last), at.knows(first))
			}
			e.must(func(c *engine.Call) error { return unused(c, "pg") })
		}
	}
	e := newEra(t, newTown("ann"))
	if err := e.writeStatic(roleOf(overlapNone)); err != nil {
		t.Fatal(err)
	}
	e.town.down = true
	if err := e.rotate(false); err == nil {
		t.Error("a rotation succeeds while the database is down")
	}
	e.town.down = false
	if err := e.ask(func(c *engine.Call) error {
		return serve(e.b, c, engine.VerbDelete, "static-roles/app", &deleteStaticRequest{roleName: roleName{"app"}})
	}); err == nil || e.state() == nil {
		t.Errorf("a role is deleted during a rotation, when nobody knows the password: %v", err)
	}
}

// A role whose users are not there, are managed by others, or cannot have two passwords is rejected, and changes no password.
func TestStaticRolesThatCannotWork(t *testing.T) {
	with := func(overlap Overlap, change func(*writeStaticRequest)) writeStaticRequest {
		q := roleOf(overlap)
		change(&q)
		return q
	}
	for name, q := range map[string]writeStaticRequest{
		"no such user":               with(overlapNone, func(q *writeStaticRequest) { q.Username = text("an") }),
		"no such second user":        with(overlapAccounts, func(q *writeStaticRequest) { q.Second = text("bo") }),
		"the user of the config":     with(overlapNone, func(q *writeStaticRequest) { q.Username = text("root") }),
		"that as the second":         with(overlapAccounts, func(q *writeStaticRequest) { q.Second = text("root") }),
		"one user as both":           with(overlapAccounts, func(q *writeStaticRequest) { q.Second = text("ann") }),
		"a second user for nothing":  with(overlapNone, func(q *writeStaticRequest) { q.Second = text("bob") }),
		"two passwords":              roleOf(overlapPasswords),
		"a user of another role":     with(overlapNone, func(q *writeStaticRequest) { q.Username = text("eve") }),
		"a second one of another":    with(overlapAccounts, func(q *writeStaticRequest) { q.Second = text("eve") }),
		"a grace period for nothing": with(overlapNone, func(q *writeStaticRequest) { q.Grace = lasting(time.Hour) }),
		"a password that is wrong":   with(overlapNone, func(q *writeStaticRequest) { q.Skip, q.Password = true, text("guessed") }),
		"a password that is missing": with(overlapNone, func(q *writeStaticRequest) { q.Skip = true }),
		"no config":                  with(overlapNone, func(q *writeStaticRequest) { q.Config = text("none") }),
		"no time":                    with(overlapNone, func(q *writeStaticRequest) { q.Period = nil }),
	} {
		at := newTown("ann", "bob", "eve")
		e := newEra(t, at)
		e.must(func(c *engine.Call) error {
			return (&staticRole{Config: "pg", Username: "eve"}).own(c, "other")
		})
		if err := e.writeStatic(q); err == nil || e.state() != nil {
			t.Errorf("%s: %v", name, err)
		}
		e.pass(48 * time.Hour)
		for _, who := range []string{"ann", "bob", "eve"} {
			if !at.knows(account{who, "known"}) {
				t.Errorf("%s: the password of %s is another", name, who)
			}
		}
	}
	e := newEra(t, newTown("ann", "bob"))
	if err := e.writeStatic(with(overlapAccounts, func(q *writeStaticRequest) { q.Skip, q.Password = true, text("known") })); err != nil {
		t.Fatal(err)
	}
	if got, err := e.read(); err != nil || got.Username != "ann" || got.Password != "known" || got.Previous != nil {
		t.Errorf("a password that is kept: %+v, %v", got, err)
	}
	e.pass(time.Minute)
	if !e.town.knows(account{"ann", "known"}) || e.town.knows(account{"bob", "known"}) {
		t.Error("the first user keeps the password until its time, and what others know of the second ends at once")
	}
	for name, q := range map[string]writeStaticRequest{"another user": {Username: text("bob")}, "another config": {Config: text("other")},
		"another overlap": {Second: text(""), Overlap: text("none")}} {
		if err := e.writeStatic(q); err == nil {
			t.Errorf("a role gets %s", name)
		}
	}
}

// Readers learn the TTL of the current and the previous password. A watch sees no countdown, and does not count as a reader to
// wait for.
func TestTimesOfStaticPasswords(t *testing.T) {
	e := newEra(t, newTown("ann", "bob"))
	q := roleOf(overlapAccounts)
	q.Grace, q.Patience = lasting(time.Hour), lasting(2*time.Hour)
	if err := e.writeStatic(q); err != nil {
		t.Fatal(err)
	}
	e.pass(time.Minute)
	if err := e.rotate(false); err != nil {
		t.Fatal(err)
	}
	e.pass(10 * time.Minute)
	watched := func() (got *staticCredential) {
		e.caller = engine.Caller{TokenID: "watcher", DisplayName: "watcher", Owns: true}
		defer func() { e.caller = engine.Caller{} }()
		e.must(func(c *engine.Call) (err error) {
			c.Watched = true
			got, err = e.b.readStaticCredential(c, &roleName{"app"})
			return err
		})
		return got
	}
	before := watched()
	got, err := e.read()
	if err != nil || got.TTL != 24*3600-600 || got.Previous == nil || got.Previous.TTL != 3600-600 {
		t.Fatalf("got %+v, %v", got, err)
	}
	e.pass(time.Minute)
	after := watched()
	if *before.Previous != *after.Previous || before.TTL != after.TTL || before.Password != after.Password || after.Password != got.Password {
		t.Errorf("a watch sees %+v, and a minute later %+v", before, after)
	}
	if err := e.ask(func(c *engine.Call) error {
		readers, _, err := c.Records(engine.Path{"static-reader", "app"}, "", 9)
		if err == nil && len(readers) != 1 {
			t.Errorf("readers are %q", readers)
		}
		return err
	}); err != nil {
		t.Error(err)
	}
}
