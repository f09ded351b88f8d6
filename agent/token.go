package agent

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

const (
	tokenPollInterval = time.Second      // between checks of the SDK's token, which need no request
	verifyInterval    = 15 * time.Second // between requests that check whether the token was revoked
)

// tokenState is the result of the last token check. Other goroutines use it instead of the SDK, so that a failing login is
// retried at one rate, however many of them need a token.
type tokenState struct {
	known chan struct{} // closed after the first check

	mu      sync.Mutex // guards what follows
	token   client.Token
	err     error
	changed chan struct{} // closed and replaced when the token changes
}

func newTokenState() *tokenState {
	known := make(chan struct{})
	return &tokenState{known: known, changed: known}
}

// get returns the token or an error, and a channel that is closed when either changes.
func (s *tokenState) get(ctx context.Context) (client.Token, <-chan struct{}, error) {
	select {
	case <-s.known:
	case <-ctx.Done():
		return client.Token{}, nil, context.Cause(ctx)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.token, s.changed, s.err
}

func (s *tokenState) set(token client.Token, err error) (isNew bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	isNew = token != s.token
	if isNew || s.changed == s.known {
		close(s.changed)
		s.changed = make(chan struct{})
	}
	s.token, s.err = token, err
	return isNew && err == nil
}

// checkToken records the SDK's token. With verify it first sends a request, which makes the SDK replace a revoked token.
func (a *agent) checkToken(ctx context.Context, verify bool) (err error) {
	if verify {
		_, err = a.Client.Paths.Read(ctx, "auth/token/lookup-self", client.PathOptions{})
	}
	var token client.Token
	if !errors.Is(err, client.ErrUnauthenticated) { // any other failure says nothing about the token
		token, err = a.Client.Token(ctx)
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if isRejected(err) {
		a.cache.forget(func(string) bool { return true })
	}
	if a.token.set(token, err) {
		a.Tell(false, "obtained a new token")
		a.consumer.TokenChanged()
	}
	return err
}

// isRejected reports whether a node rejected the login, as opposed to a local failure to read the credential.
func isRejected(err error) bool {
	e := client.AsError(err)
	return e != nil && e.Node != "" && errors.Is(e, client.ErrDenied)
}

// followToken keeps the token's state and the sinks up to date.
func (a *agent) followToken(ctx context.Context) {
	verified, pause := time.Now(), time.Duration(0)
	for {
		verify := time.Since(verified) >= verifyInterval
		if verify {
			verified = time.Now()
		}
		pause = nextBackoff(pause)
		if !a.reportFailure("logging in", a.checkToken(ctx, verify)) {
			pause = 0
			a.reportFailure("writing the token", a.writeSinks(ctx))
		}
		if !await(ctx, max(pause, tokenPollInterval), nil) {
			return
		}
	}
}
