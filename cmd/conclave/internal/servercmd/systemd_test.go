//go:build unix

package servercmd

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/runtime/transient"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/server"
)

// listenAsSystemd sets NOTIFY_SOCKET, and returns a function that receives the next message.
func listenAsSystemd(t *testing.T) (receive func() string) {
	t.Chdir(t.TempDir()) // the path of a socket must be short
	socket, err := net.ListenPacket("unixgram", "notify")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = socket.Close() })
	t.Setenv("NOTIFY_SOCKET", "notify")
	return func() string {
		t.Helper()
		if err := socket.SetReadDeadline(time.Now().Add(testwait.Timeout)); err != nil {
			t.Fatal(err)
		}
		message := make([]byte, 4096)
		n, _, err := socket.ReadFrom(message)
		if err != nil {
			t.Fatal(err)
		}
		return string(message[:n])
	}
}

func TestSystemdLearnsOfTheStartAndOfEachChange(t *testing.T) {
	receive := listenAsSystemd(t)
	states := []*conclavev1.GetStatusResponse{
		{Initialized: true, Sealed: true, Threshold: 3, ShareIndexes: []uint32{2}},
		{Initialized: true, Role: "follower"},
	}
	status := func(context.Context) (*conclavev1.GetStatusResponse, error) {
		if len(states) == 0 {
			return nil, errors.New("the disk\nis gone")
		}
		next := states[0]
		states = states[1:]
		return next, nil
	}
	go reportToSystemd(t.Context(), status, slog.New(slog.DiscardHandler))
	for _, want := range []string{
		"READY=1",
		"STATUS=sealed: 1 of 3 key shares entered",
		"STATUS=unsealed and ready, follower",
		"STATUS=the node cannot read its own state: the disk is gone",
	} {
		if got := receive(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestNodeWithAHindranceIsNeverCalledReady(t *testing.T) {
	for number, name := range conclavev1.Hindrance_name {
		text := describeState(&conclavev1.GetStatusResponse{Initialized: true, Hindrance: conclavev1.Hindrance(number)})
		if ready := strings.HasPrefix(text, "unsealed and ready"); ready != (number == 0) {
			t.Errorf("%s: %q", name, text)
		}
	}
}

func TestOnlyLastingFaultsEndTheRestarts(t *testing.T) {
	removed := &server.DataDirError{Dir: "data", Problem: "belongs to a node that was removed"}
	for name, c := range map[string]struct {
		err  error
		want bool
	}{
		"an invalid setting":          {&server.SettingError{Key: "api.address"}, true},
		"a removed node":              {removed, true},
		"a removed node that rejoins": {transient.Mark(removed), false},
		"an address that is missing":  {&server.PortError{Cause: syscall.EADDRNOTAVAIL}, false},
		"an unreachable cluster":      {&server.JoinError{}, false},
		"an unknown fault":            {io.ErrUnexpectedEOF, false},
	} {
		if got := needsOperator(ServerFailure("starting the node", c.err)); got != c.want {
			t.Errorf("%s: got %t, want %t", name, got, c.want)
		}
	}
}

// The exit code of an invalid configuration changes only under systemd. A missing address is not an invalid configuration there.
func TestExitCodesOfAFailedStart(t *testing.T) {
	start := func(config string) int {
		file := filepath.Join(t.TempDir(), "node.hcl")
		if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
			t.Fatal(err)
		}
		cmd := Command(&cli.Invocation{Err: io.Discard, Env: func(string) (string, bool) { return "", false }})
		cmd.SetArgs([]string{"--config", file, "--data-dir", t.TempDir()})
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		return exit.Code(cmd.Execute())
	}
	const invalid, addressMissing = "no_such_setting = 1\n", "network = \"203.0.113.0/30\"\n"
	t.Setenv("NOTIFY_SOCKET", "")
	if got := start(invalid); got != exit.Usage {
		t.Errorf("without systemd: got exit code %d, want %d", got, exit.Usage)
	}
	receive := listenAsSystemd(t)
	if got, said := start(invalid), receive(); got != exitNeedsOperator || !strings.Contains(said, "needs an operator") {
		t.Errorf("an invalid setting: got exit code %d and %q", got, said)
	}
	if got, said := start(addressMissing), receive(); got != exit.Usage || !strings.Contains(said, "will try again") {
		t.Errorf("a missing address: got exit code %d and %q", got, said)
	}
}
