package server

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

// What a node tells of itself takes a right, all but its metrics take sudo, and each read is in the audit log.
func TestInspectionsAreGuarded(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, withLogins(Config{Given: Given{"log.level": "info", "unseal.pin": canary}}))
	tokenWith := func(name, capabilities string) *client.Client {
		f.write("sys/policies/acl/"+name, map[string]any{"policy": `path "sys/*" { capabilities = [` + capabilities + `] }`})
		return f.client(f.first, f.write("auth/token/create", map[string]any{"policies": name}).Auth.Token.Reveal())
	}
	lists, reads, sudo := tokenWith("lists", `"list"`), tokenWith("reads", `"read"`), tokenWith("sudo", `"read", "sudo"`)
	read := func(c *client.Client, path, seconds string) (*client.Answer, error) {
		return c.Paths.Read(f.ctx, path, client.PathOptions{Parameters: map[string][]string{"seconds": {seconds}}})
	}
	for path, own := range inspections {
		if _, err := read(lists, path, "1"); !errors.Is(err, client.ErrDenied) {
			t.Errorf("%s without the right: %v", path, err)
		}
		if _, err := read(reads, path, "1"); errors.Is(err, client.ErrDenied) != (path != metricsPath) {
			t.Errorf("%s without sudo: %v", path, err)
		}
		a, err := read(sudo, path, "1")
		if err != nil {
			t.Fatalf("%s: %v", path, err)
		}
		if data := string(a.Data.Reveal()); !strings.HasPrefix(data, `{"`+own.field+`":`) || len(data) < 40 || strings.Contains(data, canary) {
			t.Errorf("%s answers %s", path, data)
		}
		if log, err := os.ReadFile(f.first.cfg.Audit.File); err != nil || a.RequestID == "" || !strings.Contains(string(log), a.RequestID) {
			t.Errorf("%s is not in the audit log: %v", path, err)
		}
	}
	for _, seconds := range []string{"", "0", "-1", "31", "1.5"} {
		if _, err := read(sudo, "sys/node/cpu", seconds); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("a profile of %q seconds: %v", seconds, err)
		}
	}
}

// Of a line that is kept for bug reports, every text is left out unless it is known to have no name. The log itself has all.
func TestRecentLines(t *testing.T) {
	t.Parallel()
	var kept recent
	var log lockedLog
	logger := kept.logger(slog.New(slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelWarn})))
	logger.Debug(canary)
	logger.With("part", "undo", "schedule", canary).Warn("above the seal", "path", canary, "error", errors.New(canary), "failed", 3, "within", time.Second,
		slog.Group("group", "name", canary), "node", "n1")
	logger.With("part", "raft").Info("below the seal", "error", errors.New("disk"))
	logger.Error("panicked", "stack", "core.(*tx).run({0xc0ffee, 0x20})\n\t/core/pipeline.go:12 +0x1d\n")
	for _, line := range kept.all() {
		delete(line, slog.TimeKey)
	}
	if got, want := fmt.Sprint(kept.all()), "[map[error:[left out] failed:3 group:[left out] level:WARN msg:above the seal node:n1 part:undo path:[left out] schedule:[left out] within:1s] "+
		"map[error:disk level:INFO msg:below the seal part:raft] map[level:ERROR msg:panicked stack:core.(*tx).run(...)\n\t/core/pipeline.go:12 +0x1d\n]]"; got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	if text := log.String(); !strings.Contains(text, "path="+canary) || strings.Contains(text, "below the seal") {
		t.Errorf("the log has:\n%s", text)
	}
	for i := range recentLines + 5 {
		logger.Info("line", "i", i)
	}
	if all := kept.all(); len(all) != recentLines || all[0]["i"] != int64(5) || all[recentLines-1]["i"] != int64(recentLines+4) {
		t.Errorf("%d lines, from %v to %v", len(all), all[0], all[len(all)-1])
	}
}
