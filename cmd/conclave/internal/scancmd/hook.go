package scancmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/scan/git"
)

func installHookCommand(inv *cli.Invocation) *cobra.Command {
	var receive bool
	cmd := &cobra.Command{
		Use:   "install-hook",
		Short: "Install a git hook that rejects commits with secrets",
		Long: `Install a pre-commit hook in the current repository. It scans the changes of each commit, and
rejects the commit if they contain a secret.

With --pre-receive, install it in a repository on a server, where it rejects pushes.`,
		Example: `  conclave scan install-hook
  cd /srv/git/shop.git && conclave scan install-hook --pre-receive`,
		Args: cli.ExactArgs(),
		RunE: func(*cobra.Command, []string) error { return installHook(inv, receive) },
	}
	cmd.Flags().BoolVar(&receive, "pre-receive", false, "install a pre-receive hook, which rejects pushes to a repository on a server")
	return cmd
}

func installHook(inv *cli.Invocation, receive bool) error {
	name, line := "pre-commit", "scan --staged"
	if receive {
		name, line = "pre-receive", "scan --received"
	}
	repository, err := git.Find(context.Background(), ".")
	if err != nil {
		return err
	}
	if repository == nil {
		return exit.UsageError("Change to a repository first.", "this folder is not in a git repository")
	}
	hooks, err := repository.Hooks(context.Background())
	if err != nil {
		return err
	}
	line = show.ShellWord(ownPath()) + " " + line
	// husky points git at a folder that it regenerates, and from there runs the hooks in the parent folder.
	if filepath.Base(hooks) == "_" {
		hooks = filepath.Dir(hooks)
	}
	path := filepath.Join(hooks, name)
	text, err := bounded.Config.ReadFile(path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
	case err != nil:
		return err
	case scansAlready(string(text), line[strings.LastIndex(line, " scan "):]):
		return fixHook(inv, path)
	default:
		return exit.Fail(exit.Conflict, fmt.Errorf("%s already exists", path), "Add this line to it: "+line+" || exit 1")
	}
	if err := os.MkdirAll(hooks, 0o755); err != nil {
		return err
	}
	if err := outfile.Rewrite(path, []byte("#!/bin/sh\nexec "+line+"\n"), 0o755); err != nil {
		return err
	}
	show.Tell(inv.Err, "", "Installed "+path+".")
	return nil
}

// scansAlready reports whether a hook contains a command outside of comments.
func scansAlready(hook, command string) bool {
	for line := range strings.Lines(hook) {
		if line, _, _ = strings.Cut(line, "#"); strings.Contains(line, command) {
			return true
		}
	}
	return false
}

// fixHook makes an existing scan hook executable, because git skips it otherwise.
func fixHook(inv *cli.Invocation, path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if info.Mode()&0o111 != 0 || runtime.GOOS == "windows" {
		show.Tell(inv.Err, "", path+" already runs the scan.")
		return nil
	}
	show.Tell(inv.Err, "", path+" already runs the scan. It was not executable, so git skipped it; it is executable now.")
	return os.Chmod(path, info.Mode().Perm()|0o111)
}

// ownPath returns the command that starts this program from a shell: its name, if PATH resolves to it.
func ownPath() string {
	own, err := os.Executable()
	if err != nil {
		return "conclave"
	}
	if found, err := exec.LookPath("conclave"); err == nil {
		if a, err := filepath.EvalSymlinks(found); err == nil && a == own {
			return "conclave"
		}
	}
	return own
}
