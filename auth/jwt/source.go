package jwt

import (
	"context"
	"crypto/sha256"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/plain"
)

const (
	fetchTimeout = 5 * time.Second
	maxSetBytes  = 1 << 20
	maxSources   = 64
	freshFor     = 10 * time.Minute // after this a set is fetched again
	usableFor    = time.Hour        // how long an old set is used while fetching fails
	betweenTries = 10 * time.Second // between fetches, however many tokens name unknown keys
	retryLogin   = 10 * time.Second // when a login should be tried again that finds no keys
)

// sources are the key sets that this node has fetched, by address and trusted certificates.
type sources struct {
	now func() time.Time

	mu sync.Mutex
	at map[[sha256.Size]byte]*source // guarded by mu
}

func newSources(now func() time.Time) *sources {
	return &sources{now: now, at: map[[sha256.Size]byte]*source{}}
}

// open returns the source at an address. ca has the certificates to trust (PEM); "": those of the system.
func (s *sources) open(url, ca string) (*source, error) {
	id := sha256.Sum256([]byte(url + "\x00" + ca))
	s.mu.Lock()
	defer s.mu.Unlock()
	if found := s.at[id]; found != nil {
		return found, nil
	}
	client, err := newClient(ca)
	if err != nil {
		return nil, err
	}
	if len(s.at) >= maxSources {
		clear(s.at) // rare, and fetching again is cheap
	}
	s.at[id] = &source{url: url, client: client, now: s.now}
	return s.at[id], nil
}

func newClient(ca string) (*http.Client, error) {
	trust := &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		if trust.RootCAs = plain.Authorities([]byte(ca)); trust.RootCAs == nil {
			return nil, errors.New("reading jwks_ca_pem: it holds no certificate")
		}
	}
	return reach.Public(trust, fetchTimeout), nil
}

// source is a key set at an address. All requests that need the keys wait for the same fetch, which continues
// if they give up.
type source struct {
	url    string
	client *http.Client
	now    func() time.Time

	// Guarded by mu.
	mu      sync.Mutex
	keys    []publicKey // replaced whole, never changed
	fetched time.Time   // when; zero: never
	tried   time.Time
	failure error         // of the last try; nil: it went well
	flight  chan struct{} // closed when the fetch under way ends; nil: there is none
}

// fresh returns the keys with the given name, or all keys for "". It returns none if the set was not fetched
// lately.
func (s *source) fresh(kid string) []publicKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !within(s.now(), s.fetched, freshFor) {
		return nil
	}
	return keysNamed(s.keys, kid)
}

// find returns the keys with the given name, or all keys for "". It fetches them first if it knows none. again
// says that none of the known keys made the signature; then it fetches them, too, unless it just has.
func (s *source) find(ctx context.Context, kid string, again bool) ([]publicKey, error) {
	if found := s.fresh(kid); !again && len(found) > 0 {
		return found, nil
	}
	s.mu.Lock()
	now := s.now()
	if s.flight == nil && !within(now, s.tried, betweenTries) {
		s.tried, s.flight = now, make(chan struct{})
		go s.fetch(s.flight)
	}
	flight := s.flight
	s.mu.Unlock()
	if flight != nil {
		select {
		case <-flight:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if !within(s.now(), s.fetched, usableFor) {
		return nil, &auth.UnavailableError{What: "the keys that would prove the token cannot be fetched now", Retry: retryLogin, Cause: s.failure}
	}
	return keysNamed(s.keys, kid), nil
}

// within tells whether now is less than d after t. If the clock was set back to before t, it returns false.
func within(now, t time.Time, d time.Duration) bool {
	age := now.Sub(t)
	return !t.IsZero() && age >= 0 && age < d
}

// fetch replaces the keys, if it can.
func (s *source) fetch(done chan struct{}) {
	keys, err := s.get()
	s.mu.Lock()
	defer s.mu.Unlock()
	if err == nil {
		s.keys, s.fetched = keys, s.now()
	}
	s.flight, s.failure = nil, err
	close(done)
}

// A setError says why the keys at an address cannot prove any token until somebody changes something.
type setError struct{ why string }

func (e *setError) Error() string { return "fetching keys: " + e.why }

// try fetches the keys when the address is configured. It returns an InvalidError if the address can never
// work. If nobody answers, that is no error, because the issuer may not have started yet.
func (s *source) try() error {
	keys, err := s.get()
	if err == nil && len(keys) == 0 {
		err = &setError{"the set has no key that can sign tokens: RSA from 2048 bits, P-256, P-384, P-521 or Ed25519"}
	}
	var (
		set     *setError
		foreign *tls.CertificateVerificationError
	)
	switch {
	case errors.As(err, &set):
		return &engine.InvalidError{Why: "the field \"jwks_url\" leads to no keys that could prove a token: " + set.why}
	case errors.As(err, &foreign):
		return &engine.InvalidError{Why: "the certificate at jwks_url is not trusted; name its authority in jwks_ca_pem"}
	case err != nil:
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.keys, s.fetched = keys, s.now()
	return nil
}

func (s *source) get() ([]publicKey, error) {
	ctx, cancel := context.WithTimeout(context.Background(), fetchTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, s.url, nil)
	if err != nil {
		return nil, fmt.Errorf("fetching keys: %w", err)
	}
	request.Header.Set("Accept", "application/jwk-set+json, application/json")
	response, err := s.client.Do(request)
	if err != nil {
		return nil, fmt.Errorf("fetching keys: %w", err)
	}
	defer response.Body.Close()
	if code := response.StatusCode; code != http.StatusOK {
		if code < http.StatusInternalServerError && code != http.StatusTooManyRequests {
			return nil, &setError{fmt.Sprintf("the answer has status %d", code)}
		}
		return nil, fmt.Errorf("fetching keys: the answer has status %d", code)
	}
	body, err := io.ReadAll(io.LimitReader(response.Body, maxSetBytes+1))
	if err != nil {
		return nil, fmt.Errorf("fetching keys: %w", err)
	}
	if len(body) > maxSetBytes {
		return nil, &setError{"the answer is larger than 1 MiB"}
	}
	return parseJWKS(body)
}

// keysNamed returns the keys of a name; all of them for "".
func keysNamed(keys []publicKey, kid string) (found []publicKey) {
	for _, k := range keys {
		if kid == "" || k.kid == kid {
			found = append(found, k)
		}
	}
	return found
}
