package client

import (
	"context"
	"encoding/base64"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"unicode/utf8"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Environments reads and changes the variables that "conclave run" gives to an application. An environment such as production/api
// selects one of its services.
type Environments struct{ c *Client }

// Get returns all variables of an environment, with inheritance, references and the caller's overrides applied.
func (e Environments) Get(ctx context.Context, project, environment string, want Consistency) (Data, error) {
	got, err := e.get(ctx, project, environment, want)
	if err != nil {
		return nil, err
	}
	return variablesOf(got)
}

// followEnvironment returns the read of a handle. Once that has variables, an environment without any secret counts as deleted, as after a restore.
func followEnvironment(project, environment string) func(context.Context, *Client) (Data, error) {
	hasVariables := false
	return func(ctx context.Context, c *Client) (Data, error) {
		got, err := c.Environments.get(ctx, project, environment, Consistency{})
		if err != nil {
			return nil, err
		}
		if got.NoSecrets && hasVariables {
			return nil, &Error{Activity: activity("reading the environment", project+"/"+environment), Reason: ReasonNotFound,
				Message: "all its secrets are gone", Hint: "Restore them, or set new variables."}
		}
		hasVariables = len(got.Variables) > 0
		return variablesOf(got)
	}
}

func (e Environments) get(ctx context.Context, project, environment string, want Consistency) (*conclavev1.Environment, error) {
	whole, service, _ := strings.Cut(environment, "/")
	return invokeStub(ctx, e.c, activity("reading the environment", project+"/"+environment), WriteOptions{},
		conclavev1.NewEnvironmentsClient, conclavev1.EnvironmentsClient.Get,
		&conclavev1.GetEnvironmentRequest{Project: project, Environment: whole, ServiceName: service, Read: e.c.readOptions(want)})
}

func variablesOf(got *conclavev1.Environment) (Data, error) {
	variables := Data{}
	for name, v := range got.Variables {
		variables[name] = Text(v.Text)
		if v.Base64 {
			raw, err := base64.StdEncoding.DecodeString(v.Text)
			if err != nil {
				return nil, fmt.Errorf("decoding the variable %q: %w", name, err)
			}
			variables[name] = Binary(raw)
		}
	}
	return variables, nil
}

// Watch is like Secrets.Watch, for what Get returns.
func (e Environments) Watch(ctx context.Context, project, environment string, o WatchOptions) iter.Seq2[PathChange, error] {
	return Paths(e).Watch(ctx, environmentPath(project, environment), o)
}

func environmentPath(project, environment string) string {
	return "sys/environments/" + project + "/" + strings.Replace(environment, "/", "/services/", 1)
}

// A VariableChange is an atomic change of an environment.
type VariableChange struct {
	Set    Data
	Unset  []string
	Reason string // for the approvers, if the environment is protected
	WriteOptions
}

// Change applies a change. In a protected environment it changes nothing yet, and returns the id of the change request.
func (e Environments) Change(ctx context.Context, project, environment string, c VariableChange) (request string, _ error) {
	r := &conclavev1.ChangeEnvironmentsRequest{Project: project, Reason: c.Reason}
	for _, name := range slices.Sorted(maps.Keys(c.Set)) {
		value := &conclavev1.VariableValue{Text: string(c.Set[name].bytes)}
		if c.Set[name].kind == KindBinary || !utf8.ValidString(value.Text) {
			value = &conclavev1.VariableValue{Text: base64.StdEncoding.EncodeToString(c.Set[name].bytes), Base64: true}
		}
		r.Edits = append(r.Edits, &conclavev1.VariableEdit{Environment: environment, Name: name, Value: value})
	}
	for _, name := range c.Unset {
		r.Edits = append(r.Edits, &conclavev1.VariableEdit{Environment: environment, Name: name, Unset: true})
	}
	got, err := invokeStub(ctx, e.c, activity("changing the environment", project+"/"+environment), c.WriteOptions,
		conclavev1.NewEnvironmentsClient, conclavev1.EnvironmentsClient.Change, r)
	return got.GetRequest(), err
}
