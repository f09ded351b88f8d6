package operatorcmd

import (
	"errors"
	"strings"
	"syscall"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
)

// full is standard output on a full disk.
type full struct{}

func (full) Write([]byte) (int, error) { return 0, syscall.ENOSPC }

// If init cannot print the key shares, it says that the cluster can never be unsealed.
func TestLostSharesAreTold(t *testing.T) {
	inv, _, _ := clitest.World(t, "", nil)
	inv.Out = full{}
	cmd := operatorInit(inv)
	cmd.PreRun(cmd, nil)
	err := renderInit(inv, client.InitRequest{}, client.InitResult{Shares: []client.Share{client.NewShare("swordfish")}}, nil, "")
	if !errors.Is(err, syscall.ENOSPC) || exit.Code(err) != exit.Server || strings.Contains(err.Error(), "swordfish") {
		t.Errorf("got %v, exit code %d", err, exit.Code(err))
	}
	if got := exit.Hint(err); !strings.Contains(got, "its key shares and root token were lost") || !strings.Contains(got, "start over") {
		t.Errorf("the hint is %q", got)
	}
}
