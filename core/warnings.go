package core

import (
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file has the warnings that the core adds to a backend's answer.

// warnOfDependants adds a warning that names what will stop working. It applies when a request deletes a configuration, or changes an
// auth method that uses passwords.
func (b *backendCall) warnOfDependants() error {
	configures := b.mount.Manifest.ClassOf(b.match.Route)&manifest.Configures != 0
	if !configures || b.q.Verb != engine.VerbDelete && !b.mount.Manifest.Login.Passwords {
		return nil
	}
	warnings, err := needs.Warnings(&b.t.Tokens, b.mount)
	if err != nil {
		return err
	}
	b.answer.Warnings = append(b.answer.Warnings, warnings...)
	return nil
}

// addEarlierWarnings adds the warnings from earlier runs of the handler, if it has asked to run again (engine.Call.Again).
func (b *backendCall) addEarlierWarnings() {
	if !b.t.continued {
		return
	}
	for _, earlier := range b.t.running.warnings {
		if !slices.Contains(b.answer.Warnings, earlier) {
			b.answer.Warnings = append(b.answer.Warnings, earlier)
		}
	}
}

func (b *backendCall) warnOfIgnoredFields() {
	b.answer.Warnings = append(b.answer.Warnings, b.match.Ignored()...)
}

// warnOfRemainingTokens warns about tokens that stay valid after their user or role was deleted.
func (b *backendCall) warnOfRemainingTokens() error {
	for _, name := range b.answer.TellOf {
		n, err := b.t.Tokens.CountOf(b.mount.ID, name)
		if err != nil {
			return err
		}
		live := fmt.Sprintf("%d tokens that were issued to %s stay valid until they expire", n, name)
		if n == 1 {
			live = "a token that was issued to " + name + " stays valid until it expires"
		}
		if n > 0 {
			b.answer.Warnings = append(b.answer.Warnings, live+": send revoke_tokens=true next time, or suspend the identity now (conclave user suspend)")
		}
	}
	return nil
}

// warnOfStoppedJobs warns if a request leaves work to the leader's jobs, and those do not run.
func (t *tx) warnOfStoppedJobs(answer *engine.Answer) {
	needsJob := func(op fsm.Operation) bool {
		wakeUp := op.Kind == fsm.OpGrantLease && fsm.Space(op.Key[0]) == txn.SpaceWake
		return wakeUp || op.Kind == fsm.OpRevokeLease || op.Kind == fsm.OpRevokeGroup || op.Kind == fsm.OpRevokePrefix
	}
	if t.pipeline == nil || t.pipeline.jobsStopped == nil || !t.continued && !slices.ContainsFunc(t.Batch.Operations, needsJob) {
		return
	}
	if why := t.pipeline.jobsStopped(); why != "" {
		answer.Warnings = append(answer.Warnings, why)
		if put, ok := answer.Data.(*conclavev1.PutSecretResponse); ok { // of a secret that is synced
			put.Warnings = answer.Warnings
		}
	}
}
