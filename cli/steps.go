package cli

import (
	"context"
	"errors"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/access/steps"
)

// API adapts a client for the code that commands share with the web UI. It prints the warnings of writes.
func API(ctx context.Context, inv *Invocation, c *client.Client) steps.API {
	return Client(ctx, inv, c)
}

// Client is like API, with options for requests.
func Client(ctx context.Context, inv *Invocation, c *client.Client) steps.Client {
	return stepsAPI{ctx: ctx, inv: inv, c: c}
}

type stepsAPI struct {
	ctx     context.Context
	inv     *Invocation
	c       *client.Client
	options steps.Options
}

func (a stepsAPI) Read(path string, out any) error {
	answer, err := a.c.Paths.Read(a.ctx, path, client.PathOptions{Parameters: a.options.Query})
	if err != nil {
		return err
	}
	return answer.Decode(out)
}

func (a stepsAPI) List(path string) ([]string, error) {
	answer, err := a.c.Paths.List(a.ctx, path, client.PathOptions{Parameters: a.options.Query})
	if a.Missing(err) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var list struct{ Keys []string }
	err = answer.Decode(&list)
	return list.Keys, err
}

func (a stepsAPI) Write(path string, body map[string]any, out any) error {
	answer, err := a.c.Paths.Write(a.ctx, path, body, client.PathOptions{Parameters: a.options.Query})
	if err != nil {
		return err
	}
	if !a.options.Quiet {
		a.inv.Warn(answer.Warnings)
	}
	if out == nil {
		return nil
	}
	return answer.Decode(out)
}

func (a stepsAPI) Delete(path string) error {
	answer, err := a.c.Paths.Delete(a.ctx, path, client.PathOptions{Parameters: a.options.Query})
	if err == nil && !a.options.Quiet {
		a.inv.Warn(answer.Warnings)
	}
	return err
}

func (a stepsAPI) Using(o steps.Options) steps.Client { return stepsAPI{a.ctx, a.inv, a.c, o} }

func (stepsAPI) Missing(err error) bool   { return errors.Is(err, client.ErrNotFound) }
func (stepsAPI) Uncertain(err error) bool { return errors.Is(err, client.ErrUnknownOutcome) }

func (stepsAPI) Refusal(err error) steps.Refusal {
	switch e := client.AsError(err); {
	case e != nil && e.Reason == client.ReasonCASMismatch:
		return steps.Overtaken
	case errors.Is(err, client.ErrInvalid):
		return steps.Invalid
	case errors.Is(err, client.ErrDenied):
		return steps.Denied
	}
	return steps.Other
}

// undoTimeout bounds the requests of a detached API, which the user can no longer interrupt.
const undoTimeout = 30 * time.Second

func (a stepsAPI) Detached() steps.API {
	ctx, cancel := context.WithCancel(context.WithoutCancel(a.ctx))
	time.AfterFunc(undoTimeout, cancel)
	return stepsAPI{ctx, a.inv, a.c, a.options}
}
