package externalca

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/mholt/acmez/v3/acme"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/network/httpclient"
	"github.com/conclave-secrets/conclave/internal/network/throttle"
)

// stepTimeout limits one step at a CA or a DNS provider. It leaves time to commit a failure within the leader's attempt.
const stepTimeout = 15 * time.Second

// A session is an account's connection to its CA, for one step.
type session struct {
	*acme.Client
	account acme.Account
	next    http.RoundTripper
	gate    *throttle.Gate
	broken  error
	// status, header and body are those of the last response, for what the library does not return. status is 0 if the last request got none.
	status int
	header http.Header
	body   []byte
}

// RoundTrip implements http.RoundTripper. After a network error it sends nothing more, because the library would repeat an order
// that the CA may have received.
func (s *session) RoundTrip(r *http.Request) (response *http.Response, err error) {
	s.status = 0
	if s.broken != nil {
		return nil, s.broken
	} else if r.URL.Scheme != "https" {
		return nil, caError("it named a URL without TLS")
	}
	defer func() { s.broken = err }()
	if response, err = s.next.RoundTrip(r); err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if s.body, err = io.ReadAll(response.Body); err != nil {
		return nil, err
	}
	s.status, s.header = response.StatusCode, response.Header.Clone()
	response.Header.Del("Link") // the library would download every alternative chain
	response.Body = io.NopCloser(bytes.NewReader(s.body))
	return response, nil
}

// busy reports whether the last response asks to try again later.
func (s *session) busy() bool {
	return s.status == http.StatusTooManyRequests || s.status > http.StatusNotImplemented
}

// withCA runs one step. Its errors hold only what the CA says in a problem document, never another response.
func (all *cas) withCA(ctx context.Context, a account, step func(context.Context, *session) error) error {
	key, err := parseKey(a.Key)
	if err != nil {
		return err
	}
	secure := &tls.Config{}
	if err := (reach.TLS{Authority: a.TrustedCA}).Secure(secure, ""); err != nil {
		return err
	}
	client := httpclient.New(httpclient.Options{TLS: secure, MaxConns: 1})
	pool := *client
	defer pool.CloseIdleConnections()
	s := &session{account: acme.Account{Location: a.URL, PrivateKey: key}, gate: all.gate(a.Directory)}
	s.next = paced(s.gate, client.Transport)
	client.Transport = s
	// The library must not poll, because the cluster does that between commits.
	s.Client = &acme.Client{Directory: a.Directory, HTTPClient: client, UserAgent: "conclave", PollTimeout: time.Nanosecond}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if err = step(ctx, s); err == nil {
		return nil
	}
	return s.explain(ctx, err)
}

// retryAfter returns the pause that the last response asks for.
func (s *session) retryAfter() time.Duration {
	if until, err := http.ParseTime(s.header.Get("Retry-After")); err == nil {
		return time.Until(until)
	}
	seconds, _ := strconv.Atoi(s.header.Get("Retry-After")) // otherwise it is absent
	return time.Duration(min(seconds, 1<<20)) * time.Second
}

func (s *session) explain(ctx context.Context, err error) error {
	if known, ok := errors.AsType[*engine.OutsideError](err); ok {
		return known
	} else if p, ok := errors.AsType[acme.Problem](err); ok {
		return &engine.OutsideError{System: caSystem, Why: describe(&p), Cause: &refusal{p.Status, s.retryAfter()}}
	} else if limit, ok := errors.AsType[*throttle.Error](err); ok {
		left, _ := s.gate.Paused()
		return &engine.OutsideError{System: caSystem, Why: limit.Error(), Cause: &refusal{http.StatusTooManyRequests, left}}
	} else if s.busy() {
		return &engine.OutsideError{System: caSystem, Why: "it is busy or unavailable (status " + strconv.Itoa(s.status) + ")", Cause: &refusal{s.status, s.retryAfter()}}
	} else if ctx.Err() != nil || errors.As(err, new(*url.Error)) {
		return &engine.OutsideError{System: caSystem, Why: strings.ReplaceAll(reach.Why(ctx, err), "tls_ca", "trusted_ca"), Cause: err}
	}
	return &engine.OutsideError{System: caSystem, Why: "its response is not valid ACME: check directory_url, and the role's profile", Cause: err}
}

const caSystem = "the CA"

func caError(why string) error { return &engine.OutsideError{System: caSystem, Why: why} }

// A refusal is the cause of an error with which the CA has responded.
type refusal struct {
	status int
	wait   time.Duration // before the next request
}

func (r *refusal) Error() string { return "status " + strconv.Itoa(r.status) }

// final reports whether repeating the request cannot succeed.
func (r *refusal) final() bool {
	return r.status >= 400 && r.status < 500 && r.status != http.StatusTooManyRequests
}

func describe(p *acme.Problem) string {
	if p == nil {
		return "it gave no reason"
	}
	return clipped(strings.TrimPrefix(p.Type, acme.ProblemTypeNamespace)+": "+p.Detail, 400)
}

func clipped(s string, most int) string {
	return humanize.Printable(strings.TrimSpace(humanize.Clip(strings.ToValidUTF8(s, ""), most)))
}
