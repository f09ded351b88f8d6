package secretsync_test

import (
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
)

// revision returns what the webhook has stored for a secret.
func (w *world) revision(name string) (revision string) {
	w.Change(func() { revision = w.Secrets[name].Revision })
	return revision
}

// Whoever sees a revision cannot test guesses at the value, even with another secret or another cluster.
func TestWebhookRevisionsRevealNoValue(t *testing.T) {
	t.Parallel()
	plain := destination.Digest(destination.EncodeFields(map[string]string{"key": "same"}))
	seen := map[string]bool{}
	for range 2 {
		w := worldIn(t, coretest.NewUsage(t), "webhook")
		w.put("app/a", "same")
		w.put("app/b", "same")
		w.Write("sys/syncs/s", w.settings(""))
		w.settle()
		for _, name := range []string{"a", "b"} {
			revision := w.revision(name)
			if seen[revision] || strings.Contains(revision, plain) {
				t.Errorf("the revision %s of %s identifies its value", revision, name)
			}
			seen[revision] = true
		}

		// A new sync recognises the values by their revisions.
		writes := w.Writes.Load()
		w.Must(w.Root, engine.VerbDelete, "sys/syncs/s", "")
		w.settle(time.Minute)
		w.Write("sys/syncs/s", w.settings(`, "adopt": ["a", "b"]`))
		w.settle(2 * time.Hour)
		w.wantStatus("2 synced")
		if n := w.Writes.Load() - writes; n != 0 {
			t.Errorf("%d writes, although no value has changed", n)
		}
	}
}

// A leader of an earlier release would take an encrypted revision for drift. A plain one stays valid after the upgrade.
func TestKeyedRevisionsWaitForTheirLevel(t *testing.T) {
	t.Parallel()
	cluster := coretest.Usage{Harness: coretest.New(t)}
	level := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: levels.KeyedRevisions - 1}}}
	if r, err := cluster.Ledger.Propose(t.Context(), level); err != nil || r.Code != fsm.Applied {
		t.Fatalf("%+v, %v", r, err)
	}
	w := worldIn(t, cluster, "webhook")
	w.put("app/a", "1")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle()
	if got, want := w.revision("a"), destination.Digest(destination.EncodeFields(map[string]string{"key": "1"})); got != want {
		t.Errorf("the revision is %s, want %s", got, want)
	}
	w.RaiseLevel()
	w.settle(2 * time.Hour)
	w.wantStatus("1 synced")
}
