package engine

import (
	"context"
	"reflect"

	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// Ask calls an external system, for example to list a database's users, and returns the result.
//
// A handler calls it like any function, and returns its error unchanged:
//
//	names, err := engine.Ask(c, question{by, prefix}, b.users)
//	if err != nil {
//		return nil, err
//	}
//
// On the first run there is no result yet, so the handler returns here and its staged writes are dropped. Core closes the view,
// audits the request, and calls ask. Then it reruns the handler on a view that includes everything committed before ask returned.
// This time Ask returns the result, and the handler continues.
//
// An error from ask is a result too: the handler may act on it or return it. A panic in ask becomes such an error. The handler must
// not modify the result, because its next run gets the same value.
//
// Results are cached by the question's type and value. If the next run has a different question, because a password or
// configuration has changed, ask is called again. So a question must contain everything that its result depends on. Give each
// kind of question its own type, with no function fields.
//
// ask may be called several times, and the request may still fail afterwards. It must return when its context is done.
func Ask[Q, A any](c *Call, question Q, ask func(context.Context, Q) (A, error)) (A, error) {
	return await(c, question, ask, true)
}

// Work is like Ask, for slow work that does not depend on another system's state, such as hashing a password or fetching public
// keys. It may start on a stale view, and before the request is audited: logins are unauthenticated, so otherwise anyone could
// fill the audit log.
func Work[Q, A any](c *Call, question Q, work func(context.Context, Q) (A, error)) (A, error) {
	return await(c, question, work, false)
}

// Answers caches the results of a request's calls to Ask and Work. The zero value is empty.
type Answers struct{ all []any } // of type *answered[Q, A]

type answered[Q, A any] struct {
	question Q
	answer   A
	err      error
}

// Memory returns a value of type T that persists across all runs of a request's handler, initially zero. Use it to count what
// later runs can no longer see. Change it only after something irreversible has happened, because a run may be repeated.
func Memory[T any](c *Call) *T {
	for _, one := range c.Answers.all {
		if kept, ok := one.(*T); ok {
			return kept
		}
	}
	kept := new(T)
	c.Answers.all = append(c.Answers.all, kept)
	return kept
}

func await[Q, A any](c *Call, question Q, ask func(context.Context, Q) (A, error), outside bool) (answer A, err error) {
	known := c.Answers
	for _, one := range known.all {
		if a, ok := one.(*answered[Q, A]); ok && reflect.DeepEqual(a.question, question) {
			return a.answer, a.err
		}
	}
	return answer, &Question{Outside: outside, Put: func(ctx context.Context) error {
		answer, err := panics.Value(func() (A, error) { return ask(ctx, question) })
		known.all = append(known.all, &answered[Q, A]{question, answer, err})
		return err
	}}
}

// A Question is the error that a handler returns when it needs the result of Ask or Work. The caller of the handler calls Put,
// and then reruns the handler with the same Call.Answers.
type Question struct {
	Outside bool // it is from Ask, not from Work
	// Put makes the call, and caches its result or error.
	Put func(context.Context) error
}

func (*Question) Error() string { return "the handler is waiting for an external call" }
