// Package envclient is what the commands that use environments share: the project file, the reads of sys/environments with hints for
// their errors, and the display of differences. docs/guides/environments.md describes the behaviour.
//
// Start reading at Resolve.
package envclient

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/answers"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/offer"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// Variables are all resolved variables of an environment.
type Variables struct {
	Name       environments.Name
	Data       client.Data
	Overridden []string
	Public     []string       // not secret
	Referenced []client.Value // each is a part of some variable
	Parts      []environments.Part
	Warnings   []string
	Index      uint64 // of the state that they reflect
}

// Resolve reads all variables of an environment, or none. Explain adds the next step to its error.
func Resolve(ctx context.Context, c *client.Client, name environments.Name, overrides bool) (Variables, error) {
	v, o := Variables{Name: name, Data: client.Data{}}, client.PathOptions{}
	if !overrides {
		o.Parameters = url.Values{"overrides": {"false"}}
	}
	var resolved environments.Resolved
	answer, err := c.Paths.Read(ctx, name.Path(), o)
	if err == nil {
		err = answer.Decode(&resolved)
	}
	if err != nil {
		return v, err
	}
	v.Public = resolved.Public
	v.Overridden, v.Parts, v.Warnings, v.Index = resolved.Overridden, resolved.Parts, answer.Warnings, answer.Index
	for _, value := range resolved.Referenced {
		part, err := ValueOf(value)
		if err != nil {
			return v, fmt.Errorf("decoding a referenced value: %w", err)
		}
		v.Referenced = append(v.Referenced, part)
	}
	for variable, value := range resolved.Variables {
		if v.Data[variable], err = ValueOf(value); err != nil {
			return v, fmt.Errorf("decoding %s: %w", variable, err)
		}
	}
	return v, nil
}

// ValueOf converts a variable's value to one that prints as redacted.
func ValueOf(v environments.Value) (client.Value, error) {
	if !v.Base64 {
		return client.Text(v.Text), nil
	}
	raw, err := v.Bytes()
	return client.Binary(raw), err
}

// Tell prints the cluster's warnings, and which personal overrides apply.
func (v Variables) Tell(inv *cli.Invocation) {
	inv.Warn(v.Warnings)
	if len(v.Overridden) > 0 {
		show.Tell(inv.Err, "", fmt.Sprintf("conclave: using your personal overrides in %s: %s (--no-overrides omits them)",
			v.Name, strings.Join(v.Overridden, ", ")))
	}
}

// A Query selects a part of a project's table. Empty lists select everything.
type Query struct {
	Environments, Variables []string
	Values                  bool // this counts as reading them
}

// Table reads a project's variables.
func Table(ctx context.Context, c *client.Client, project string, q Query) (t environments.Table, err error) {
	parameters := url.Values{}
	if len(q.Environments) > 0 {
		parameters.Set("environments", strings.Join(q.Environments, ","))
	}
	if len(q.Variables) > 0 {
		parameters.Set("variables", strings.Join(q.Variables, ","))
	}
	if q.Values {
		parameters.Set("values", "true")
	}
	err = answers.Read(ctx, c, environments.Path+project, parameters, &t)
	return t, err
}

// ListHint is the next step after an unknown project or environment.
const ListHint = "List your projects and their environments with 'conclave project list'."

// Columns reads environments of one project, in the order of q.Environments. It fails unless the caller may read each of them.
func Columns(ctx context.Context, c *client.Client, project string, q Query) (all []environments.Environment, err error) {
	t, err := Table(ctx, c, project, q)
	if err != nil {
		first := environments.Name{Project: project, Environment: q.Environments[0]}
		return nil, offer.RequestAccess(ctx, c, mainSecret(projects.DefaultMount, first), orUnknown(err))
	}
	for _, wanted := range q.Environments {
		name := environments.Name{Project: project, Environment: wanted}
		i := slices.IndexFunc(t.Environments, func(e environments.Environment) bool { return e.Name == wanted })
		switch {
		case i < 0:
			return nil, exit.Fail(exit.NotFound, fmt.Errorf("there is no environment %s", name), ListHint)
		case t.Environments[i].Closed:
			return nil, exit.Fail(exit.Denied, fmt.Errorf("you may not read the environment %s", name), accessHint(ctx, c, t, t.Environments[i]))
		}
		all = append(all, t.Environments[i])
	}
	return all, nil
}

// Column is Columns for one environment.
func Column(ctx context.Context, c *client.Client, name environments.Name, q Query) (environments.Environment, error) {
	q.Environments = []string{name.Environment}
	all, err := Columns(ctx, c, name.Project, q)
	if err != nil {
		return environments.Environment{}, err
	}
	return all[0], nil
}

func orUnknown(err error) error {
	if errors.Is(err, client.ErrNotFound) {
		return exit.Fail(exit.NotFound, err, ListHint)
	}
	return err
}

func mainSecret(mount string, name environments.Name) string {
	return kvapi.DataPath(mount, name.String()+"/"+environments.MainSecret)
}

// Problems returns everything that keeps an environment from being resolved.
func Problems(e environments.Environment) []environments.Problem {
	all := slices.Clone(e.Problems)
	for _, v := range e.Variables {
		if v.Problem != nil {
			all = append(all, *v.Problem)
		}
	}
	return all
}

// accessHint says how to get access to the first denied part of an environment.
func accessHint(ctx context.Context, c *client.Client, t environments.Table, e environments.Environment) string {
	path := mainSecret(t.Mount, environments.Name{Project: t.Project, Environment: e.Name})
	for _, p := range Problems(e) {
		if p.Path != "" {
			path = p.Path
			break
		}
	}
	if hint := offer.AccessHint(ctx, c, path); hint != "" {
		return hint
	}
	return "Ask for a role that may read " + path + ". 'conclave project read " + t.Project + "' lists the project's maintainers."
}

// Explain adds the next step to an error of Resolve, and reports whether the environment is known to exist.
func Explain(ctx context.Context, c *client.Client, name environments.Name, failure error) (exists bool, _ error) {
	e := client.AsError(failure)
	if e == nil || !slices.Contains([]client.Reason{client.ReasonDenied, client.ReasonNotFound, client.ReasonInvalid}, e.Reason) {
		return false, failure
	}
	t, err := Table(ctx, c, name.Project, Query{Environments: []string{name.Environment}})
	switch {
	case err != nil || len(t.Environments) != 1:
		return false, offer.RequestAccess(ctx, c, mainSecret(projects.DefaultMount, name), orUnknown(failure))
	case e.Hint != "": // such as a missing reason or MFA
		return true, failure
	case e.Reason == client.ReasonDenied:
		return true, exit.Fail(exit.Denied, failure, accessHint(ctx, c, t, t.Environments[0]))
	}
	return true, exit.Fail(exit.Code(failure), failure, "'conclave env list --env "+name.String()+"' shows each problem.")
}
