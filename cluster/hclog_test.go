package cluster

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// Raft's log lines arrive complete and at their level, and its deferred formats are rendered.
func TestWordsOfTheLibrary(t *testing.T) {
	var out bytes.Buffer
	l := &raftLogger{to: slog.New(slog.NewTextHandler(&out, &slog.HandlerOptions{Level: slog.LevelInfo}))}
	l.Debug("nothing", "a", "b")
	l.Trace("nothing")
	if out.Len() > 0 || l.IsDebug() || l.IsTrace() || !l.IsInfo() || !l.IsWarn() || !l.IsError() {
		t.Errorf("a level that is off logs %s", &out)
	}
	l.Warn("failed", "peer", "n2", "error", errors.New("no route"), "rate", hclog.Fmt("%d of %d", 2, 3), "odd", hclog.Format{7}, "none", hclog.Format{})
	for _, want := range []string{"level=WARN", "msg=failed", "peer=n2", `error="no route"`, `rate="2 of 3"`, "odd=", "conclave operator diagnose"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%s lacks %s", &out, want)
		}
	}
	out.Reset()
	l.StandardLogger(nil).Print("a line of gossip\r\n")
	if !strings.Contains(out.String(), `msg="a line of gossip"`) {
		t.Errorf("of a plain line there is %q", &out)
	}
}

// Raft can query the log level, to skip lines that would be dropped.
func TestLevelsOfTheLibrary(t *testing.T) {
	for at, want := range map[slog.Level]hclog.Level{slog.LevelDebug: hclog.Debug, slog.LevelInfo: hclog.Info,
		slog.LevelWarn: hclog.Warn, slog.LevelError: hclog.Warn} {
		l := &raftLogger{to: slog.New(slog.NewTextHandler(&bytes.Buffer{}, &slog.HandlerOptions{Level: at}))}
		if got := l.GetLevel(); got != want {
			t.Errorf("at %v the library's level is %v, want %v", at, got, want)
		}
	}
}
