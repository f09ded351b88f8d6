package ldap

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/ldap/wire"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/network/tcpdial"
)

const (
	// failureBackoff is how long a failed server is tried last.
	failureBackoff = time.Minute
	// failoverTimeout limits the time to connect when another server remains, because callers time out after a few seconds.
	failoverTimeout = 2 * time.Second
)

// servers chooses among the servers of a directory.
type servers struct {
	now func() time.Time

	mu     sync.Mutex
	failed map[string]time.Time // by host and port
}

// order moves recently failed servers to the end, the most recent failure last.
func (s *servers) order(all []*url.URL) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.failed, func(_ string, at time.Time) bool { return s.now().Sub(at) >= failureBackoff })
	slices.SortStableFunc(all, func(a, b *url.URL) int { return s.failed[a.Host].Compare(s.failed[b.Host]) })
}

func (s *servers) markFailed(u *url.URL) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.failed[u.Host] = s.now()
}

// tryServers tries each LDAP server until one completes the exchange.
func tryServers[A any](ctx context.Context, s *servers, f *config, talk func(session) (A, error)) (answer A, _ error) {
	all, err := f.addresses()
	if err != nil {
		return answer, err
	}
	listed := slices.Clone(all)
	s.order(all)
	var reasons []string
	for i, u := range all {
		patience := time.Duration(f.ConnectWithin)
		if i < len(all)-1 {
			patience = min(patience, failoverTimeout)
		}
		err = connect(ctx, f, u, patience, func(v session) (err error) {
			answer, err = talk(v)
			return err
		})
		if err == nil {
			return answer, nil
		}
		s.markFailed(u)
		reasons = append(reasons, fmt.Sprintf("server %d: %s", slices.Index(listed, u)+1, why(ctx, err)))
		if ctx.Err() != nil {
			break
		}
	}
	return *new(A), &auth.UnavailableError{What: "the directory is unavailable (" + strings.Join(reasons, "; ") + ")", Retry: time.Second, Cause: err}
}

func connect(ctx context.Context, f *config, u *url.URL, patience time.Duration, talk func(session) error) error {
	secure, err := f.tls(u.Hostname())
	if err != nil {
		return err
	}
	port := map[string]string{"ldap": "389", "ldaps": "636"}[u.Scheme]
	dialer := net.Dialer{Deadline: time.Now().Add(patience)}
	raw, err := tcpdial.Connect(&dialer, ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
	if err != nil {
		return err
	}
	hangUp := func() { _ = raw.Close() } // all responses have been read by then, or are no longer needed
	defer hangUp()
	defer context.AfterFunc(ctx, hangUp)()
	if err := raw.SetDeadline(dialer.Deadline); err != nil {
		return err
	}
	conn := wire.New(raw)
	if u.Scheme == "ldaps" {
		err = conn.Secure(ctx, secure)
	} else if f.StartTLS {
		err = during("StartTLS", conn.StartTLS(ctx, secure))
	}
	if err != nil {
		return err
	}
	if err := raw.SetDeadline(time.Now().Add(time.Duration(f.AnswerWithin))); err != nil {
		return err
	}
	return talk(session{conn, f})
}

// A stepError names the step in which an exchange failed.
type stepError struct {
	step string
	err  error
}

func (e *stepError) Error() string { return e.step + ": " + e.err.Error() }
func (e *stepError) Unwrap() error { return e.err }

// A configError means that the configuration does not suit the server. Any caller may see its text.
type configError struct{ text string }

func (e *configError) Error() string { return e.text }

func during(step string, err error) error {
	if err == nil {
		return nil
	}
	return &stepError{step, err}
}

// why describes a failure to an unauthenticated caller, so it names no host and no entry.
func why(ctx context.Context, err error) string {
	var (
		step        *stepError
		result      wire.Result
		certificate *tls.CertificateVerificationError
	)
	switch {
	case errors.As(err, &step):
		return step.step + ": " + why(ctx, step.err)
	case errors.As(err, &result), errors.As(err, new(*configError)), errors.Is(err, wire.ErrMalformed):
		return err.Error()
	case errors.As(err, &certificate):
		return "its certificate does not match its host name, or is not signed by the CA in the field certificate"
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return "it has closed the connection"
	}
	return reach.Why(ctx, err)
}
