package secretsync_test

import (
	"context"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/upkeep"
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

// The secret changes after its deletion, and a restore undoes that before it is delivered.
func TestARestoreDoesNotRecreateACopyForAPendingChange(t *testing.T) {
	for name, c := range map[string]struct {
		rewritten      bool // between the snapshot and the deletion
		deletion       string
		change, fields string
	}{
		"a write":                       {false, "metadata", "data", `{"data": {"key": "2"}}`},
		"an undelete":                   {true, "data", "undelete", `{"versions": [2]}`},
		"an undelete of an old version": {true, "data", "undelete", `{"versions": [1]}`},
		"a destruction":                 {false, "data", "destroy", `{"versions": [1]}`},
		"another deletion":              {false, "data", "delete", `{"versions": [1]}`},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "webhook")
			w.put("app/a", "1")
			w.Write("sys/syncs/s", w.settings(""))
			w.settle()
			image := w.Snapshot()
			w.settle(time.Minute)
			if c.rewritten {
				w.put("app/a", "2")
				w.settle(time.Minute)
			}
			w.Must(w.Root, engine.VerbDelete, "secret/"+c.deletion+"/app/a", "")
			w.settle(time.Minute, time.Minute)
			w.Write("secret/"+c.change+"/app/a", c.fields)
			w.Restore(image)
			w.settle(time.Minute, 2*coretest.Day)
			w.wantCopies()
			coretest.WantText(t, w.read("sys/syncs/s/status"), "has returned with a restore")
		})
	}
}

// The second snapshot has a newer version than the first, but one that is also older than the deletion.
func TestASecondRestoreDoesNotRecreateADeletedCopy(t *testing.T) {
	w := newWorld(t, "webhook")
	w.put("app/a", "1")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle(time.Minute)
	first := w.Snapshot()
	w.put("app/a", "2")
	w.settle(time.Minute)
	second := w.Snapshot()
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/a", "")
	w.settle(time.Minute, time.Minute)
	for _, image := range [][]byte{first, second} {
		w.Restore(image)
		w.settle(time.Minute, 2*coretest.Day)
		w.wantCopies()
	}
	w.put("app/a", "3")
	w.settle(time.Minute)
	w.wantCopies("a", "3")
}

func TestAPassNoticesARestoreWithoutItsWakeUp(t *testing.T) {
	w := newWorld(t, "webhook")
	w.put("app/a", "1")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle(time.Minute)
	image := w.Snapshot()
	w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/a", "")
	w.settle(time.Minute, time.Minute)
	w.heldBack = engine.WentBack
	w.Restore(image)
	w.settle(time.Minute, 2*coretest.Day)
	w.wantCopies()
	coretest.WantText(t, w.read("sys/syncs/s/status"), "has returned with a restore")
}

func TestAnUndeleteRecreatesTheCopy(t *testing.T) {
	w := newWorld(t, "webhook")
	w.put("app/a", "1")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle()
	w.Must(w.Root, engine.VerbDelete, "secret/data/app/a", "")
	w.settle(time.Minute, time.Minute)
	w.wantCopies()
	w.Write("secret/undelete/app/a", `{"versions": [1]}`)
	w.settle()
	w.wantCopies("a", "1")
}

// Somebody else may manage the key of a stopped rotator, so one that returns waits until it is written again.
func TestARestoredRotatorLeavesTheProviderAlone(t *testing.T) {
	for name, stop := range map[string]string{"stopped": rotator, "disabled": "sys/mounts/secret"} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, "webhook")
			w.setUpRotator("")
			image := w.Snapshot()
			w.Must(w.Root, engine.VerbDelete, stop, "")
			w.Must(w.Root, engine.VerbDelete, "sys/connections/to", "")
			w.settle(time.Minute)
			if err := w.Pipeline.Commit(t.Context(), func(t *upkeep.Tx) error { return t.Leases.Mounts.PurgeEnding() }); err != nil {
				t.Fatal(err)
			}

			said := w.RestoreChanges(image, core.RestoreOptions{})
			for _, want := range []string{"connection sys/connections/to: was deleted and returns", "rotator secret/rotators/app/api: was deleted and returns"} {
				if !strings.Contains(strings.Join(said, "\n"), want) {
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

// The secret has the only copy of its key, even if its rotator was stopped meanwhile.
func TestARestoreKeepsTheKeyOfAStoppedRotator(t *testing.T) {
	for _, keepAccess := range []bool{false, true} {
		t.Run("", func(t *testing.T) {
			w := newWorld(t, "webhook")
			w.setUpRotator("")
			image := w.Snapshot()
			w.Write(rotate, `{"now": true}`)
			w.settle(time.Minute)
			w.Must(w.Root, engine.VerbDelete, rotator, "")
			w.RestoreChanges(image, core.RestoreOptions{KeepAccess: keepAccess})
			w.settle(time.Minute)
			if !w.Accepts(w.key(w.Root)) {
				t.Error("the secret has a deleted key")
			}
		})
	}
}

func TestADisabledMountKeepsItsConnectionDuringAGracePeriod(t *testing.T) {
	w := newWorld(t, "webhook")
	w.setUpRotator("")
	w.Write(rotate, "")
	w.Must(w.Root, engine.VerbDelete, "sys/mounts/secret", "")
	w.WantError(w.Root, engine.VerbDelete, "sys/connections/to", "", "in use by a rotator in secret/")
	w.settle(time.Minute)
	w.wantKeys("2")
	w.Must(w.Root, engine.VerbDelete, "sys/connections/to", "")
}

// timedOut is a context whose cancellation is a timeout.
type timedOut struct {
	context.Context
	done <-chan struct{}
}

func (c timedOut) Done() <-chan struct{} { return c.done }

func (c timedOut) Err() error {
	select {
	case <-c.done:
		return context.DeadlineExceeded
	default:
		return nil
	}
}

// The attempt has used up its time, but its failure must still be stored.
func TestADestinationThatHangsShowsAsFailing(t *testing.T) {
	w := newWorld(t, "webhook")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle()
	w.put("app/a", "1")
	expired := make(chan struct{})
	hang := func(_ http.ResponseWriter, r *http.Request, _ http.HandlerFunc) {
		close(expired)
		<-t.Context().Done()
	}
	w.Intercept.Store(&hang)
	w.wakeIn(timedOut{context.Background(), expired})
	coretest.WantText(t, w.read("sys/syncs/s/status"), "does not respond in time")
}

// A restored copy says at once that it delivers nothing.
func TestACopyNamesItself(t *testing.T) {
	w := newWorld(t, "webhook")
	w.Write("sys/syncs/s", w.settings(""))
	w.settle()
	w.BecomeCopy()
	w.WantError(w.Root, engine.VerbWrite, "sys/syncs/s/run", "", "this cluster is a copy")
	coretest.WantText(t, w.read("sys/syncs/s/status"), "!operator adopt")
	w.put("app/a", "1")
	coretest.WantText(t, w.read("sys/syncs/s/status"), "restored copy", "operator adopt")
}
