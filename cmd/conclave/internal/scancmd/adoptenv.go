package scancmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/cmd/conclave/internal/envclient"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/scan/adopt"
)

// An adoptedVariables is the change that --adopt --env makes to an environment. The zero value changes nothing.
type adoptedVariables struct {
	environment environments.Name
	variables   []adopt.EnvironmentVariable
}

// takeVariables takes the variables for --env out of a plan.
func (a *scanAdopt) takeVariables(plan *adopt.Plan) (*adoptedVariables, error) {
	if a.env == "" {
		return &adoptedVariables{}, nil
	}
	name, err := environments.ParseName(a.env)
	if err != nil {
		return nil, err
	}
	variables, err := plan.TakeForEnvironment(name.Environment)
	if err != nil {
		return nil, exit.Fail(exit.Conflict, err, "Choose one of the findings with --id. Nothing was changed.")
	}
	return &adoptedVariables{environment: name, variables: variables}, nil
}

func (v *adoptedVariables) names() (all []string) {
	for _, variable := range v.variables {
		all = append(all, variable.Name)
	}
	return all
}

// store adds the variables. It replaces none, and makes no change request, because the files lose their values next.
func (v *adoptedVariables) store(ctx context.Context, inv *cli.Invocation, c *client.Client) error {
	if len(v.variables) == 0 {
		return nil
	}
	change := environments.Change{DryRun: true, Reason: inv.Why()}
	for _, variable := range v.variables {
		change.Edits = append(change.Edits, environments.Edit{Environment: v.environment.Environment, Name: variable.Name,
			Value: &environments.Value{Text: string(variable.Value.Expose())}, Literal: !variable.Refers})
	}
	tried, err := v.send(ctx, c, change)
	if err != nil {
		return err
	}
	if err := v.check(tried); err != nil {
		return err
	}
	change.DryRun, change.Revisions = false, tried.Revisions
	result, err := v.send(ctx, c, change)
	if err != nil {
		return err
	}
	for _, note := range result.Notes {
		show.Tell(inv.Err, "note", show.Printable(note))
	}
	return v.check(result)
}

func (v *adoptedVariables) send(ctx context.Context, c *client.Client, change environments.Change) (result environments.Result, _ error) {
	answer, err := c.Paths.Write(ctx, environments.Path+v.environment.Project, change, client.PathOptions{})
	if errors.Is(err, client.ErrNotFound) {
		return result, exit.Fail(exit.NotFound, err, envclient.ListHint)
	}
	if err != nil {
		return result, err
	}
	err = answer.Decode(&result)
	return result, err
}

func (v *adoptedVariables) check(result environments.Result) error {
	for _, d := range result.Differences {
		if d.Action != environments.Added {
			return exit.Fail(exit.Conflict, fmt.Errorf("%s already has a variable %s with a different value", v.environment, d.Name),
				"Choose the other findings with --id, or remove that variable first. No file was changed.")
		}
	}
	if result.Needs != "" {
		return exit.Fail(exit.Denied, fmt.Errorf("%s is protected, so its changes need an approval", v.environment),
			"Choose another environment, and request the change with 'conclave env copy'. No file was changed.")
	}
	return nil
}
