package http

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport"
	"github.com/conclave-secrets/conclave/transport/door"
)

// saveSnapshot streams a snapshot.
func (h *handler) saveSnapshot(w http.ResponseWriter, r *http.Request) {
	// The download may take as long as the client needs.
	if err := http.NewResponseController(w).SetWriteDeadline(time.Time{}); err != nil {
		h.reject(w, err)
		return
	}
	file := &engine.Raw{ContentType: "application/gzip",
		Stream: func(ctx context.Context, to io.Writer) error { return h.node.SaveSnapshot(ctx, caller(r), to) }}
	h.sendRaw(w, r, http.StatusOK, file, http.Header{"Content-Disposition": {`attachment; filename="conclave.snap"`}})
}

// restoreSnapshot restores the cluster to the snapshot in the body. The snapshot must be from this cluster, even with force.
func (h *handler) restoreSnapshot(w http.ResponseWriter, r *http.Request) {
	h.restore(w, r, core.RestoreOptions{})
}

// previewRestore is the dry run. It has its own path, because an earlier release would ignore a parameter and restore.
func (h *handler) previewRestore(w http.ResponseWriter, r *http.Request) {
	h.restore(w, r, core.RestoreOptions{DryRun: true})
}

func (h *handler) restore(w http.ResponseWriter, r *http.Request, o core.RestoreOptions) {
	var failure error
	for name, values := range r.URL.Query() { // a mistyped option must not restore more than was meant
		if o.KeepAccess, failure = strconv.ParseBool(values[0]); failure != nil || name != "keep_access" || len(values) > 1 {
			h.reject(w, fault.Refuse(conclavev1.Reason_REASON_INVALID, "the only parameter of a restore is keep_access, which is true or false",
				"for a dry run, use sys/storage/raft/snapshot-dry-run"))
			return
		}
	}
	done, err := transport.Restore(r.Context(), h.node, caller(r), nil, o, r.Body, func() {
		rc := http.NewResponseController(w)
		failure = errors.Join(door.Stream(w, r), rc.SetWriteDeadline(time.Time{}))
	})
	if err = errors.Join(err, failure); err != nil {
		h.reject(w, err)
		return
	}
	changes := append([]*conclavev1.AccessChange{}, done.GetAccessChanges()...)
	if len(changes) == 0 && !o.DryRun {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	write(w, http.StatusOK, envelope{Data: map[string]any{"dry_run": o.DryRun, "access_changes": changes,
		"data_changes": append([]*conclavev1.AccessChange{}, done.GetDataChanges()...), "schedules_kept": done.GetSchedulesKept()}})
}
