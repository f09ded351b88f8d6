package rotation

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// Observable is a Target that can report the use of its credentials.
type Observable[C any] interface {
	// Activity returns the query about a credential. The query must not log in with it, because that would count as a use.
	Activity(c *engine.Call, credential C) (Query, error)
}

// A Query asks a target about the use of a credential, outside of a transaction. If the target cannot tell, and another attempt would not
// change that, the error wraps errors.ErrUnsupported. A rotation waits after any other error.
type Query = func(context.Context) (Activity, error)

// ErrNotUnderstood is the cause of a Query's error if the target may not know the question. That counts as errors.ErrUnsupported, unless the target has
// answered an earlier query about the credential.
var ErrNotUnderstood = errors.New("the target has not understood the query")

// Activity is what a target reports about a credential. It has ages instead of times, because the target's clock is not the cluster's.
type Activity struct {
	// Sessions are those that are open now.
	Sessions []Session
	// Records means that the target records each use. Otherwise a use is visible only while its session is open.
	Records bool
	// Last is the last recorded use, or nil if there was none.
	Last *LastUse
	// Delay is how long the target may take to show a use.
	Delay time.Duration
}

// A Session is an open connection.
type Session struct {
	// ID distinguishes it from the credential's earlier and later sessions.
	ID string
	// Application and Host describe the client, as far as the target knows it. Host has no port.
	Application, Host string
}

// LastUse is the last request or login with a credential.
type LastUse struct {
	Ago    time.Duration
	Client string // may be empty
}

// CannotTell returns the error of a Query that a target does not support. why names the remedy, if there is one.
func CannotTell(system, why string) error {
	return &engine.OutsideError{System: system, Why: why, Cause: errors.ErrUnsupported}
}
