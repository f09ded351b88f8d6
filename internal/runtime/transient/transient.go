// Package transient marks an error whose cause can go away without an operator, although errors of its type usually need one.
// A service manager then keeps restarting the node.
package transient

import "errors"

type marked struct{ error }

func (m marked) Unwrap() error { return m.error }

// Mark returns err with the mark. Its message is unchanged.
func Mark(err error) error { return marked{err} }

// Is reports whether err wraps a marked error.
func Is(err error) bool { return errors.As(err, new(marked)) }
