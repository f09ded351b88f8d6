package userpasscmd

import (
	"io"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/internal/access/users"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Offboarding scans all tokens, so it has a longer default timeout than other commands. --timeout still applies.
func TestOffboardTimeout(t *testing.T) {
	for flag, want := range map[string]time.Duration{"--yes": offboardTimeout, "--timeout=20s": 20 * time.Second} {
		inv, _, _ := clitest.Reach(t, func(*grpc.Server) {})
		address, ca := clitest.Serve(t, func(*grpc.Server) {}, grpc.UnknownServiceHandler(func(any, grpc.ServerStream) error {
			return clitest.Refuse(codes.PermissionDenied, conclavev1.Reason_REASON_DENIED)
		}))
		inv.Addresses, inv.CaCert = []string{address}, ca
		cmd := teamOffboard(inv)
		cmd.Flags().DurationVar(&inv.Timeout, "timeout", 15*time.Second, "")
		cmd.SetArgs([]string{"ann", flag})
		cmd.SetOut(io.Discard)
		cmd.SetErr(io.Discard)
		if err := cmd.Execute(); err == nil || inv.Timeout != want {
			t.Errorf("with %s the timeout is %v, want %v; the command returns %v", flag, inv.Timeout, want, err)
		}
	}
}

// The users are always listed first. Only a terminal is asked.
func TestConfirmInvitation(t *testing.T) {
	list, err := users.ParseInvitees("Ann Lee,ann@example.com")
	if err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		typed               string
		terminal, yes, want bool
	}{{"", false, false, true}, {"no\n", true, false, false}, {"yes\n", true, false, true}, {"", true, true, true}} {
		inv, _, stderr := clitest.World(t, c.typed, nil)
		inv.InIsTerminal = c.terminal
		if err := confirmInvitation(inv, list, nil, c.yes); (err == nil) != c.want || !strings.Contains(stderr.String(), "ann@example.com  Ann Lee") {
			t.Errorf("%+v: got %v after %q", c, err, stderr)
		}
	}
}
