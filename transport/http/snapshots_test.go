package http

import (
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/transport/door"
)

// A client can tell a snapshot that was cut off from one that is whole, and one that did not begin from both.
func TestSnapshotsAreWholeOrCut(t *testing.T) {
	for _, c := range []struct {
		name, body string
		failure    error
		code       int
		cut        bool
	}{
		{"whole", "a snapshot", nil, http.StatusOK, false},
		{"refused", "", fault.Denied("no"), http.StatusForbidden, false},
		{"broken", "a snap", errors.New("the disk failed"), http.StatusOK, true},
	} {
		s := httptest.NewServer(Handler(Options{Node: &recorder{snapshot: c.body, saving: c.failure}, Logger: slog.New(slog.DiscardHandler)}))
		defer s.Close()
		r, err := s.Client().Get(s.URL + "/v1/sys/storage/raft/snapshot")
		if err != nil {
			if !c.cut { // so little was sent that nothing had left
				t.Error(err)
			}
			continue
		}
		body, err := io.ReadAll(r.Body)
		if r.StatusCode != c.code || (err != nil) != c.cut || c.code == http.StatusOK && !c.cut && string(body) != c.body {
			t.Errorf("%s: %d, %q, %v", c.name, r.StatusCode, body, err)
		}
		if err := r.Body.Close(); err != nil {
			t.Error(err)
		}
	}
}

// A snapshot may be larger than all bodies together that the node holds.
func TestSnapshotsAreNotHeld(t *testing.T) {
	n := &recorder{}
	s := httptest.NewServer(Handler(Options{Node: n, Logger: slog.New(slog.DiscardHandler), Door: door.New(door.Options{MaxBodies: 1 << 10})}))
	defer s.Close()
	large := strings.Repeat("a snapshot ", 1<<17)
	for _, path := range []string{"snapshot", "snapshot-force"} {
		n.snapshot = ""
		r, err := s.Client().Post(s.URL+"/v1/sys/storage/raft/"+path, "application/gzip", strings.NewReader(large))
		if err != nil {
			t.Fatal(err)
		}
		if r.StatusCode != http.StatusNoContent || n.snapshot != large {
			t.Errorf("%s: %d, and %d of %d bytes", path, r.StatusCode, len(n.snapshot), len(large))
		}
		if err := r.Body.Close(); err != nil {
			t.Error(err)
		}
	}
}
