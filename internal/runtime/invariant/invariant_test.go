package invariant_test

import (
	"os"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A broken invariant panics with its numbers exactly in the builds that check.
func TestCheck(t *testing.T) {
	invariant.Check(true, "never shown")
	defer func() {
		r := recover()
		if (r != nil) != invariant.Enabled {
			t.Fatalf("recovered %v with Enabled=%v", r, invariant.Enabled)
		}
		if r != nil && !strings.Contains(string(r.(invariant.Violation)), "index 7") {
			t.Errorf("message %q does not carry the number", r)
		}
	}()
	invariant.Check(false, "applied index %d went back", 7)
}

// The linker ignores a -X flag that names no variable, so a rename could turn the checks off unnoticed.
func TestEnabledByMakeTest(t *testing.T) {
	if os.Getenv(testenv.BasicVariable) != "" && !invariant.Enabled {
		t.Error("make test runs without invariant checks")
	}
}
