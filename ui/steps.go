package ui

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// API adapts the visit for the code that views share with the CLI.
func (v *Visit) API() steps.API { return stepsAPI{v: v} }

// Client is like API, with options for requests.
func (v *Visit) Client() steps.Client { return stepsAPI{v: v} }

// APIWith is like API with another token, for checking a credential that the user has just issued.
func (v *Visit) APIWith(token string) steps.API {
	other, session := *v, *v.session
	session.Token = token
	other.session = &session
	return stepsAPI{v: &other}
}

// stepsAPI sends no idempotency keys by default, because a resubmitted form must repeat the steps that were undone.
type stepsAPI struct {
	v       *Visit
	options steps.Options
}

func (a stepsAPI) send(verb engine.Verb, path string, body map[string]any, out any) error {
	q := Request{Verb: verb, Path: path, Query: a.options.Query, Quiet: a.options.Quiet, Once: a.options.Once}
	if body != nil {
		q.Body = body
	}
	_, err := a.v.Do(q, out)
	return err
}

func (a stepsAPI) Read(path string, out any) error    { return a.send(engine.VerbRead, path, nil, out) }
func (a stepsAPI) Delete(path string) error           { return a.send(engine.VerbDelete, path, nil, nil) }
func (a stepsAPI) Using(o steps.Options) steps.Client { return stepsAPI{a.v, o} }

func (a stepsAPI) Write(path string, body map[string]any, out any) error {
	return a.send(engine.VerbWrite, path, body, out)
}

func (a stepsAPI) List(path string) ([]string, error) {
	var list engine.ListAnswer
	if err := a.send(engine.VerbList, path, nil, &list); err != nil && !NotFound(err) {
		return nil, err
	}
	return list.Keys, nil
}

func (stepsAPI) Missing(err error) bool { return NotFound(err) }

func (stepsAPI) Uncertain(err error) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN
}

func (stepsAPI) Refusal(err error) steps.Refusal {
	switch {
	case Is(err, conclavev1.Reason_REASON_CAS_MISMATCH):
		return steps.Overtaken
	case Is(err, conclavev1.Reason_REASON_INVALID):
		return steps.Invalid
	case Denied(err):
		return steps.Denied
	}
	return steps.Other
}

func (a stepsAPI) Detached() steps.API {
	detached := *a.v
	detached.r = a.v.r.WithContext(context.WithoutCancel(a.v.Context()))
	return stepsAPI{&detached, a.options}
}
