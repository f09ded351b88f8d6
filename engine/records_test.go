package engine_test

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

type limits struct {
	Tries int64 `json:"tries"`
}

type server struct {
	limits
	Host     string         `json:"host"`
	Secure   bool           `json:"secure"`
	Groups   engine.Strings `json:"groups"`
	Password engine.Secret  `json:"password,omitzero" secret:"true"`
}

// inventory is all that an engine with one kind of record takes.
type inventory struct{}

func (inventory) Type() string    { return "inventory" }
func (inventory) Summary() string { return "Servers" }

func (inventory) Routes(map[string]string) ([]engine.Route, error) {
	return engine.Records[server]{What: "server", Path: "servers", Dir: "server", Check: func(_ *engine.Call, _ string, s *server) error {
		if s.Password == "" {
			return &engine.InvalidError{Why: "password is missing"}
		}
		return nil
	}}.Routes(), nil
}

func TestRecords(t *testing.T) { enginetest.TestTranscripts(t, inventory{}, "testdata/records.txt") }

func TestRecordsPrintNoSecret(t *testing.T) {
	s := server{Password: "s3cret"}
	var out strings.Builder
	for _, verb := range []string{"%v", "%+v", "%#v"} {
		fmt.Fprintf(&out, verb, []any{s, &s, s.Password, map[string]engine.Secret{"a": s.Password}})
	}
	slog.New(slog.NewTextHandler(&out, nil)).Info("", "record", s, "password", s.Password)
	slog.New(slog.NewJSONHandler(&out, nil)).Info("", "password", s.Password)
	if strings.Contains(out.String(), "s3cret") {
		t.Errorf("the password shows in %s", &out)
	}
}
