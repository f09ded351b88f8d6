package certs

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/internal/access/attestation"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

const day = 24 * time.Hour

var errNoSigner = errors.New("nobody is unsealed")

// renewing returns a renewal with its own CA, on virtual time.
func renewing(t *testing.T, f *core.Founding, log io.Writer) *Renewal {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	text, err := f.Authority.Sign("n1", key.Public(), []string{"10.0.0.1:1"}, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	leaf, err := Parse(text)
	if err != nil {
		t.Fatal(err)
	}
	creds := &Credentials{}
	creds.trustOnly([]*x509.Certificate{f.Authority.Certificate})
	creds.present(leaf, key)
	return NewRenewal(RenewalConfig{Dir: t.TempDir(), Addresses: []string{"10.0.0.1:1"}, Credentials: creds, Now: time.Now,
		Logger: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelInfo})), Sealed: func() bool { return false },
		Sign: func(old *x509.Certificate, a []string) ([]byte, error) {
			return f.Authority.Sign("n1", old.PublicKey, a, time.Now())
		},
		Ask:       func(context.Context, *x509.Certificate) ([]byte, error) { return nil, errNoSigner },
		Published: func() error { return nil }})
}

func sealedError(*x509.Certificate, []string) ([]byte, error) {
	return nil, &core.Error{Reason: conclavev1.Reason_REASON_SEALED}
}

// For three months the certificate is renewed every hour, and is never close to expiry or too old to attest membership.
func TestRenewalOverMonths(t *testing.T) {
	testenv.Extended(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		r := renewing(t, f, &log)
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { r.Run(ctx); close(done) }()
		for range 90 {
			time.Sleep(day) // virtual
			synctest.Wait()
			now := r.Credentials.Current().Leaf
			until, ok := attestation.Until(now)
			if left, member := time.Until(now.NotAfter), time.Until(until); left < 9*day || !ok || member < 22*time.Hour || member > day {
				t.Fatalf("%v are left of the certificate, and %v of its proof", left, member)
			}
		}
		stop()
		<-done
	})
}

// A failed renewal is retried, soon at first and then hourly, and logged at a higher level near expiry. Unsealing triggers an
// immediate retry.
func TestRenewalRetries(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		var log lockedLog
		r := renewing(t, f, &log)
		sign := r.Sign
		var open atomic.Bool
		r.Sealed = func() bool { return !open.Load() }
		r.Sign = func(old *x509.Certificate, a []string) ([]byte, error) {
			if !open.Load() {
				return sealedError(old, a)
			}
			return sign(old, a)
		}
		var questions atomic.Int64
		r.Ask = func(context.Context, *x509.Certificate) ([]byte, error) {
			questions.Add(1)
			return nil, errNoSigner
		}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { r.Run(ctx); close(done) }()

		old := r.Credentials.Current().Leaf
		time.Sleep(time.Until(custody.RenewalTime(old)) + time.Second)
		synctest.Wait()
		early := questions.Load()
		if early == 0 || log.String() != "" {
			t.Errorf("asked %d times, and said %q: while the certificate is good for days there is nothing to tell", early, &log)
		}
		time.Sleep(day)
		synctest.Wait()
		if asked := questions.Load() - early; asked < 20 || asked > 40 || !strings.Contains(log.String(), "level=WARN") ||
			strings.Contains(log.String(), "level=ERROR") {
			t.Errorf("asked %d times in a day, and said\n%s", asked, &log)
		}
		time.Sleep(time.Until(old.NotAfter.Add(-12 * time.Hour)))
		synctest.Wait()
		if !strings.Contains(log.String(), "level=ERROR") {
			t.Error("half a day before its end the log shows no error")
		}
		open.Store(true)
		r.LookNow()
		synctest.Wait()
		if r.Credentials.Current().Leaf.Equal(old) {
			t.Error("with the keys there it was not renewed at once")
		}
		stop()
		<-done
	})
}

// A response that is not a better certificate for this node changes nothing.
func TestRenewalRefuses(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		stranger, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		other, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		r := renewing(t, f, &log)
		old := r.Credentials.Current()
		public := old.Leaf.PublicKey
		early := time.Now().Add(time.Minute)
		time.Sleep(time.Until(old.Leaf.NotAfter.Add(time.Hour))) // virtual
		sign := func(a *custody.Authority, node string, public any, at time.Time) func() ([]byte, error) {
			return func() ([]byte, error) { return a.Sign(node, public, nil, at) }
		}
		for what, answer := range map[string]func() ([]byte, error){
			"garbage":         func() ([]byte, error) { return []byte("x"), nil },
			"nothing":         func() ([]byte, error) { return nil, nil },
			"another node":    sign(f.Authority, "n2", public, time.Now()),
			"another key":     sign(f.Authority, "n1", other.Public(), time.Now()),
			"another cluster": sign(stranger.Authority, "n1", public, time.Now()),
			"older":           sign(f.Authority, "n1", public, time.Now().Add(-300*day)),
			"expired":         sign(f.Authority, "n1", public, early),
			"of the future":   sign(f.Authority, "n1", public, time.Now().Add(day+time.Hour)),
		} {
			r.Sign, r.Ask = sealedError, func(context.Context, *x509.Certificate) ([]byte, error) { return answer() }
			if _, err := r.renew(t.Context(), old.Leaf); err == nil || r.Credentials.Current() != old {
				t.Errorf("%s: it was taken: %v", what, err)
			}
			if _, err := os.Stat(filepath.Join(r.Dir, RenewedFile)); err == nil {
				t.Errorf("%s: it was kept", what)
			}
		}
		r.Ask = func(context.Context, *x509.Certificate) ([]byte, error) {
			return f.Authority.Renew(old.Leaf, time.Now())
		}
		if _, err := r.renew(t.Context(), old.Leaf); err != nil {
			t.Errorf("a good one is refused: %v", err)
		}
	})
}

// Certificates follow the clocks within seconds when they jump by a year, and again when they are corrected.
func TestRenewalFollowsTheClocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		r := renewing(t, f, io.Discard)
		var wrong atomic.Int64
		r.Now = func() time.Time { return time.Now().Add(time.Duration(wrong.Load())) }
		r.Sign = func(old *x509.Certificate, a []string) ([]byte, error) {
			return f.Authority.Sign("n1", old.PublicKey, a, r.Now())
		}
		go r.Run(t.Context())
		for _, offset := range []time.Duration{365 * day, 0, -365 * day, 0} {
			time.Sleep(time.Minute) // virtual
			synctest.Wait()
			wrong.Store(int64(offset))
			if r.Credentials.ValidAt(r.Now()) {
				t.Fatalf("%v: the certificate counts as valid before it is renewed", offset)
			}
			time.Sleep(2 * changeCheckInterval)
			synctest.Wait()
			if _, err := r.Credentials.Current().Leaf.Verify(x509.VerifyOptions{Roots: r.Credentials.Authorities(), CurrentTime: r.Now()}); err != nil {
				t.Fatalf("%v: %v", offset, err)
			}
		}
	})
}

// A certificate that becomes invalid while renewals already fail is logged once an hour, and replaced as soon as a node can sign.
func TestInvalidCertificateIsReported(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		var log lockedLog
		var signs atomic.Bool
		r := renewing(t, f, &log)
		r.Sign = sealedError
		r.Ask = func(_ context.Context, old *x509.Certificate) ([]byte, error) {
			if !signs.Load() {
				return nil, errNoSigner
			}
			return f.Authority.Renew(old, time.Now())
		}
		go r.Run(t.Context())
		time.Sleep(time.Until(r.Credentials.Current().Leaf.NotAfter) + 3*time.Hour) // virtual
		if count := strings.Count(log.String(), "is expired or not yet valid"); count < 2 || count > 4 {
			t.Errorf("it was logged %d times in three hours", count)
		}
		signs.Store(true)
		time.Sleep(renewalRetryInvalid)
		synctest.Wait()
		if !r.Credentials.ValidAt(time.Now()) {
			t.Error("it was not replaced")
		}
	})
}

// An unsealed node whose addresses changed adds them to its certificate. A sealed one cannot, and does not ask the others.
func TestRenewalForNewAddress(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		r := renewing(t, f, &log)
		r.Addresses = []string{"10.9.9.9:1", "node.example.org:2"}
		time.Sleep(time.Minute) // virtual
		old := r.Credentials.Current().Leaf
		r.Sealed = func() bool { return true }
		r.check(t.Context())
		if !r.Credentials.Current().Leaf.Equal(old) {
			t.Error("sealed, it renewed")
		}
		r.Sealed = func() bool { return false }
		r.check(t.Context())
		leaf := r.Credentials.Current().Leaf
		if leaf.VerifyHostname("node.example.org") != nil || leaf.VerifyHostname(net.IPv4(10, 9, 9, 9).String()) != nil {
			t.Errorf("it names %v %v", leaf.DNSNames, leaf.IPAddresses)
		}
		r.check(t.Context())
		if !r.Credentials.Current().Leaf.Equal(leaf) {
			t.Error("it renewed again although nothing changed")
		}
	})
}

// A shared name, such as a load balancer's, is added to the certificate promptly. A removed name is dropped at the next renewal.
func TestRenewalForSharedNames(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f, err := core.Found(rand.Reader, time.Now(), "n1", core.Catalog{}, 1, 1, nil)
		if err != nil {
			t.Fatal(err)
		}
		var log bytes.Buffer
		r := renewing(t, f, &log)
		var shared atomic.Pointer[[]string]
		r.Shared = func() ([]string, error) {
			if names := shared.Load(); names != nil {
				return *names, nil
			}
			return nil, seal.ErrSealed
		}
		ctx, stop := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() { r.Run(ctx); close(done) }()
		time.Sleep(time.Minute) // virtual
		for _, names := range [][]string{{"vault.example.org", "10.1.2.3", "fd00::1"}, {"other.example.org"}} {
			shared.Store(&names)
			time.Sleep(2 * changeCheckInterval)
			synctest.Wait()
			for _, name := range names {
				if err := r.Credentials.Current().Leaf.VerifyHostname(name); err != nil {
					t.Error(err)
				}
			}
		}
		if r.Credentials.Current().Leaf.VerifyHostname("vault.example.org") == nil {
			t.Error("it is still for a name that was taken away")
		}
		stop()
		<-done
	})
}

// lockedLog is a log buffer that is safe for concurrent use.
type lockedLog struct {
	mu   sync.Mutex
	text bytes.Buffer // guarded by mu
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}
