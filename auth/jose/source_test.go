package jose

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/jose/josetest"
)

var clockAt = time.Unix(1_800_000_000, 0)

func isUnavailable(err error) bool {
	var u *auth.UnavailableError
	return errors.As(err, &u) && u.Unwrap() != nil
}

// gate is a network on which answers wait until they are let through.
type gate struct {
	open  chan struct{}
	asked atomic.Int64
}

func (g *gate) RoundTrip(r *http.Request) (*http.Response, error) {
	g.asked.Add(1)
	select {
	case <-g.open:
		return &http.Response{StatusCode: http.StatusOK,
			Body: io.NopCloser(bytes.NewReader(josetest.Set(josetest.JWK("one", josetest.KeyFor("EdDSA").Public()))))}, nil
	case <-r.Context().Done():
		return nil, r.Context().Err()
	}
}

func behind(g *gate) *source[[]Key] {
	return &source[[]Key]{place: sourceKey{URL: "https://issuer.test/"}, parse: parseJWKS, client: &http.Client{Transport: g}, now: time.Now}
}

// Concurrent logins share one fetch, which continues if one of them gives up.
func TestOneFetchAtATime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &gate{open: make(chan struct{})}
		s := behind(g)
		ctx, cancel := context.WithCancel(t.Context())
		gaveUp, results := make(chan error, 1), make(chan error, 8)
		go func() { _, err := find(ctx, s, "one", false); gaveUp <- err }()
		synctest.Wait()
		for range cap(results) {
			go func() {
				keys, err := find(t.Context(), s, "one", false)
				if err == nil && len(keys) != 1 {
					err = fmt.Errorf("%d keys", len(keys))
				}
				results <- err
			}()
		}
		synctest.Wait()
		cancel()
		if err := <-gaveUp; !errors.Is(err, context.Canceled) {
			t.Errorf("who gave up is told %v", err)
		}
		close(g.open)
		for range cap(results) {
			if err := <-results; err != nil {
				t.Error(err)
			}
		}
		if n := g.asked.Load(); n != 1 {
			t.Errorf("%d fetches", n)
		}
	})
}

// An issuer that never answers holds a login for a bounded time.
func TestIssuerHangs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		_, err := find(t.Context(), behind(&gate{open: make(chan struct{})}), "one", false)
		if !isUnavailable(err) || time.Since(start) > fetchTimeout {
			t.Errorf("after %v: %v", time.Since(start), err)
		}
	})
}

// The number of cached sources is bounded.
func TestSourcesAreBounded(t *testing.T) {
	s := &New(time.Now).sets
	for n := range 3 * maxSources {
		if _, err := s.open(sourceKey{URL: fmt.Sprintf("https://issuer%d.test", n)}, parseJWKS); err != nil {
			t.Fatal(err)
		}
	}
	if len(s.at) > maxSources {
		t.Errorf("%d sources are kept", len(s.at))
	}
}

// A provider is found by its issuer, once for many tokens, and only if it names itself exactly so.
func TestDiscovery(t *testing.T) {
	i, signer := josetest.NewIssuer(t), josetest.NewSigner("ES256", "one")
	i.Publish(signer.JWK())
	v, trust := New(time.Now), Trust{Discovery: i.URL, CA: i.CA()}
	for range 3 {
		if said, err := v.VerifyWaiting(t.Context(), trust, signer.Token(t, Claims{"iss": i.URL, "sub": "ann"})); err != nil || said.String("sub") != "ann" {
			t.Fatal(said, err)
		}
	}
	if _, err := v.VerifyWaiting(t.Context(), trust, signer.Token(t, Claims{"iss": i.URL + "/"})); err == nil || i.Asked() != 2 {
		t.Errorf("a token of another issuer: %v, after %d requests", err, i.Asked())
	}
	for document, want := range map[string]string{
		`{"issuer":"@/","jwks_uri":"@/keys"}`: "names another issuer",
		`{"issuer":"@"}`:                      "jwks_uri",
		`{"issuer":"@","jwks_uri":"@/keys","token_endpoint":"http://issuer.test/"}`: "token_endpoint",
		`<html>`:                   "not an OpenID discovery document",
		strings.Repeat(" ", 5<<20): "larger than",
	} {
		i.Serve(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, strings.ReplaceAll(document, "@", i.URL)) })
		if err := New(time.Now).Try(trust, "url", "ca"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%.80s: got %v, want %q", document, err, want)
		}
		if _, err := New(time.Now).Discover(t.Context(), i.URL, i.CA()); !isUnavailable(err) {
			t.Errorf("%.80s: %v", document, err)
		}
	}
}

// The fetch has its own goroutine, on which a panic would stop the node.
func TestPanicWhileParsingKeys(t *testing.T) {
	g := &gate{open: make(chan struct{})}
	close(g.open)
	s := behind(g)
	s.parse = func([]byte) ([]Key, error) { panic("a bug") }
	if _, err := find(t.Context(), s, "one", false); !isUnavailable(err) {
		t.Errorf("got %v, want that the keys are unavailable", err)
	}
}
