package runcmd

import (
	"bytes"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/offline"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

var (
	errAway    = &client.Error{Reason: client.ReasonUnavailable, Message: "nobody answers"}
	errRefused = &client.Error{Reason: client.ReasonDenied, Message: "not permitted"}
	errNone    = &client.Error{Reason: client.ReasonNotFound, Message: "no such secret"}
)

// newStash returns an offline cache with a maximum age of eight hours and a manual clock.
func newStash(dir, token string, now *time.Time) *offlineCache {
	return &offlineCache{[]byte(token), "app/db", dir, 8 * time.Hour, func() time.Time { return *now }}
}

// serves returns the value that a command gets with --offline, or "" if it does not start.
func (s *offlineCache) serves(t *testing.T, answer fetched) string {
	t.Helper()
	var said bytes.Buffer
	found, err := s.orCached(&cli.Invocation{Err: &said}, map[reference.Path]fetched{"app/db": answer})
	if err != nil {
		if exit.Code(err) != exit.Server {
			t.Errorf("exit code %d: %v", exit.Code(err), err)
		}
		return ""
	}
	if copied := strings.Contains(said.String(), "using secrets cached at"); copied != (answer.err != nil && offline.Silence(answer.err) != "") {
		t.Errorf("it said %q", said.String())
	}
	f, there := found["app/db"]
	if !there {
		t.Error("the command starts without the secret")
	}
	if f.err != nil {
		return "error"
	}
	return string(f.data["v"].Reveal())
}

func value(text string) fetched { return fetched{data: client.Data{"v": client.Text(text)}} }

func TestFullDisksAreAnOutage(t *testing.T) {
	cache := newStash(t.TempDir(), "token", new(time.Now()))
	cache.serves(t, value("one"))
	if got := cache.serves(t, fetched{err: &client.Error{Reason: client.ReasonDiskFull}}); got != "one" {
		t.Errorf("the command gets %q", got)
	}
}

// The cache is used while no node is reachable, until it expires, and only with the credential that created it.
func TestCopiesServe(t *testing.T) {
	begin := time.Date(2026, 5, 1, 10, 0, 0, 0, time.UTC)
	for name, c := range map[string]struct {
		after time.Duration
		other func(*offlineCache)
		want  string
	}{
		"at once":                   {0, nil, "x"},
		"at the last moment":        {8*time.Hour - 1, nil, "x"},
		"when its time is over":     {8 * time.Hour, nil, ""},
		"before it was made":        {-time.Second, nil, ""},
		"with a shorter --offline":  {time.Hour, func(s *offlineCache) { s.ttl = time.Hour }, ""},
		"with a longer one":         {9 * time.Hour, func(s *offlineCache) { s.ttl = 24 * time.Hour }, ""},
		"with another token":        {0, func(s *offlineCache) { s.token = []byte("hvs.other") }, ""},
		"for other secrets as well": {0, func(s *offlineCache) { s.request = "app/db app/mail" }, ""},
	} {
		now, dir := begin, filepath.Join(t.TempDir(), "offline")
		if got := newStash(dir, "hvs.mine", &now).serves(t, value("x")); got != "x" {
			t.Fatalf("the cluster's own answer is %q", got)
		}
		now = begin.Add(c.after)
		s := newStash(dir, "hvs.mine", &now)
		if c.other != nil {
			c.other(s)
		}
		if got := s.serves(t, fetched{err: errAway}); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// A denied request deletes the cache. A secret that has been deleted is removed from it.
func TestRefusalsEndCopies(t *testing.T) {
	now, dir := time.Date(2026, 5, 1, 10, 0, 0, 0, time.UTC), filepath.Join(t.TempDir(), "offline")
	s := newStash(dir, "hvs.mine", &now)
	s.serves(t, value("old"))
	s.serves(t, value("new"))
	if got := s.serves(t, fetched{err: errAway}); got != "new" {
		t.Errorf("the copy has %q", got)
	}
	if got := s.serves(t, fetched{err: errNone}); got != "error" {
		t.Errorf("a secret that is gone is %q", got)
	}
	if got := s.serves(t, fetched{err: errAway}); got != "error" {
		t.Errorf("in the copy it is %q", got)
	}
	s.serves(t, value("back"))
	if got := s.serves(t, fetched{err: errRefused}); got != "error" {
		t.Errorf("who is refused gets %q", got)
	}
	if got := s.serves(t, fetched{err: errAway}); got != "" {
		t.Errorf("after that the copy has %q", got)
	}
}

// The cache is also used if nodes are sealed, have no quorum or time out. A rate limit counts as a response, but does not delete
// the cache.
func TestCopiesServeInEachOutage(t *testing.T) {
	for reason, want := range map[client.Reason]string{
		client.ReasonUnavailable: "x", client.ReasonSealed: "x", client.ReasonNotInitialized: "x", client.ReasonNoLeader: "x", client.ReasonEnded: "x",
		client.ReasonInternal: "x", client.ReasonOverloaded: "x", client.ReasonQuota: "error", client.ReasonDenied: "error",
		client.ReasonUnauthenticated: "error",
	} {
		now, dir := time.Date(2026, 5, 1, 10, 0, 0, 0, time.UTC), filepath.Join(t.TempDir(), "offline")
		s := newStash(dir, "hvs.mine", &now)
		s.serves(t, value("x"))
		if got := s.serves(t, fetched{err: &client.Error{Reason: reason, Message: "no"}}); got != want {
			t.Errorf("%s: got %q, want %q", reason, got, want)
		}
		refused := reason == client.ReasonDenied || reason == client.ReasonUnauthenticated
		if got := s.serves(t, fetched{err: errAway}); (got == "x") == refused {
			t.Errorf("after %s the copy has %q", reason, got)
		}
	}
}

// Expired cache files are removed, whoever created them. Other files are kept.
func TestOldCopiesAreSwept(t *testing.T) {
	now, dir := time.Date(2026, 5, 1, 10, 0, 0, 0, time.UTC), filepath.Join(t.TempDir(), "offline")
	newStash(dir, "hvs.one", &now).serves(t, value("x"))
	foreign := filepath.Join(dir, strings.Repeat("f", 32))
	if err := os.WriteFile(foreign, []byte("somebody else's"), 0o600); err != nil {
		t.Fatal(err)
	}
	ends := now.Add(8 * time.Hour)
	for _, at := range []struct {
		time time.Time
		want int
	}{{now.Add(time.Hour), 3}, {ends.Add(-1), 3}, {ends, 2}} {
		now = at.time
		newStash(dir, "hvs.two", &now).serves(t, value("x"))
		files, err := os.ReadDir(dir)
		if err != nil || len(files) != at.want {
			t.Errorf("at %v there are %v, %v, want %d", now, files, err, at.want)
		}
	}
	if _, err := os.Stat(foreign); err != nil {
		t.Error(err)
	}
}

// An invalid cache, or one that this version cannot read, is not used, and the error says why. A failure to save the cache is a
// warning, and the command starts.
func TestBrokenCopies(t *testing.T) {
	now, inv := time.Date(2026, 5, 1, 10, 0, 0, 0, time.UTC), &cli.Invocation{}
	for text, want := range map[string]string{
		`[]`: "it cannot be read", `{"made_at": "2026-05-01T10:00:00Z", "secrets": {"app/db": {"v": {"$binary": "***"}}}}`: `field "v": `,
		"": "is a directory",
	} {
		s := newStash(t.TempDir(), "hvs.mine", &now)
		path, err := s.path()
		if err != nil {
			t.Fatal(err)
		}
		file, err := offline.Seal(s.token, s.request, []byte(text), now.Add(time.Hour))
		if err != nil {
			t.Fatal(err)
		}
		if text == "" {
			err = os.Mkdir(path, 0o700)
		} else {
			err = os.WriteFile(path, file, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		if found, err := s.orCached(inv, map[reference.Path]fetched{"app/db": {err: errAway}}); found != nil || err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("%s: %v, %v, want %s", text, found, err, want)
		}
	}
	for want, change := range map[error]func(*offlineCache){offline.ErrExpired: func(s *offlineCache) { s.ttl = time.Minute },
		offline.ErrForeign: func(s *offlineCache) {
			there, err := s.path()
			s.token = []byte("hvs.other")
			here, again := s.path()
			if err = errors.Join(err, again, os.Rename(there, here)); err != nil {
				t.Fatal(err)
			}
		}} {
		clock := now
		s := newStash(t.TempDir(), "hvs.mine", &clock)
		s.serves(t, value("x"))
		clock = clock.Add(time.Minute)
		change(s)
		if _, err := s.orCached(inv, map[reference.Path]fetched{"app/db": {err: errAway}}); !errors.Is(err, want) {
			t.Errorf("got %v, want %v", err, want)
		}
	}
	var said bytes.Buffer
	inv.Err = &said
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	found, err := newStash(file, "hvs.mine", &now).orCached(inv, map[reference.Path]fetched{"app/db": value("x")})
	if err != nil || found["app/db"].err != nil || !strings.Contains(said.String(), "warning: writing the --offline cache: ") {
		t.Errorf("where no copy can be kept: %v, %v, it said %q", found, err, &said)
	}
}

// The last node went down after it denied one of the secrets. The cache serves neither, and is deleted.
func TestNoCopyForWhoeverIsRefused(t *testing.T) {
	for name, refusal := range map[string]error{"the right": client.ErrDenied, "the token": client.ErrUnauthenticated} {
		s := &offlineCache{token: []byte("token"), request: "two", dir: t.TempDir(), ttl: time.Hour, now: time.Now}
		inv := &cli.Invocation{Err: io.Discard}
		both := map[reference.Path]fetched{"a": {data: client.Data{}}, "b": {data: client.Data{}}}
		away := map[reference.Path]fetched{"a": {err: client.ErrUnavailable}, "b": {err: client.ErrUnavailable}}
		if _, err := s.orCached(inv, both); err != nil {
			t.Fatal(err)
		}
		if got, err := s.orCached(inv, away); err != nil || len(got) != 2 || got["a"].err != nil {
			t.Fatalf("while no node can be reached: %v, %v", got, err)
		}
		got, err := s.orCached(inv, map[reference.Path]fetched{"a": {err: client.ErrUnavailable}, "b": {err: refusal}})
		if err != nil || got["a"].err == nil || got["b"].err == nil {
			t.Errorf("without %s: %v, %v", name, got, err)
		}
		if got, err := s.orCached(inv, away); err == nil {
			t.Errorf("without %s, and later: %v", name, got)
		}
	}
}

// A cache is keyed by its mount and its secrets, in any order, and needs a token and a directory. Dynamic secrets are not cached.
func TestCopiesOfARequest(t *testing.T) {
	home := t.TempDir()
	made := func(mount string, env map[string]string, paths ...reference.Path) (*offlineCache, error) {
		inv := &cli.Invocation{Mount: mount, Env: func(name string) (string, bool) { v, ok := env[name]; return v, ok }}
		return offlineCacheFor(inv, paths, time.Hour)
	}
	env := map[string]string{"CONCLAVE_TOKEN": "hvs.mine", "CONCLAVE_HOME": home}
	one, err := made("secret", env, "b", "a", "b")
	if err != nil {
		t.Fatal(err)
	}
	if one.dir != filepath.Join(home, "offline") || string(one.token) != "hvs.mine" || one.ttl != time.Hour {
		t.Errorf("it lies in %s, for %v", one.dir, one.ttl)
	}
	for name, c := range map[string]struct {
		mount string
		paths []reference.Path
		same  bool
	}{
		"another order": {"secret", []reference.Path{"a", "b"}, true}, "another mount": {"team", []reference.Path{"a", "b"}, false},
		"fewer": {"secret", []reference.Path{"a"}, false}, "more": {"secret", []reference.Path{"a", "b", "c"}, false},
	} {
		other, err := made(c.mount, env, c.paths...)
		if err != nil || (other.request == one.request) != c.same {
			t.Errorf("%s: %s and %s, %v", name, one.request, other.request, err)
		}
	}
	for name, c := range map[string]struct {
		env  map[string]string
		path string
	}{
		"a user of a database": {env, "database/creds/app"},
		"a path of the API":    {env, "/team/data/a"},
		"no token":             {map[string]string{"CONCLAVE_HOME": home}, "a"},
		"no folder":            {map[string]string{"CONCLAVE_TOKEN": "hvs.mine"}, "a"},
	} {
		if s, err := made("secret", c.env, reference.Path(c.path)); exit.Code(err) != exit.Usage {
			t.Errorf("%s: %v, %v", name, s, err)
		}
	}
	inv := &cli.Invocation{TokenFile: filepath.Join(home, "none"), Env: func(string) (string, bool) { return home, true }}
	if s, err := offlineCacheFor(inv, []reference.Path{"a"}, time.Hour); s != nil || exit.Hint(err) != "Check --token-file." {
		t.Errorf("with a token that cannot be read: %v, %v", s, err)
	}
}

// A cache file is readable only by its owner, and contains no plaintext value.
func TestCopiesAreSealed(t *testing.T) {
	now, dir := time.Date(2026, 5, 1, 10, 0, 0, 0, time.UTC), filepath.Join(t.TempDir(), "offline")
	newStash(dir, "hvs.mine", &now).serves(t, value("swordfish"))
	files, err := filepath.Glob(filepath.Join(dir, "*"))
	if err != nil || len(files) != 1 {
		t.Fatalf("there is %v, %v", files, err)
	}
	for path, want := range map[string]os.FileMode{dir: 0o700, files[0]: 0o600} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, %v, want %v", path, info, err, want)
		}
	}
	raw, err := os.ReadFile(files[0])
	if err != nil || bytes.Contains(raw, []byte("swordfish")) || bytes.Contains(raw, []byte("hvs.mine")) {
		t.Errorf("it can be read: %v", err)
	}
	raw[len(raw)/2] ^= 1
	if err := os.WriteFile(files[0], raw, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := newStash(dir, "hvs.mine", &now).serves(t, fetched{err: errAway}); got != "" {
		t.Errorf("an altered copy serves %q", got)
	}
}

// The responses for all secrets of a request are considered together. If any is denied, the cache is deleted. It is used as a
// whole, and only if unavailability is the only failure.
func TestCopiesForSeveralSecrets(t *testing.T) {
	quota := &client.Error{Reason: client.ReasonQuota, Message: "too many"}
	answers := map[string]fetched{"there": value("new"), "none": {err: errNone}, "away": {err: errAway}, "refused": {err: errRefused}, "quota": {err: quota}}
	inv := &cli.Invocation{Err: io.Discard}
	away := map[reference.Path]fetched{"a": {err: errAway}, "b": {err: errAway}}
	for one, first := range answers {
		for other, second := range answers {
			clock := time.Date(2026, 5, 1, 10, 0, 0, 0, time.UTC)
			s := newStash(t.TempDir(), "hvs.mine", &clock)
			if _, err := s.orCached(inv, map[reference.Path]fetched{"a": value("old"), "b": value("old")}); err != nil {
				t.Fatal(err)
			}
			is := func(answer string) bool { return one == answer || other == answer }
			show := func(found map[reference.Path]fetched, err error) string {
				if err != nil {
					return "no copy"
				}
				var all []string
				for _, f := range []fetched{found["a"], found["b"]} {
					if f.err != nil {
						all = append(all, "error")
					} else {
						all = append(all, string(f.data["v"].Reveal()))
					}
				}
				return strings.Join(all, " ")
			}
			asItIs := strings.NewReplacer("there", "new", "none", "error", "away", "error", "refused", "error", "quota", "error").Replace(one + " " + other)
			now, later := asItIs, asItIs
			switch {
			case is("refused"):
				later = "no copy"
			case is("quota"):
				later = "old old"
			case is("away"):
				now, later = "old old", "old old"
			}
			if got := show(s.orCached(inv, map[reference.Path]fetched{"a": first, "b": second})); got != now {
				t.Errorf("%s and %s: got %s, want %s", one, other, got, now)
			}
			if got := show(s.orCached(inv, away)); got != later {
				t.Errorf("%s and %s, and later nobody answers: got %s, want %s", one, other, got, later)
			}
		}
	}
}
