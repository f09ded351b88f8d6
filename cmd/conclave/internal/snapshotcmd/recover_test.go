package snapshotcmd

import (
	"testing"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
)

func TestExitCodesOfRecover(t *testing.T) {
	for _, c := range []struct {
		status    string
		revoke    bool
		unmatched []string
		want      int
	}{
		{"lost", false, nil, exit.OK},
		{"repeated", true, nil, exit.OK},
		{"explicit", true, nil, exit.Waiting},
		{"failed", true, nil, exit.Server},
		{"lost", false, []string{"typo"}, exit.NotFound},
	} {
		lost := client.LostWrites{Writes: []client.LostWrite{{Revocation: true, Status: c.status}, {Status: "manual"}}, Unmatched: c.unmatched}
		if got := exit.Code(recoveryError(lost, client.RecoverOptions{Revoke: c.revoke})); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
