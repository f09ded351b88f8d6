// Package wholebatch marks a request whose response format has no error for each item of a batch. Its route must then fail if
// any item fails. A field in the request's body would not do, because policies with allowed_parameters would reject it.
package wholebatch

import "context"

type key struct{}

// Require marks the request of ctx.
func Require(ctx context.Context) context.Context { return context.WithValue(ctx, key{}, true) }

// Required reports whether the request of ctx is marked.
func Required(ctx context.Context) bool { return ctx.Value(key{}) != nil }
