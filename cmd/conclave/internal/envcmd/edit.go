package envcmd

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

const editHelp = `Edit an environment's own variables as a .env file, in $VISUAL or $EDITOR. References are shown as
they are stored. You then see the differences, and confirm them. Only the variables that you have
changed are written, so the changes that others have made to other variables are kept.

The file is in a private folder in memory, which is removed afterwards. macOS and Windows have no such
folder: name one with --dir. After a syntax error, a conflict or any other failure, the folder stays,
and --resume continues with your edits.

` + protectedHelp

// An editRequest holds the flags of "conclave env edit".
type editRequest struct {
	dir, resume string
	yes, values bool
}

func edit(inv *cli.Invocation) *cobra.Command {
	var r editRequest
	cmd := &cobra.Command{
		Use:     "edit",
		Short:   "Edit the variables in your editor",
		Long:    editHelp,
		Example: "  conclave env edit\n  EDITOR='code --wait' conclave env edit --env staging --values",
		Args:    cli.ExactArgs(),
	}
	s := addSelector(cmd, inv)
	cmd.Flags().StringVar(&r.dir, "dir", "", "keep the file below `FOLDER` while you edit it (default: a folder in memory)")
	cmd.Flags().StringVar(&r.resume, "resume", "", "continue the unfinished edit in `FOLDER`")
	cmd.Flags().BoolVar(&r.yes, "yes", false, "do not ask for confirmation")
	addValuesFlag(cmd, &r.values)
	cmd.RunE = func(*cobra.Command, []string) error {
		d, err := r.open(inv, s)
		if err != nil {
			return err
		}
		result, err := r.submit(inv, d)
		if err != nil {
			if edits, unread := d.edits(); unread == nil && len(edits) == 0 {
				return errors.Join(err, d.remove())
			}
			show.Tell(inv.Err, "", "Your edits are kept. Continue with 'conclave env edit --resume "+show.ShellWord(d.dir)+"', or delete that folder.")
			return err
		}
		if err := d.remove(); err != nil {
			inv.Warn([]string{"the edited file has values, and could not be removed: " + err.Error()})
		}
		return report(inv, result, result, false, len(result.Differences) == 0)
	}
	return cmd
}

func (r editRequest) open(inv *cli.Invocation, s *selector) (*draft, error) {
	switch {
	case !r.yes && !inv.InIsTerminal:
		return nil, exit.UsageError("Add --yes, or use 'conclave env set'.", "there is no terminal to confirm the changes on")
	case r.resume != "" && len(s.envs) > 0:
		return nil, exit.UsageError("Omit --env.", "--resume continues in the environment of the unfinished edit")
	case r.resume != "":
		d, err := openDraft(r.resume)
		if err == nil {
			_, err = s.named(d.Environment.String()) // it applies the project file's login
		}
		return d, err
	}
	name, err := s.one()
	if err != nil {
		return nil, err
	}
	parent, err := draftParent(inv, r.dir)
	if err != nil {
		return nil, err
	}
	e, err := column(inv, name, envclient.Query{Values: true})
	if err != nil {
		return nil, err
	}
	if !e.Writable {
		return nil, exit.Fail(exit.Denied, fmt.Errorf("you may not change %s", name), "Ask a maintainer for the role "+name.For("").String()+"/developer.")
	}
	warnOfProblems(inv, e)
	return newDraft(parent, name, e)
}

// submit lets the user edit the draft, and sends what has changed.
func (r editRequest) submit(inv *cli.Invocation, d *draft) (result environments.Result, _ error) {
	result.Differences = []environments.Difference{}
	if err := runEditor(inv, d.file()); err != nil {
		return result, err
	}
	edits, err := d.edits()
	if err != nil || len(edits) == 0 {
		return result, err
	}
	inv.Warn(d.notes)
	name := d.Environment
	current, err := column(inv, name, envclient.Query{Values: true})
	if err == nil {
		err = d.checkConflicts(edits, current)
	}
	if err != nil {
		return result, err
	}
	c := environments.Change{Edits: edits, Revisions: map[string]string{name.Environment: current.Revision},
		DryRun: true, Values: r.values, Reason: inv.Why()}
	var plan environments.Result
	if err := write(inv, environments.Path+name.Project, c, &plan); err != nil || len(plan.Differences) == 0 {
		return plan, err
	}
	for _, e := range edits {
		if e.Literal {
			plan.Notes = append(plan.Notes, e.Name+" stays plain text; 'conclave env set' can make it a reference")
		}
	}
	if !r.yes { // Ctrl-C at the prompt ends the process without a message
		show.Tell(inv.Err, "", "Until they are saved, your edits are in "+d.dir+".")
	}
	if err := confirm(inv, name, plan, r.yes); err != nil {
		return result, err
	}
	c.DryRun = false
	err = write(inv, environments.Path+name.Project, c, &result)
	return result, err
}

// runEditor starts the editor as git does: its setting is a shell command.
func runEditor(inv *cli.Invocation, file string) error {
	visual, _ := inv.Env("VISUAL")
	editor, _ := inv.Env("EDITOR")
	editor = cmp.Or(strings.TrimSpace(visual), strings.TrimSpace(editor))
	cmd := exec.Command("sh", "-c", cmp.Or(editor, "vi")+` "$1"`, "sh", file)
	if runtime.GOOS == "windows" {
		words := append(strings.Fields(cmp.Or(editor, "notepad")), file)
		cmd = exec.Command(words[0], words[1:]...)
	}
	token, err := inv.Token()
	if err != nil {
		return err
	}
	cmd.Env, cmd.Stdin, cmd.Stdout, cmd.Stderr = cli.WithoutToken(os.Environ(), token), inv.In, inv.Err, inv.Err
	interrupts := make(chan os.Signal, 1) // Ctrl-C is meant for the editor
	signal.Notify(interrupts, os.Interrupt)
	defer signal.Stop(interrupts)
	if err := cmd.Run(); err != nil {
		return exit.UsageError("Set EDITOR to an editor that waits until you close the file, such as 'code --wait'.",
			"the editor has failed, so nothing was saved: %w", err)
	}
	return nil
}
