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
func (v *Visit) API() steps.API { return stepsAPI{v} }

// APIWith is like API with another token, for checking a credential that the user has just issued.
func (v *Visit) APIWith(token string) steps.API {
	other, session := *v, *v.session
	session.Token = token
	other.session = &session
	return stepsAPI{&other}
}

// stepsAPI sends no idempotency keys, because a resubmitted form must repeat the steps that were undone.
type stepsAPI struct{ *Visit }

func (a stepsAPI) Write(path string, body map[string]any, out any) error {
	q := Request{Verb: engine.VerbWrite, Path: path}
	if body != nil {
		q.Body = body
	}
	_, err := a.Do(q, out)
	return err
}

func (a stepsAPI) Delete(path string) error {
	_, err := a.Do(Request{Verb: engine.VerbDelete, Path: path}, nil)
	return err
}

func (stepsAPI) Missing(err error) bool { return NotFound(err) }

func (stepsAPI) Uncertain(err error) bool {
	var e *core.Error
	return errors.As(err, &e) && e.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN
}

func (a stepsAPI) Detached() steps.API {
	detached := *a.Visit
	detached.r = a.r.WithContext(context.WithoutCancel(a.Context()))
	return stepsAPI{&detached}
}
