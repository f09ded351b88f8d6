package userpasscmd

import (
	"io"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli/clitest"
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
