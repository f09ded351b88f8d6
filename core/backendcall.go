package core

import (
	"cmp"
	"errors"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/leases"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A backendCall is one run of a backend's handler, and the steps that the core takes around it.
type backendCall struct {
	t     *tx
	call  *engine.Call
	mount *mounts.Mount
	match engine.Match
	input any // the decoded request, as the route takes it
	q     *Request

	answer engine.Answer
}

// callBackend runs a backend's handler, and then stages the tokens, leases and warnings that its answer asks for. The hooks in the
// features' manifests run within these steps.
func callBackend(b *backendCall) (reply, error) {
	if err := b.runHandlerUnderRules(); err != nil {
		return reply{}, err
	}
	if err := b.stageCallbacksAndWakeUps(); err != nil {
		return reply{}, err
	}
	if b.answer.Refusal != nil {
		return reply{rejection: b.answer.Refusal}, nil
	}
	if err := b.warnOfDeletedLogins(); err != nil {
		return reply{}, err
	}
	if err := b.t.stageCredentials(b.mount, &b.answer); err != nil {
		return reply{}, err
	}
	if err := b.warnOfDependants(); err != nil {
		return reply{}, err
	}
	if err := b.warnOfChangedSecrets(); err != nil {
		return reply{}, err
	}
	b.addEarlierWarnings()
	if b.answer.Again {
		b.t.running.warnings = b.answer.Warnings
		return reply{again: true}, nil
	}
	b.t.warnOfStoppedJobs(&b.answer)
	if b.q.typed.message != nil {
		return typedReply(b.answer, b.match)
	}
	b.warnOfIgnoredFields()
	if err := b.warnOfRemainingTokens(); err != nil {
		return reply{}, err
	}
	return b.buildReply()
}

// runHandlerUnderRules runs the handler between the checks of compliance rules (rules.go). On a restored copy, the handler may not ask
// for an external call.
func (b *backendCall) runHandlerUnderRules() error {
	failure := b.checkRead()
	if failure == nil {
		b.t.appended = appended{}
		b.t.changed = nil
		b.answer, failure = b.match.Serve(b.call, b.input)
	}
	if failure == nil {
		failure = b.checkStagedVersions()
	}
	if err := b.t.checkNotRestoredCopy(b.mount, b.match.Route, &b.answer, failure); err != nil {
		return err
	}
	return failure
}

// stageCallbacksAndWakeUps registers the functions that the handler wants to run before the commit, and schedules its wake-ups.
func (b *backendCall) stageCallbacksAndWakeUps() error {
	b.t.First = append(b.t.First, b.answer.Before...)
	b.t.Dated = b.t.Dated || b.answer.Timely
	return b.t.wakeLater(b.mount.ID, b.answer.Wakes)
}

// buildReply turns the answer into the reply, and stages the token of a login and the lease of an external effect.
func (b *backendCall) buildReply() (reply, error) {
	t, m, path := b.t, b.mount, b.q.Path
	out := &Reply{Answer: b.answer, MountType: m.Type, response: b.answer.Data}
	if b.answer.Login != nil {
		err := logIn(t, m, path, b.answer.Login, out)
		if errors.As(err, new(factors.Refusal)) {
			return reply{rejection: err}, nil
		}
		if err != nil {
			return reply{}, err
		}
	}
	var intended *leases.Intent
	if b.answer.Intent != nil {
		var err error
		intended, out.LeaseID, err = t.Leases.Intend(m, path, b.answer.Intent)
		if err != nil {
			return reply{}, err
		}
		out.LeaseDuration, out.Renewable = intended.Lasts, intended.Renewable
	}
	switch data := b.answer.Data.(type) {
	case *Auth: // from the token store
		out.Auth, out.Data = data, nil
	case *Reply: // from unwrapping
		data.Warnings = append(data.Warnings, out.Warnings...)
		out = data
	}
	r := reply{value: out, intent: intended, finish: out.committed}
	if b.q.WrapTTL > 0 {
		r.wrap = &wrapping{ttl: b.q.WrapTTL, path: path, reply: out}
	}
	return r, nil
}

// stageCredentials records the credential that a handler has generated. If the handler has deleted users or roles, it also stages the
// revocation of their tokens and certificates.
func (t *tx) stageCredentials(m *mounts.Mount, answer *engine.Answer) (err error) {
	if answer.Gives != nil {
		if t.Credential, err = t.in(m).name(answer.Gives); err != nil {
			return err
		}
	}
	if err := t.Tokens.EndTokens(m.ID, answer.EndTokens); err != nil || len(answer.TellOf) == 0 {
		return err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return err
	}
	deleted := answer.TellOf
	if err := issuer.StageDeleted(&t.Tx, table, m.ID, deleted); err != nil {
		return err
	}
	if enforced, err := safeguard.Enforced(t.in(m), safeguard.RevokeTokens, m.Path); err != nil || !enforced {
		return err
	}
	answer.TellOf = nil
	return t.Tokens.EndTokens(m.ID, deleted)
}

// logIn adds a login's token to the reply, or its MFA requirement.
func logIn(t *tx, m *mounts.Mount, path string, l *engine.Login, out *Reply) error {
	made, demand, err := t.Factors.Admit(m, path, l)
	switch {
	case err != nil:
		return cmp.Or(t.noteEntrant(&tokens.Token{Token: &storev1.Token{Name: l.DisplayName, Alias: tokens.AliasOf(m, l)}}), err)
	case demand != nil:
		out.Demand, out.Warnings = demand, append(out.Warnings, "this login needs a second factor: send it to sys/mfa/validate")
	default:
		out.Auth = AuthOf(made)
	}
	return nil
}

// checkNotRestoredCopy returns an error if the cluster is a restored copy, and a handler's result would reach an external system. failure is the
// handler's error.
func (t *tx) checkNotRestoredCopy(m *mounts.Mount, route *engine.Route, answer *engine.Answer, failure error) error {
	class := m.Manifest.ClassOf(route)
	question, asks := errors.AsType[*engine.Question](failure)
	handlerCalls := asks && question.Outside && class&manifest.CallsMembers == 0
	answerCalls := len(answer.Before) > 0 || answer.Intent != nil && answer.Intent.Wake == ""
	if handlerCalls || failure == nil && answerCalls {
		invariant.Check(class == 0 || class&manifest.Calls != 0,
			"the manifest of %s does not say that %v %s calls an external system", m.Type, route.Verb, route.Path)
		return leases.OwnsOutside(t.View)
	}
	if class&manifest.Attests == 0 {
		return nil
	}
	mark, err := t.View.Record(leases.CopiedKey)
	if err != nil || mark == nil {
		return err
	}
	if mark.Lease != nil { // this is the original cluster, which is being restored
		return nil
	}
	return leases.OwnsOutside(t.View)
}
