package http

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/door"
)

// A client can distinguish a truncated snapshot, a complete one, and one that never started.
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
			if !c.cut { // so little was written that nothing had been sent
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

// A snapshot may be larger than the node's budget for buffered bodies.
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

// optionRecorder reports the options of a restore as its change.
type optionRecorder struct{ *recorder }

func (optionRecorder) RestoreSnapshotWith(_ context.Context, _ core.Caller, _ []string, o core.RestoreOptions, _ io.Reader,
	_ func()) (*conclavev1.RestoreSnapshotResponse, error) {
	return &conclavev1.RestoreSnapshotResponse{AccessChanges: []*conclavev1.AccessChange{{Detail: fmt.Sprintf("%+v", o)}}}, nil
}

// No option, even a mistyped one, leads to a full restore.
func TestRestoreOptions(t *testing.T) {
	n := optionRecorder{&recorder{}}
	s := httptest.NewServer(Handler(Options{Node: n, Logger: slog.New(slog.DiscardHandler), Door: door.New(door.Options{})}))
	defer s.Close()
	for path, want := range map[string]string{
		"snapshot-dry-run":          `"access_changes":[{"detail":"{DryRun:true KeepAccess:false WaitForShares:false}"}]`,
		"snapshot?keep_access=true": "{DryRun:false KeepAccess:true WaitForShares:false}",
		"snapshot?keep_access":      "true or false",
		"snapshot?dry_run=true":     "the only parameter",
	} {
		r, err := s.Client().Post(s.URL+"/v1/sys/storage/raft/"+path, "application/gzip", strings.NewReader("a snapshot"))
		if err != nil {
			t.Fatal(err)
		}
		body, err := io.ReadAll(r.Body)
		if err = errors.Join(err, r.Body.Close()); err != nil || !strings.Contains(string(body), want) || n.snapshot != "" {
			t.Errorf("%s: got %s and %v, want %s; restored: %q", path, body, err, want, n.snapshot)
		}
	}
}
