package secretsync_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// A deletion is a delivery, so it does not go back either.
func TestARestoreDoesNotRecreateADeletedCopy(t *testing.T) {
	for name, deletion := range map[string]string{"purged": "secret/metadata/app/a", "deleted": "secret/data/app/a"} {
		for _, paused := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				w := newWorld(t, "webhook")
				w.put("app/a", "1")
				w.Write("sys/syncs/s", w.settings(""))
				w.settle()
				image := w.Snapshot()
				w.Must(w.Root, engine.VerbDelete, deletion, "")
				w.settle()
				w.wantCopies()

				if paused {
					w.Write("sys/syncs/s", `{"paused": true}`)
				}
				w.Restore(image)
				w.settle(time.Minute)
				w.Write("sys/syncs/s", `{"paused": false}`)
				w.settle(time.Minute, 2*coretest.Day)
				w.wantCopies()
				coretest.WantText(t, w.read("sys/syncs/s/status"), "has returned with a restore")

				w.Write("sys/syncs/s/run", `{"rollback": true}`)
				w.settle(time.Minute)
				w.wantCopies("a", "1")
			})
		}
	}
}

// Somebody else may manage the key of a stopped rotator, so one that returns waits until it is written again.
func TestARestoredRotatorLeavesTheProviderAlone(t *testing.T) {
	for name, stop := range map[string]string{"stopped": rotator, "disabled": "sys/mounts/secret"} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "webhook")
			w.setUpRotator("")
			image := w.Snapshot()
			w.Must(w.Root, engine.VerbDelete, stop, "")
			w.settle(time.Minute)
			w.Must(w.Root, engine.VerbDelete, "sys/connections/to", "")

			said := w.RestoreChanges(image, core.RestoreOptions{})
			for _, want := range []string{"connection sys/connections/to: was deleted and returns", "rotator secret/rotators/app/api: was deleted and returns"} {
				if !slices.Contains(said, want) {
					t.Errorf("want %q in\n%s", want, strings.Join(said, "\n"))
				}
			}
			w.settle(time.Minute, 31*coretest.Day, coretest.Day)
			w.WantError(w.Root, engine.VerbWrite, rotate, `{"now": true}`, "write the rotator again")
			coretest.WantText(t, w.read(rotation), "write the rotator again")
			w.wantKeys("1")

			w.Write(rotator, `{}`)
			w.Write(rotate, `{"now": true}`)
			w.settle(time.Minute)
			w.wantKeys("2")
		})
	}
}
