package auto

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/seal"
)

// A service is a provider with scripted failures.
type service struct {
	mu       sync.Mutex
	versions []redact.Bytes // of its key; an empty one is retired
	down     bool
	lies     bool
	stuck    chan struct{} // if not nil, calls wait for it and ignore their context
	care     Care
	calls    int
	tended   int
}

func newService() *service { return &service{versions: []redact.Bytes{newKey()}} }

func (s *service) set(change func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	change()
}

func (s *service) count() (calls int) {
	s.set(func() { calls, s.calls = s.calls, 0 })
	return calls
}

// hang makes calls hang, and returns a function that releases them.
func (s *service) hang() func() {
	stuck := make(chan struct{})
	s.set(func() { s.stuck = stuck })
	return func() { close(stuck) }
}

// enter returns with the lock held.
func (s *service) enter() error {
	var stuck chan struct{}
	s.set(func() { s.calls, stuck = s.calls+1, s.stuck })
	if stuck != nil {
		<-stuck
	}
	s.mu.Lock()
	if s.down {
		return errors.New("connection refused")
	}
	return nil
}

func (s *service) Wrap(_ context.Context, key redact.Bytes) ([]byte, error) {
	defer s.mu.Unlock()
	if err := s.enter(); err != nil {
		return nil, err
	}
	newest := len(s.versions) - 1
	aead, err := GCM(s.versions[newest])
	if err != nil {
		return nil, err
	}
	return aead.Seal([]byte{byte(newest)}, nil, key.Expose(), nil), nil
}

func (s *service) Unwrap(_ context.Context, wrapped []byte) (redact.Bytes, error) {
	defer s.mu.Unlock()
	if err := s.enter(); err != nil || s.lies {
		return newKey(), err
	}
	if int(wrapped[0]) >= len(s.versions) || s.versions[wrapped[0]].Len() == 0 {
		return redact.Bytes{}, errors.New("no such version")
	}
	aead, err := GCM(s.versions[wrapped[0]])
	if err != nil {
		return redact.Bytes{}, err
	}
	key, err := aead.Open(nil, nil, wrapped[1:], nil)
	return redact.New(key), err
}

func (s *service) Tend(context.Context) (care Care) {
	s.set(func() { care, s.tended = s.care, s.tended+1 })
	return care
}

type services map[string]*service

func (s services) providers() (all []*Provider) {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		all = append(all, NewProvider(name, s[name]))
	}
	return all
}

// memory is a Disk.
type memory struct{ file []byte }

func (m *memory) Read() ([]byte, error) { return m.file, nil }
func (m *memory) Write(p []byte) error  { m.file = p; return nil }
func (m *memory) Remove() error         { return m.Write(nil) }

const interval = 10 * time.Minute

// A node is a Node with a real barrier, on virtual time.
type node struct {
	*testing.T
	options Options
	opener  *Opener
	ctx     context.Context
	stop    context.CancelFunc
	cfg     seal.Config
	spare   []byte // a copy of the root key that stands in for the key shares, under spareKey
	barrier *seal.Barrier
	removed bool
	log     bytes.Buffer
}

var spareKey = newKey()

// story runs a test on a node that has providers and was unsealed with key shares.
func story(t *testing.T, s services, tell func(*node)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		made, err := seal.Init(rand.Reader, seal.ClusterID{1}, 1, 1)
		n := &node{T: t, options: Options{Disk: new(memory), Interval: interval}, stop: func() {}}
		n.must(err)
		n.adopt(made.Config, made.Keyring)
		n.restart(s)
		n.unseal()
		tell(n)
		n.stop()
		n.must(n.wipe())
	})
}

func (n *node) must(err error) {
	n.Helper()
	if err != nil {
		n.Fatal(err)
	}
}

func (n *node) ID() string                             { return "n1" }
func (n *node) Logger() *slog.Logger                   { return slog.New(slog.NewTextHandler(&n.log, nil)) }
func (n *node) Removed() bool                          { return n.removed }
func (n *node) SealConfig() (seal.Config, bool, error) { return n.cfg, true, nil }

func (n *node) Barrier() (*seal.Barrier, error) {
	if n.barrier == nil {
		return nil, seal.ErrSealed
	}
	return n.barrier, nil
}

func (n *node) Open(cfg seal.Config, k *seal.Keyring) (err error) {
	n.barrier, err = seal.NewBarrier(rand.Reader, cfg.Cluster, k)
	return err
}

func (n *node) wipe() (err error) {
	if n.barrier != nil {
		err, n.barrier = n.barrier.Wipe(), nil
	}
	return err
}

func (n *node) adopt(cfg seal.Config, k *seal.Keyring) {
	n.must(errors.Join(n.wipe(), n.Open(cfg, k)))
	spare, err := n.barrier.CopyRoot(spareKey, "custodians")
	n.must(err)
	n.cfg, n.spare = cfg, spare
}

func (n *node) rekey() {
	next, err := n.barrier.Rekey(n.cfg, 1, 1)
	n.must(err)
	n.adopt(next.Config, next.Keyring)
}

func (n *node) unseal() {
	k, err := n.cfg.OpenCopy(n.spare, spareKey, "custodians")
	n.must(err)
	n.must(n.Open(n.cfg, k))
	n.pass(time.Second)
}

func (n *node) restart(s services) {
	n.stop()
	synctest.Wait()
	n.must(n.wipe())
	n.options.Providers = s.providers()
	n.ctx, n.stop = context.WithCancel(n.Context())
	n.opener = NewOpener(n.options)
	n.log.Reset()
}

// pass advances time, calling Look every second. No call may block the node's loop.
func (n *node) pass(d time.Duration) {
	n.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		began, sealed := time.Now(), n.barrier == nil
		if opened := n.opener.Look(n.ctx, n); opened != (sealed && n.barrier != nil) || time.Since(began) > grace {
			n.Fatalf("a look took %v, and says that it has opened the node: %v", time.Since(began), opened)
		}
		time.Sleep(time.Second - time.Since(began)) // in virtual time
	}
}

func (n *node) want(open bool, copies ...string) {
	n.Helper()
	all, err := readCopies(n.options.Disk)
	if got := slices.Sorted(maps.Keys(all)); err != nil || (n.barrier != nil) != open || !slices.Equal(got, copies) {
		n.Errorf("open: %v, want %v; copies: %v, want %v; %v\n%s", n.barrier != nil, open, got, copies, err, &n.log)
	}
}

// returns checks that the node unseals at its first Look after a restart with these providers.
func (n *node) returns(s services) {
	n.Helper()
	n.restart(s)
	n.pass(time.Second)
	if n.barrier == nil {
		n.Fatalf("the node does not open itself:\n%s", &n.log)
	}
	n.pass(time.Second)
}

func (n *node) said(times int, words string) {
	n.Helper()
	if got := strings.Count(n.log.String(), words); got != times {
		n.Errorf("the log says %q %d times, want %d:\n%s", words, got, times, &n.log)
	}
}

// Any one provider unseals the node, even if the other is down, hangs or returns a wrong key.
func TestAnyProviderOpens(t *testing.T) {
	a, b := newService(), newService()
	both := services{"tpm": a, "transit": b}
	story(t, both, func(n *node) {
		n.want(true, "tpm", "transit")
		for _, bad := range both {
			bad.set(func() { bad.down = true })
			n.returns(both)
			bad.set(func() { bad.down, bad.lies = false, true })
			n.returns(both)
			bad.set(func() { bad.lies = false })
			release := bad.hang()
			n.returns(both)
			release()
			n.want(true, "tpm", "transit")
		}
	})
}

// Changing providers takes two restarts and no key share, even between two of the same kind. No copy remains for the old one.
func TestChangeOfProvider(t *testing.T) {
	a, b, c := newService(), newService(), newService()
	story(t, services{"key_file": a}, func(n *node) {
		n.returns(services{"key_file": a, "transit": b})
		n.want(true, "key_file", "transit")
		n.returns(services{"transit": b})
		n.want(true, "transit")
		n.returns(services{"transit": b, "second.transit": c})
		n.want(true, "second.transit", "transit")
		n.returns(services{"transit": c})
		n.want(true, "transit")
		n.said(0, "WARN")

		n.restart(services{"tpm": a}) // misconfigured: the copy is kept for the right configuration
		n.pass(time.Minute)
		n.want(false, "transit")
		n.said(1, "[transit], which is not configured")
		n.restart(services{"transit": b})
		n.pass(time.Minute)
		n.want(false, "transit")
		n.returns(services{"transit": c})
		n.restart(nil)
		n.pass(time.Second)
		n.want(false)
	})
}

// A node follows a key rotation before the old version is retired, and recovers from a lost key while it is unsealed.
func TestKeysThatChange(t *testing.T) {
	s := newService()
	only := services{"transit": s}
	story(t, only, func(n *node) {
		s.set(func() { s.versions = append(s.versions, newKey()) })
		n.pass(interval + time.Second)
		n.said(0, "WARN")
		s.set(func() { s.versions[0] = redact.Bytes{} })
		n.returns(only)

		s.set(func() { s.versions = []redact.Bytes{newKey()} })
		n.pass(3 * interval)
		n.said(1, "could no longer decrypt")
		n.returns(only)

		n.must(n.options.Disk.Write([]byte("{rot")))
		n.pass(time.Second)
		n.returns(only)
	})
}

// A failing provider is detected while the node runs, is logged once, is retried with a backoff, and does not destroy the working
// copy.
func TestAProviderFails(t *testing.T) {
	for name, trouble := range map[string]func(*service, bool){
		"down": func(s *service, on bool) { s.down = on }, "lies": func(s *service, on bool) { s.lies = on },
	} {
		t.Run(name, func(t *testing.T) {
			s := newService()
			only := services{"transit": s}
			story(t, only, func(n *node) {
				s.set(func() { trouble(s, true); s.calls = 0 })
				n.pass(interval + 10*time.Minute)
				n.said(1, "repair it while the node runs")
				if calls, status := s.count(), n.opener.Statuses()[0]; calls < 10 || calls > 32 || status.Err == nil ||
					time.Since(status.Checked) > 62*time.Second {
					n.Errorf("%d calls in ten minutes; %+v", calls, status)
				}
				n.restart(only)
				n.pass(5 * time.Minute)
				n.want(false, "transit")
				n.said(1, "unseal the node with key shares")
				if calls := s.count(); calls > 35 {
					n.Errorf("%d calls in five minutes", calls)
				}
				s.set(func() { trouble(s, false) })
				n.pass(maxBackoffSealed + 2*time.Second)
				n.want(true, "transit")
				if status := n.opener.Statuses()[0]; status.Err != nil {
					n.Errorf("%+v", status)
				}
			})
		})
	}
}

// A hung provider gets one call, and blocks neither key holders, nor a rekey, nor sealing. Its late response has no effect.
func TestAProviderHangs(t *testing.T) {
	s, other := newService(), newService()
	only := services{"transit": s}
	story(t, only, func(n *node) {
		release := s.hang()
		s.count()
		n.restart(services{"transit": s, "tpm": other})
		n.pass(time.Minute)
		n.said(1, "did not respond within")
		n.unseal()
		n.rekey()
		n.pass(time.Minute)
		if calls := s.count(); calls != 1 {
			n.Errorf("%d calls hang", calls)
		}
		n.returns(services{"tpm": other})
		release()

		// It responds correctly, but only after the node was sealed.
		for _, restart := range []bool{false, true} {
			n.restart(only)
			n.unseal()
			release = s.hang()
			if restart {
				n.restart(only)
			} else {
				n.rekey()
			}
			n.pass(2 * time.Second)
			n.must(n.opener.Forget(n.wipe))
			release()
			n.pass(time.Minute)
			n.want(false)
		}
		n.unseal()
		n.returns(only)
	})
}

// A node that has missed a rekey says so. One that was sealed deliberately, or removed, uses no copy even if one remains.
func TestCopiesThatMustNotOpen(t *testing.T) {
	only := services{"transit": newService()}
	story(t, only, func(n *node) {
		n.rekey()
		n.restart(only)
		n.pass(time.Minute)
		n.want(false, "transit")
		n.said(1, "was rekeyed")
		n.unseal()
		left, err := n.options.Disk.Read()
		n.must(errors.Join(err, n.opener.Forget(n.wipe)))
		n.want(false)
		n.must(n.options.Disk.Write(left))
		n.pass(time.Minute)
		n.want(false, "transit")
		n.removed = true
		n.restart(only)
		n.pass(time.Minute)
		n.want(false, "transit")
	})
}

// A token is renewed as often as it needs, even without checks, without copies, and while the node is sealed.
func TestProvidersAreTended(t *testing.T) {
	s := newService()
	only := services{"transit": s}
	story(t, only, func(n *node) {
		n.options.Interval = 0
		n.returns(only)
		s.count()
		n.pass(2 * interval)
		if s.count() != 0 {
			n.Error("a provider was checked although that is off")
		}
		s.set(func() { s.care, s.tended = Care{Within: time.Minute, Warning: "the token will end"}, 0 })
		n.options.NoCopies = true
		n.restart(only)
		n.pass(5 * time.Minute)
		n.want(false)
		n.unseal()
		n.pass(5 * time.Minute)
		n.want(true)
		n.said(1, "the token will end")
		s.set(func() {
			if s.tended < 10 || s.tended > 11 {
				n.Errorf("tended %d times in ten minutes", s.tended)
			}
		})
	})
}

// Any one of several providers unwraps a secret, without waiting for the others.
func TestAny(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b, c := newService(), newService(), newService()
		c.down = true
		secret := redact.New(bytes.Repeat([]byte("ticket"), 100))
		wrapped, err := Any(services{"tpm": a, "second.transit": b, "transit": c}.providers()).Wrap(t.Context(), secret)
		if err != nil || bytes.Contains(wrapped, []byte("ticket")) {
			t.Fatalf("%s, %v", wrapped, err)
		}
		liar, hanging := &service{lies: true}, newService()
		defer hanging.hang()()
		for name, c := range map[string]struct {
			with services
			want string
		}{
			"one":              {services{"tpm": a}, ""},
			"moved up":         {services{"transit": b}, ""},
			"beside a liar":    {services{"tpm": liar, "transit": b}, ""},
			"beside a hanging": {services{"tpm": a, "transit": hanging}, ""},
			"a liar":           {services{"tpm": liar}, "a different key"},
			"a new one":        {services{"pkcs11": a}, "wrapped nothing"},
		} {
			began := time.Now()
			got, err := Any(c.with.providers()).Unwrap(t.Context(), wrapped)
			if time.Since(began) > 0 || got.Equal(secret) != (c.want == "") || (err == nil) != (c.want == "") ||
				err != nil && !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: %v after %v, want %q", name, err, time.Since(began), c.want)
			}
		}
		if _, err := Any(services{"transit": c}.providers()).Wrap(t.Context(), secret); err == nil ||
			!strings.Contains(err.Error(), "transit: wrapping a key: connection refused") {
			t.Errorf("with no provider that works: %v", err)
		}
	})
}

// After a crash the state may predate a rekey that the copy reflects. The node unseals once it has caught up, and does not ask
// for shares meanwhile.
func TestStateBehindTheCopy(t *testing.T) {
	only := services{"transit": newService()}
	story(t, only, func(n *node) {
		before := n.cfg
		n.rekey()
		n.pass(2 * time.Second)
		after := n.cfg
		n.cfg = before
		n.restart(only)
		n.pass(2 * time.Second)
		n.said(0, "shares")
		n.cfg = after
		n.pass(time.Second)
		n.want(true, "transit")
	})
}

// With a staged copy a node auto-unseals after a crash on either side of a rekey's commit, even if it restarts between the two,
// and if another rekey was staged and never committed. After the commit only the new copy remains.
func TestStagedCopies(t *testing.T) {
	s := services{"kms": newService()}
	story(t, s, func(n *node) {
		n.pass(time.Second)
		stage := func() seal.Config {
			made, err := n.barrier.Rekey(n.cfg, 1, 1)
			n.must(err)
			root, err := made.RootKey()
			n.must(errors.Join(err, made.Keyring.Wipe()))
			next, err := n.barrier.Stage(made.Config, root)
			n.must(err)
			n.must(n.opener.Stage(n.ctx, next, n.ID()))
			return made.Config
		}
		stage()
		committed := stage()
		stage()
		n.returns(s)
		n.pass(2 * time.Second) // it renews its copy
		n.cfg = committed
		n.returns(s)
		n.pass(2 * time.Second)
		all, err := readCopies(n.options.Disk)
		n.must(err)
		if kept := all["kms"].versions(func(uint32) bool { return true }); len(kept) != 1 || len(all["kms"].of(committed.Generation)) != 1 {
			n.Errorf("%d copies remain, want only that of the new root key", len(kept))
		}
	})
}

// A provider's panic fails one call, and does not block the next.
func TestAProviderPanics(t *testing.T) {
	p := NewProvider("buggy", nil)
	for range 2 {
		if _, err := call(t.Context(), p, func(context.Context) (int, error) { panic("a bug") }, nil, nil); !errors.As(err, new(*panics.Error)) {
			t.Errorf("got %v", err)
		}
	}
}
