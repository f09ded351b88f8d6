package match

import (
	"github.com/conclave-secrets/conclave/internal/held"
)

// Place is an element of [Answer.Places], and Use is the type of its field State.
//
// Deprecated: Kept for programs that were written for earlier releases.
type (
	Place = held.Place
	Use   = held.State
)

// The values of Use.
//
// Deprecated: Kept for programs that were written for earlier releases.
const (
	Current = held.Current
	Grace   = held.Grace
	Old     = held.Old
)
