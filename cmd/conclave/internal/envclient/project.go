package envclient

import (
	"context"
	"errors"
	"io/fs"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/project"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/reference"
)

// AddProjectFlag adds --project.
func AddProjectFlag(cmd *cobra.Command, path *string) {
	cmd.Flags().StringVar(path, "project", "", "the project `FILE` (default: "+project.Name+" in this or a parent folder)")
}

// ReadProject reads the project file at path, or finds it, and applies its login. If there is none and it is optional, the result is an
// empty file.
func ReadProject(inv *cli.Invocation, path string, optional bool) (*project.File, error) {
	if path == "" {
		var err error
		switch path, err = project.Find("."); {
		case errors.Is(err, project.ErrForeign):
			return nil, exit.UsageError("If you trust it, select it with --project "+show.ShellWord(path)+".", "%s is not used: %w", path, err)
		case errors.Is(err, project.ErrNone) && optional:
			return &project.File{}, nil
		case errors.Is(err, project.ErrNone):
			return nil, exit.UsageError("Create one with 'conclave init', or select another file with --project.", "%w", err)
		case err != nil:
			return nil, err
		}
	}
	file, err := project.Read(path)
	if errors.Is(err, fs.ErrNotExist) && (projects.Project{Name: path}).Check() == nil {
		return nil, exit.UsageError("--project takes a file. To select a project, write --env "+path+"/ENVIRONMENT.", "reading the project file: %w", err)
	} else if err != nil {
		return nil, exit.UsageError("", "reading the project file: %w", err)
	}
	inv.OwnLogin.Project = file.Login
	return file, nil
}

// AddServiceFlag adds --service.
func AddServiceFlag(cmd *cobra.Command, service *string) {
	cmd.Flags().StringVar(service, "service", "", "select the service `NAME`: that folder of the environment, and the shared variables")
}

// AddNoOverridesFlag adds --no-overrides.
func AddNoOverridesFlag(cmd *cobra.Command, omit *bool) {
	cmd.Flags().BoolVar(omit, "no-overrides", false, "omit your personal overrides of an environment's variables")
}

// AddAllowFlag adds --allow.
func AddAllowFlag(cmd *cobra.Command, names *[]string) {
	cmd.Flags().StringSliceVar(names, "allow", nil, "let the environment set the variables `NAMES`, although they control which code runs, as NODE_OPTIONS does")
}

// CheckName rejects a variable of an environment that controls which code runs, unless it is allowed by name. Otherwise whoever may
// write to the environment could run code wherever it is used.
func (v Variables) CheckName(name string, allowed []string) error {
	switch {
	case !reference.IsName(name):
		return exit.UsageError("Rename it: use letters, digits and _.", "%s has the variable %q, whose name is not valid", v.Name, name)
	case reference.NeedsAllow(name) && !slices.Contains(allowed, name):
		return exit.UsageError("If you trust everyone who may change it, add --allow "+name+`, or allow = ["`+name+`"] in `+project.Name+".",
			"%s sets %s, which controls what code runs", v.Name, name)
	}
	return nil
}

// Complete completes PROJECT/ENVIRONMENT.
func Complete(inv *cli.Invocation) cobra.CompletionFunc {
	return offer.Flag(inv, func(ctx context.Context, c *client.Client, dir string) (names []string, err error) {
		all, err := projects.List(cli.API(ctx, inv, c))
		for _, p := range all {
			for _, environment := range p.Environments {
				names = append(names, strings.Join([]string{p.Name, environment}, "/"))
			}
		}
		return offer.Below(dir, names), err
	})
}
