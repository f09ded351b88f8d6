package jose

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// Limits on fetching.
const (
	MaxDocumentBytes = 1 << 20
	FreshFor         = 10 * time.Minute // after this a document is fetched again
	UsableFor        = time.Hour        // how long an old document is used while fetching fails
	BetweenTries     = 10 * time.Second // minimum interval between fetches, however many tokens name unknown keys

	fetchTimeout = 5 * time.Second
	maxSources   = 64
	retryLogin   = 10 * time.Second // the retry hint for a login when no keys are available
)

// A sourceKey is where a document is fetched.
type sourceKey struct {
	URL    string
	CA     string // the certificates to trust, in PEM; "": those of the system
	Bearer string // a token that the server demands; "": none
	Issuer string // the issuer that a discovery document must name; "" for a key set
}

// BadURL returns what is wrong with the URL of an issuer or its keys, or "". Anyone who can tamper with the response can log in
// as any user.
func BadURL(text string) string {
	u, err := url.Parse(text)
	switch {
	case err != nil || u.Host == "" || len(text) > 2048:
		return "is not a URL"
	case u.User != nil:
		return "must not hold a password"
	case u.Scheme == "https":
		return ""
	case u.Scheme != "http":
		return "must start with https://"
	case reach.Loopback(u.Hostname()):
		return ""
	}
	return "must start with https:// unless it is on this machine"
}

// TLS returns a configuration that trusts the CAs in ca (PEM), or the system roots for "".
func TLS(ca string) (*tls.Config, error) {
	trust := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		if trust.RootCAs = certfile.Authorities([]byte(ca)); trust.RootCAs == nil {
			return nil, errors.New("reading the issuer's CA certificates: no certificate found")
		}
	}
	return trust, nil
}

// sources caches the fetched documents of one kind.
type sources[T any] struct {
	now func() time.Time

	mu sync.Mutex
	at map[[sha256.Size]byte]*source[T] // guarded by mu
}

// open returns the source for a key, without fetching it.
func (s *sources[T]) open(p sourceKey, parse func([]byte) (T, error)) (*source[T], error) {
	id := sha256.Sum256(fmt.Appendf(nil, "%q", p))
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.at[id]; found != nil {
		return found, nil
	}
	trust, err := TLS(p.CA)
	if err != nil {
		return nil, err
	}
	if s.at == nil || len(s.at) >= maxSources { // rare, and fetching again is cheap
		s.at = map[[sha256.Size]byte]*source[T]{}
	}
	client := httpclient.New(httpclient.Options{TLS: trust, Timeout: fetchTimeout, MaxBody: MaxDocumentBytes})
	s.at[id] = &source[T]{place: p, parse: parse, client: client, now: s.now}
	return s.at[id], nil
}

// source is a document at an address. All requests that need it wait for the same fetch, which continues
// if they give up.
type source[T any] struct {
	place  sourceKey
	parse  func([]byte) (T, error)
	client *http.Client
	now    func() time.Time

	// Guarded by mu.
	mu      sync.Mutex
	content T         // replaced whole, never changed
	fetched time.Time // when; zero: never
	tried   time.Time
	failure error         // of the last attempt; nil on success
	flight  chan struct{} // closed when the current fetch ends; nil if none is running
}

// fresh returns the document if it was fetched recently, and the zero value otherwise.
func (s *source[T]) fresh() (content T) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if within(s.now(), s.fetched, FreshFor) {
		content = s.content
	}
	return content
}

// renewed fetches the document, unless that was just tried, and returns the newest one that is still usable.
func (s *source[T]) renewed(ctx context.Context) (none T, _ error) {
	s.mu.Lock()
	now := s.now()
	if s.flight == nil && !within(now, s.tried, BetweenTries) {
		s.tried, s.flight = now, make(chan struct{})
		go s.fetch(s.flight)
	}
	flight := s.flight
	s.mu.Unlock()
	if flight != nil {
		select {
		case <-flight:
		case <-ctx.Done():
			return none, ctx.Err()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !within(s.now(), s.fetched, UsableFor) {
		return none, &auth.UnavailableError{What: "the keys to verify the token cannot be fetched now", Retry: retryLogin, Cause: s.failure}
	}
	return s.content, nil
}

// within reports whether now is less than d after t. If the clock was set back to before t, it returns false.
func within(now, t time.Time, d time.Duration) bool {
	age := now.Sub(t)
	return !t.IsZero() && age >= 0 && age < d
}

// fetch replaces the document, if it can.
func (s *source[T]) fetch(done chan struct{}) {
	_, err := panics.Value(s.load)
	s.mu.Lock()
	defer s.mu.Unlock()
	s.flight, s.failure = nil, err
	close(done)
}

// load fetches the document and keeps it.
func (s *source[T]) load() (content T, _ error) {
	body, err := s.get()
	if err != nil {
		return content, fmt.Errorf("fetching from the issuer: %w", err)
	}
	if content, err = s.parse(body); err != nil {
		return content, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.content, s.fetched = content, s.now()
	return content, nil
}

// A documentError means that the document at a URL cannot verify any token until the configuration or the server changes.
type documentError struct{ why string }

// Absent reports whether Verify failed because the server responds but has no key set at the URL.
func Absent(err error) bool { return errors.As(err, new(*documentError)) }

func (e *documentError) Error() string { return e.why }

func (s *source[T]) get() ([]byte, error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.place.URL, nil)
	if err != nil {
		return nil, err
	}
	request.Header.Set("Accept", "application/jwk-set+json, application/json")
	if s.place.Bearer != "" {
		request.Header.Set("Authorization", "Bearer "+s.place.Bearer)
	}
	response, err := s.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if code := response.StatusCode; code != http.StatusOK {
		why := fmt.Sprintf("the response has status %d", code)
		if code < http.StatusInternalServerError && code != http.StatusTooManyRequests {
			return nil, &documentError{why}
		}
		return nil, errors.New(why)
	}
	body, err := io.ReadAll(response.Body)
	if errors.As(err, new(*httpclient.TooLargeError)) {
		return nil, &documentError{"the response is larger than 1 MiB"}
	}
	return body, err
}
