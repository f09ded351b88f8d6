package sample

import (
	"os"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

func TestPlain(t *testing.T) {
	if err := os.WriteFile(testenv.LogDir(t)+"/node.log", []byte("the node has stopped"), 0o600); err != nil {
		t.Fatal(err)
	}
	if os.Getenv("SAMPLE_FAIL") != "" {
		t.Error("got 1, want 2")
	}
}

func TestTable(t *testing.T) {
	t.Log("noise")
	t.Run("fast", func(*testing.T) {})
	t.Run("slow (a|b)", func(t *testing.T) { testenv.Extended(t) })
}

func TestExternal(t *testing.T) { testenv.Program(t, "no-such-database") }
