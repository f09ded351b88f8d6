package scan

import (
	"github.com/conclave-secrets/conclave/internal/held"
)

// Standing is the type of [Stored.State].
//
// Deprecated: Kept for programs that were written for earlier releases.
type Standing = held.State

// The values of Standing.
//
// Deprecated: Kept for programs that were written for earlier releases.
const (
	Unasked = held.Unasked
	Unknown = held.Unknown
	Kept    = held.Kept
	Dead    = held.Old
	Grace   = held.Grace
	Current = held.Current
)
