package alerts_test

import "github.com/conclave-secrets/conclave/engine"

const (
	read  = engine.VerbRead
	write = engine.VerbWrite
)
