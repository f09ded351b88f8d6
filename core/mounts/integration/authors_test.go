package integration_test

import (
	"fmt"
	"testing"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// A version has an author only once no node runs the last release, and the author is no part of the secret.
func TestAuthorsOfVersions(t *testing.T) {
	t.Parallel()
	o := coretest.New(t)
	if _, err := o.Ledger.Propose(t.Context(), &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.LevelPeople}}}); err != nil {
		t.Fatal(err)
	}
	o.Must(o.Root, write, "secret/data/a", `{"data": {"k": "1"}}`)
	o.RaiseLevel()
	o.Must(o.Root, write, "secret/data/a", `{"data": {"k": "2"}}`)
	o.Must(o.Root, engine.VerbPatch, "secret/data/a", `{"data": {"l": "3"}}`)
	versions := coretest.Data(t, o.Must(o.Root, engine.VerbRead, "secret/metadata/a", ""))["versions"].(map[string]any)
	for n, want := range map[string]any{"1": nil, "2": "token/root", "3": "token/root"} {
		if got := versions[n].(map[string]any)["author"]; got != want {
			t.Errorf("version %s is by %v, want %v", n, got, want)
		}
	}
	if got := fmt.Sprint(coretest.Data(t, o.Must(o.Root, engine.VerbRead, "secret/data/a", ""))["data"]); got != "map[k:2 l:3]" {
		t.Errorf("the secret has %s", got)
	}
}
