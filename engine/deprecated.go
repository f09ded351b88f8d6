package engine

import (
	"github.com/conclave-secrets/conclave/internal/held"
)

// Use is the type of the field State in the result of [Locator.Where].
//
// Deprecated: Kept for programs that were written for earlier releases.
type Use = held.State

// The values of Use.
//
// Deprecated: Kept for programs that were written for earlier releases.
const (
	UseCurrent = held.Current
	UseGrace   = held.Grace
	UseOld     = held.Old
)
