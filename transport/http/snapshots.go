package http

import (
	"errors"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/transport/door"
)

// saveSnapshot streams the file of a snapshot. Once something of it is out, an error can only be told by
// cutting the answer off.
func (h *handler) saveSnapshot(w http.ResponseWriter, r *http.Request) {
	// It takes as long as the client needs to take it.
	if err := http.NewResponseController(w).SetWriteDeadline(time.Time{}); err != nil {
		h.refuse(w, err)
		return
	}
	out := &download{to: w}
	err := h.node.SaveSnapshot(r.Context(), caller(r), out)
	switch {
	case err == nil:
	case out.begun:
		panic(http.ErrAbortHandler)
	default:
		h.refuse(w, err)
	}
}

// download is an answer whose headers go out with its first bytes.
type download struct {
	to    http.ResponseWriter
	begun bool
}

// Write implements io.Writer.
func (d *download) Write(p []byte) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	if !d.begun {
		d.begun = true
		d.to.Header().Set("Content-Type", "application/gzip")
		d.to.Header().Set("Content-Disposition", `attachment; filename="conclave.snap"`)
	}
	return d.to.Write(p)
}

// restoreSnapshot has the cluster go back to the snapshot in the body. With force or without, it must be one of this cluster.
func (h *handler) restoreSnapshot(w http.ResponseWriter, r *http.Request) {
	var failure error
	_, err := h.node.RestoreSnapshot(r.Context(), caller(r), nil, r.Body, func() {
		rc := http.NewResponseController(w)
		failure = errors.Join(door.Stream(w, r), rc.SetWriteDeadline(time.Time{}))
	})
	if err = errors.Join(err, failure); err != nil {
		h.refuse(w, err)
		return
	}
	w.WriteHeader(http.StatusNoContent)
}
