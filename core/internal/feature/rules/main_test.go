package rules_test

import (
	"os"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testpostgres"
)

const (
	read  = engine.VerbRead
	write = engine.VerbWrite
)

func TestMain(m *testing.M) { os.Exit(testpostgres.Main(m)) }
