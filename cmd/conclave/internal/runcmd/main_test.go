package runcmd

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/program"
	"github.com/conclave-secrets/conclave/internal/testkit/testsignal"
)

// TestMain puts a "conclave" with the commands of this package into the PATH, for tests that need a process.
func TestMain(m *testing.M) {
	if filepath.Base(os.Args[0]) != "conclave" {
		testsignal.Reset()
	}
	testscript.Main(m, map[string]func(){"conclave": func() { os.Exit(program.Run(os.Args[1:], cli.ProcessIO(), ownCommands)) }})
}

func ownCommands(inv *cli.Invocation) *cobra.Command {
	return cli.Group("conclave", "", "", Command(inv), cli.Group("env", "", "", CheckCommand(inv)), InjectCommand(inv))
}
