package secretsync_test

import (
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
)

// The original has delivered versions that the copy lacks. Neither a pending delivery, a pending deletion nor a repair replaces them.
func TestAnAdoptedCopyKeepsNewerCopies(t *testing.T) {
	eachDestination(t, func(w *world) {
		for _, name := range []string{"deleted", "pending", "quiet", "same", "written"} {
			w.put("app/"+name, "1")
		}
		w.Write("sys/syncs/s", w.settings(""))
		w.settle()
		w.put("app/pending", "2")
		w.Must(w.Root, engine.VerbDelete, "secret/metadata/app/deleted", "")
		image := w.Snapshot()
		for _, name := range []string{"deleted", "pending", "quiet", "written"} {
			w.put("app/"+name, "lost")
		}
		w.settle(time.Minute)

		w.LoseWritesAfter(image)
		w.Adopt()
		w.put("app/written", "new")
		w.Write("sys/syncs/s/run", `{"repair": true}`)
		w.settle(time.Minute, 2*coretest.Day)
		w.wantCopies("deleted", "lost", "pending", "lost", "quiet", "lost", "same", "1", "written", "new")
		coretest.WantText(w.T, w.alerts(), `"adoption"`, "may be newer")

		w.put("app/quiet", "new")
		w.settle(time.Minute)
		w.wantCopies("deleted", "lost", "pending", "lost", "quiet", "new", "same", "1", "written", "new")
		w.Write("sys/syncs/s/run", `{"rollback": true}`)
		w.settle(time.Minute)
		w.wantCopies("pending", "2", "quiet", "new", "same", "1", "written", "new")

		w.Put(w.name("same"), "by hand") // later changes are ordinary drift
		w.Write("sys/syncs/s/run", `{"repair": true}`)
		w.settle(time.Minute)
		w.wantCopies("pending", "2", "quiet", "new", "same", "1", "written", "new")
	})
}
