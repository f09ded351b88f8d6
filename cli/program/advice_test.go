package program

import (
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/client"
)

func TestOnlyOperatorInitAdvisesMovingTheDataDirectory(t *testing.T) {
	root := &cobra.Command{Use: "conclave"}
	for name, want := range map[string]bool{"operator": true, "pki": false, "ssh": false, "env": false} {
		group, command := &cobra.Command{Use: name}, &cobra.Command{Use: "init"}
		root.AddCommand(group)
		group.AddCommand(command)
		advice := adviceFor(command, &client.Error{Outcome: client.OutcomeUnknown})
		if strings.Contains(advice, "data directory") != want {
			t.Errorf("%s init: got the advice %q", name, advice)
		}
	}
}
