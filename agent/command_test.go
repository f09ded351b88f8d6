package agent

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// A command that fails runs again after its backoff, once for all templates that have it, until it has succeeded.
func TestFailedCommandIsRetried(t *testing.T) {
	dir := t.TempDir()
	runs, repaired := filepath.Join(dir, "runs"), filepath.Join(dir, "repaired")
	command := []string{"sh", "-c", `echo run >>"$1"; test -e "$2"`, "reload", runs, repaired}
	r := rendererOf(t, Template{Path: filepath.Join(dir, "a"), Contents: "a", Command: command},
		Template{Path: filepath.Join(dir, "b"), Contents: "b", Command: command})
	round := func(backoff time.Duration, wantRuns int, wantFailure bool) {
		t.Helper()
		for _, template := range r.templates {
			template.command.retryAt = time.Now().Add(backoff)
		}
		err := r.round(t.Context())
		if got := strings.Count(contentsOf(runs), "run"); got != wantRuns || (err != nil) != wantFailure {
			t.Fatalf("got %d runs and %v, want %d", got, err, wantRuns)
		}
	}
	round(0, 1, true)
	round(time.Hour, 1, false)
	round(0, 2, true)
	if err := os.WriteFile(repaired, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	round(0, 3, false)
	round(0, 3, false)
}

func TestCommandBackoffGrowsToAMinute(t *testing.T) {
	var s commandState
	for _, seconds := range []time.Duration{5, 10, 20, 40, 60, 60} {
		s.finish(errors.New("exit status 1"))
		if want := seconds * time.Second; s.backoff != want {
			t.Errorf("got %v, want %v", s.backoff, want)
		}
	}
}
