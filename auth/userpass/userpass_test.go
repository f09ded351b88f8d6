package userpass

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/authtest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// cheap is a cost that tests can pay often.
var cheap = cost{passes: 1, kibi: 64, threads: 1}

func newCheap() *Backend { return &Backend{newHasher(cheap, 4, 64)} }

func login(name, password string) authtest.Request {
	return authtest.Write("login/"+name, fmt.Sprintf(`{"password":%q}`, password))
}

// The method keeps the contract of an auth method.
func TestContract(t *testing.T) {
	b := newCheap()
	write := authtest.Write
	code, _ := auth.NewUUID(authtest.Dice(1)) // what the first step draws
	source := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"auth":{"client_token":"t"}}`) }))
	defer source.Close()
	start := write("cutover", `{"address":"`+source.URL+`","ttl":"1h"}`)
	authtest.Test(t, authtest.Spec{
		Backend: b,
		Open:    []string{"invitation/{username}", "password/{username}"},
		Prepare: []authtest.Request{
			write("invite/ida", `{}`),
			write("users/ann", `{"password":"correct horse","token_policies":"dev"}`),
			write("users/bob", `{"password":"battery staple","bound_cidrs":"10.0.0.0/8"}`),
			write("users/old", `{"cutover":true}`), start,
		},
		Good:    login("ann", "correct horse"),
		Wrong:   []authtest.Request{login("ann", "wrong"), login("bob", "battery staple"), login("ann", "battery staple")},
		Unknown: []authtest.Request{login("eve", "wrong"), login("eve", "battery staple"), login("mallory", "correct horse")},
		Secrets: []string{"correct horse", "battery staple"},
		Work:    b.hasher.count.Load,
		Requests: []authtest.Request{
			start, authtest.Read("cutover"), authtest.Delete("cutover"), login("old", "unknown"), authtest.Read("users/old"), authtest.Delete("users/old"),
			authtest.List("users"), authtest.Read("users/ann"), authtest.Read("users/eve"),
			write("users/new", `{"password":"x","token_ttl":"1h"}`), write("users/new", `{}`), write("users/ann", `{"token_policies":["a"]}`),
			authtest.Delete("users/ann"), authtest.Delete("users/eve"), login("ann", ""), login("eve", ""),
			write("users/ann/password", `{"password":"other"}`), write("users/eve/password", `{"password":"other"}`),
			authtest.Delete("users/ann/password"),
			write("users/ann/policies", `{"policies":"a,b"}`), write("users/ann/policies", `{}`), write("users/ann/unlock", ""),
			write("invite/new", `{"token_policies":"a"}`), write("invite/ann", `{}`), write("invitation/ann", `{"code":"x","password":"long enough"}`),
			write("invitation/ida", `{"code":"`+code+`","password":"long enough"}`),
			write("password/ann", `{"password":"correct horse","new_password":"long enough"}`), write("password/ann",
				`{"password":"x","new_password":"long enough"}`),
		},
	})
}

// Transcripts of what clients see.
func TestStories(t *testing.T) {
	authtest.Stories(t, "testdata", func() engine.Backend { return newCheap() })
}

func newMount(t *testing.T, b *Backend) *authtest.Mount {
	m := authtest.NewMount(t, b, nil)
	m.Must(t, authtest.Dice(1), authtest.Write("users/ann", `{"password":"right"}`))
	return m
}

func kindOf(err error) auth.Kind {
	if c, ok := errors.AsType[*auth.CredentialError](err); ok {
		return c.Kind
	}
	return 0
}

// Of many concurrent guesses, at most the threshold are checked, for existing and unknown names alike. Then even the correct
// password is rejected.
func TestLockoutIsExact(t *testing.T) {
	for _, name := range []string{"ann", "eve"} {
		m := newMount(t, newCheap())
		kinds := make(chan auth.Kind, 40)
		var group sync.WaitGroup
		for i := range cap(kinds) {
			group.Go(func() {
				_, err := m.Do(login(name, fmt.Sprint("guess ", i)), authtest.Dice(byte(i)))
				kinds <- kindOf(err)
			})
		}
		group.Wait()
		close(kinds)
		seen := map[auth.Kind]int{}
		for k := range kinds {
			seen[k]++
		}
		if seen[auth.Invalid] != 5 || seen[auth.Locked] != 35 {
			t.Errorf("%s: guesses were %v", name, seen)
		}
		if _, err := m.Do(login(name, "right"), authtest.Dice(1)); kindOf(err) != auth.Locked {
			t.Errorf("%s: the locked name is told %v", name, err)
		}
	}
}

// The longest allowed password works, and a longer one is rejected.
func TestLongestPassword(t *testing.T) {
	m := newMount(t, newCheap())
	longest := strings.Repeat("p", maxPasswordBytes)
	for password, want := range map[string]bool{longest: true, longest + "p": false} {
		_, err := m.Do(authtest.Write("users/long", fmt.Sprintf(`{"password":%q}`, password)), authtest.Dice(1))
		if (err == nil) != want {
			t.Errorf("setting one of %d bytes: %v", len(password), err)
		}
		if _, err := m.Do(login("long", password), authtest.Dice(2)); (err == nil) != want {
			t.Errorf("a login with one of %d bytes: %v", len(password), err)
		}
	}
}

// A user whose password was set with its line end, by a release that kept it, still logs in with
// the file that it was set from.
func TestPasswordWithLineEnd(t *testing.T) {
	b := newCheap()
	m := newMount(t, b)
	hash, err := b.hasher.Hash(t.Context(), authtest.Dice(1), "", "kept\n")
	if err != nil {
		t.Fatal(err)
	}
	tx := m.Store.Begin("mount")
	if err := engine.PutJSON(tx, users.At("old"), &user{Password: hash}); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	for password, want := range map[string]bool{"kept\n": true, "kept": false} {
		if _, err := m.Do(login("old", password), authtest.Dice(2)); (err == nil) != want {
			t.Errorf("a login with %q: %v", password, err)
		}
	}
}

// A correct login does not commit if the last allowed guess fails concurrently.
func TestSuccessLosesAgainstLock(t *testing.T) {
	m := newMount(t, newCheap())
	b, err := m.Bind(login("ann", "right"))
	if err != nil {
		t.Fatal(err)
	}
	tx := m.Store.Begin("mount")
	if a, err := m.Run(t.Context(), tx, authtest.Dice(1), b); err != nil || a.Login == nil {
		t.Fatal(a, err)
	}
	for range 5 {
		if _, err := m.Do(login("ann", "wrong"), authtest.Dice(2)); kindOf(err) != auth.Invalid {
			t.Fatal(err)
		}
	}
	// core proposes the token with these guards; any write shows whether they hold.
	if err := tx.PutRecord(engine.Path{"token"}, nil); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); !errors.Is(err, enginetest.ErrConflict) {
		t.Errorf("the login commits: %v", err)
	}
}

// A request that is retried after a conflict does not hash again. Two requests hash twice, even for the same password and unknown
// names: otherwise the timing of one would reveal the other.
func TestOneRequestHashesOnce(t *testing.T) {
	b := newCheap()
	m := newMount(t, b)
	for _, r := range []authtest.Request{login("ann", "right"), login("ann", "wrong"), login("eve", "wrong"), login("mallory", "wrong")} {
		for range 2 {
			bound, err := m.Bind(r)
			if err != nil {
				t.Fatal(err)
			}
			before := b.hasher.count.Load()
			for range 5 {
				a, err := m.Run(t.Context(), m.Store.Begin("mount"), authtest.Dice(1), bound)
				if err != nil || (a.Login != nil) != strings.Contains(r.Body, "right") {
					t.Errorf("%s: %+v, %v", r.Path, a, err)
				}
			}
			if n := b.hasher.count.Load() - before; n != 1 {
				t.Errorf("%s: five runs hashed %d times", r.Path, n)
			}
		}
	}
}

// A login with the old password fails if the password is replaced while it is being hashed.
func TestPasswordIsReplacedMeanwhile(t *testing.T) {
	b := newCheap()
	m := newMount(t, b)
	bound, err := m.Bind(login("ann", "right"))
	if err != nil {
		t.Fatal(err)
	}
	if a, err := m.Run(t.Context(), m.Store.Begin("mount"), authtest.Dice(1), bound); err != nil || a.Login == nil {
		t.Fatal(a, err)
	}
	m.Must(t, authtest.Dice(2), authtest.Write("users/ann/password", `{"password":"other"}`))
	a, err := m.Run(t.Context(), m.Store.Begin("mount"), authtest.Dice(1), bound)
	if err != nil || a.Login != nil || kindOf(a.Refusal) != auth.Invalid {
		t.Errorf("with the old password: %+v, %v", a, err)
	}
}

// Concurrent hashing is limited. A caller is rejected if the queue is full, and leaves it when it gives up.
func TestHashingIsBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := newHasher(cheap, 1, 1)
		if err := h.logins.enter(t.Context(), "here"); err != nil { // someone hashes
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		gaveUp := make(chan error, 1)
		go func() {
			_, err := h.Verify(ctx, attempt{"here", h.dummy, "waits"})
			gaveUp <- err
		}()
		synctest.Wait()
		var busy *auth.UnavailableError
		if _, err := h.Verify(t.Context(), attempt{"here", h.dummy, "too many"}); !errors.As(err, &busy) || busy.RetryAfterHint() <= 0 {
			t.Errorf("a full queue answers %v", err)
		}
		cancel()
		if err := <-gaveUp; !errors.Is(err, context.Canceled) {
			t.Errorf("who gave up is told %v", err)
		}
		h.logins.leave()
		if right, err := h.Verify(t.Context(), attempt{"here", h.dummy, "turn"}); right || err != nil {
			t.Errorf("after all have gone: %v %v", right, err)
		}
		if h.count.Load() != 1 || h.logins.inside != 0 || h.logins.waiting != 0 {
			t.Errorf("%d hashings, %d turns and %d places taken", h.count.Load(), h.logins.inside, h.logins.waiting)
		}
	})
}

// referenceHash is of "password", from the test vectors of the reference
// implementation, which won the Password Hashing Competition (src/test.c).
const referenceHash = "$argon2id$v=19$m=65536,t=2,p=1$c29tZXNhbHQ$CTFhFdXPJO1aFaMaO6Mm5c8y7cJHAph8ArZWb2GRPPc"

// A hash is what other programs that speak argon2id make of the password.
func TestHashIsArgon2id(t *testing.T) {
	h := newHasher(cheap, 1, 1)
	for password, want := range map[string]bool{"password": true, "Password": false, "": false} {
		right, err := h.Verify(t.Context(), attempt{"", referenceHash, password})
		if err != nil || right != want {
			t.Errorf("%q: %v %v", password, right, err)
		}
	}
	ownHash, err := h.Hash(t.Context(), authtest.Dice(1), "", "x")
	if err != nil {
		t.Fatal(err)
	}
	other, err := h.Hash(t.Context(), authtest.Dice(2), "", "x")
	if err != nil || ownHash == other {
		t.Errorf("two hashes of one password are the same: %v", err)
	}
}

// A damaged hash is an error, never a verdict, and never a reason to take all
// memory.
func FuzzParseHash(f *testing.F) {
	f.Add(referenceHash)
	f.Add(newHasher(cheap, 1, 1).dummy)
	f.Add("$argon2id$v=19$m=4294967295,t=4294967295,p=255$AAAA$AAAA")
	f.Add("$argon2id$v=19$m=64,t=0,p=0$$")
	f.Fuzz(func(t *testing.T, text string) {
		c, salt, sum, err := parseHash(text)
		if err != nil {
			if len(text) > 8 && strings.Contains(err.Error(), text) {
				t.Fatalf("the error repeats the hash: %v", err)
			}
			return
		}
		if c.print(salt, sum) != text || c.kibi > 256<<10 || c.passes > 16 || c.threads > 16 || c.passes == 0 || c.threads == 0 {
			t.Fatalf("%q is read as %+v", text, c)
		}
	})
}

// Invalid lockout options are rejected; valid ones determine when a name is locked.
func TestLockoutOptions(t *testing.T) {
	for _, bad := range []map[string]string{
		{"lockout_threshold": "0"}, {"lockout_threshold": "x"}, {"lockout_duration": "0"}, {"lockout_duration": "soon"},
		{"lockout_counter_reset": "-1s"}, {"lockout_disable": "perhaps"},
	} {
		var invalid *engine.InvalidError
		if _, err := newCheap().Routes(bad); !errors.As(err, &invalid) {
			t.Errorf("%v: %v", bad, err)
		}
	}
	for name, c := range map[string]struct {
		options map[string]string
		fails   int
		wait    time.Duration // after each
		want    auth.Kind
	}{
		"locked after one":            {map[string]string{"lockout_threshold": "1"}, 1, 0, auth.Locked},
		"over":                        {map[string]string{"lockout_threshold": "1", "lockout_duration": "1m"}, 1, time.Minute, auth.Invalid},
		"not over":                    {map[string]string{"lockout_threshold": "1", "lockout_duration": "1m"}, 1, time.Minute - 1, auth.Locked},
		"forgotten before the second": {map[string]string{"lockout_threshold": "2", "lockout_counter_reset": "1m"}, 2, time.Minute, auth.Invalid},
		"counted just in time":        {map[string]string{"lockout_threshold": "2", "lockout_counter_reset": "1m"}, 2, time.Minute - 1, auth.Locked},
		"off":                         {map[string]string{"lockout_threshold": "1", "lockout_disable": "true"}, 2, 0, auth.Invalid},
	} {
		m := authtest.NewMount(t, newCheap(), c.options)
		for range c.fails {
			if _, err := m.Do(login("ann", "wrong"), authtest.Dice(1)); kindOf(err) != auth.Invalid {
				t.Errorf("%s: %v", name, err)
			}
			m.Store.Advance(c.wait)
		}
		if _, err := m.Do(login("ann", "wrong"), authtest.Dice(1)); kindOf(err) != c.want {
			t.Errorf("%s: %v, want %v", name, err, c.want)
		}
	}
}

func BenchmarkVerify(b *testing.B) {
	h := newHasher(standardCost, maxHashing, maxWaiting)
	for b.Loop() {
		if _, err := h.Verify(context.Background(), attempt{"", h.dummy, "password"}); err != nil {
			b.Fatal(err)
		}
	}
}
