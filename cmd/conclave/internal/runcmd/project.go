package runcmd

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/project"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// projectFlags select the project file and its environment.
type projectFlags struct {
	env, file, service string
	mountGiven         bool
	allow              []string
}

func (p *projectFlags) add(cmd *cobra.Command, inv *cli.Invocation) {
	cmd.Flags().StringVar(&p.env, "env", "", "the environment `NAME`: one of the project file or its project, such as staging, or PROJECT/ENVIRONMENT")
	cli.CompleteWith(cmd, "env", func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
		file, err := p.read(inv)
		if err != nil || file.Environment.Project != "" {
			return envclient.Complete(inv)(cmd, args, typed)
		}
		return file.Environments(), cobra.ShellCompDirectiveNoFileComp
	})
	envclient.AddProjectFlag(cmd, &p.file)
	envclient.AddServiceFlag(cmd, &p.service)
	envclient.AddAllowFlag(cmd, &p.allow)
	inv.OwnLogin.Add(cmd)
	cmd.Flags().StringVar(&inv.Mount, "mount", "secret", "`PATH` of the kv version 2 mount")
}

// front returns the mount with which a path may begin, as in the kv commands, or "" for none.
func (p *projectFlags) front(inv *cli.Invocation) string {
	if p.mountGiven {
		return ""
	}
	return inv.Mount
}

func (p *projectFlags) given() bool { return p.env != "" || p.file != "" || p.service != "" }

// read finds and parses the file. Without --mount, the file's mount applies.
func (p *projectFlags) read(inv *cli.Invocation) (*project.File, error) {
	file, err := envclient.ReadProject(inv, p.file, strings.Contains(p.env, "/"))
	if err != nil {
		return nil, err
	}
	file.Service = p.service
	if file.Mount != "" && !p.mountGiven {
		inv.Mount = file.Mount
	}
	return file, nil
}

// needsOf returns what --env selects: the variables of the cluster's environment with a prefix, and the file's own on top.
func (p *projectFlags) needsOf(file *project.File, env, prefix string) (needs []need, _ error) {
	name, vars, err := file.Select(env)
	switch {
	case err != nil:
		return nil, exit.UsageError("", "--env: %w", err)
	case name.Project == "" && p.service != "":
		return nil, exit.UsageError("Select one with 'conclave init'.", "--service needs an environment of the cluster")
	case name.Project == "" && prefix != "":
		return nil, exit.UsageError("Omit it, or name a secret.", "--prefix does not apply to a project file, which names each variable")
	}
	whole := need{name: prefix, all: reference.OfAPI(name.Path()), required: true, allowed: slices.Concat(file.Allow, p.allow)}
	for _, v := range vars {
		needs = append(needs, need{name: v.Name, text: v.From, fallback: v.Default, required: v.Required, where: fmt.Sprintf("%s:%d", file.Path, v.Line)})
		whole.replaced = append(whole.replaced, v.Name)
	}
	if name.Project != "" {
		needs = slices.Insert(needs, 0, whole)
	}
	return needs, nil
}

// forgottenBraces returns a warning for a variable whose text looks like a reference without braces, or "".
func (n need) forgottenBraces() string {
	if !n.text.Unbraced() {
		return ""
	}
	return "the value is plain text; to reference a secret, write {{conclave:PATH#FIELD}}"
}
