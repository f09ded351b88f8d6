package factors

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// This file lets callers manage their own MFA factors.

// Own returns the caller's enrolment in each method.
func (t *Tx) Own() (rules *Rules, all []*Enrolment, err error) {
	who := t.Tokens.Who.Token
	if who.Person == nil {
		return nil, nil, engine.Invalid("this token does not come from a login, so it has no MFA factor: log in as a user")
	}
	if rules, err = t.Rules(); err != nil {
		return nil, nil, err
	}
	all, err = t.enrolmentsOf(rules, who.EntityID)
	return rules, all, err
}

// enrolmentsOf returns an entity's enrolment in each method.
func (t *Tx) enrolmentsOf(rules *Rules, entity string) (all []*Enrolment, _ error) {
	for _, m := range rules.Methods {
		e, err := t.Enrolment(m, entity)
		if err != nil {
			return nil, err
		}
		all = append(all, e)
	}
	return all, nil
}

// Proved reports whether the caller's token has recently verified a method.
func (t *Tx) Proved(m *Method) (bool, error) {
	shown, err := t.proofs().Of(t.Tokens.Who.Key, []string{m.PolicyName()})
	return len(shown) > 0, err
}

// Prove verifies the caller's factor, and records that for their token. After a Refusal, the staged changes must still be
// committed.
func (t *Tx) Prove(shown Shown) error {
	rules, all, err := t.Own()
	if err != nil {
		return err
	}
	var nothing error = &engine.InvalidError{Why: "mfa_payload has no code for any method"}
	for _, e := range all {
		if code := shown.Of(rules, e.Method); code != "" {
			token := t.Tokens.Who.Key
			if err := t.Check(e, code, token); err != nil {
				return err
			}
			if err := t.proofs().Note(token, e.Method.PolicyName(), time.Duration(e.Method.Lasts)); err != nil {
				return err
			}
			nothing = nil
		}
	}
	return nothing
}

// MayChange allows callers to change their factors only if their token has just verified one, or they have none. Otherwise a
// thief with a token could add their own factor.
func (t *Tx) MayChange() error {
	_, all, err := t.Own()
	if err != nil {
		return err
	}
	return t.anyVerified(all, t.Tokens.Who.Key)
}

// anyVerified returns Lacking unless the token has recently verified one of the enrolled factors, or none is enrolled.
func (t *Tx) anyVerified(all []*Enrolment, token fsm.Key) error {
	var lacking error
	for _, e := range all {
		if !e.Enrolled() {
			continue
		}
		if token != nil {
			if shown, err := t.proofs().Of(token, []string{e.Method.PolicyName()}); err != nil || len(shown) > 0 {
				return err
			}
		}
		lacking = Lacking()
	}
	return lacking
}

// DemandOf is MayChange for an unauthenticated request that identifies its user by password. Without it, whoever learns a
// password could change it and lock its owner out.
func (t *Tx) DemandOf(mount string, l *engine.Login) error {
	rules, err := t.Rules()
	if err != nil || len(rules.Methods) == 0 {
		return err
	}
	table, err := t.Tokens.Mounts.Table()
	if err != nil {
		return err
	}
	person, err := t.Tokens.PersonOf(table.ByID[mount], l)
	if err != nil || person == nil {
		return err
	}
	all, err := t.enrolmentsOf(rules, person.ID)
	if err != nil || !slices.ContainsFunc(all, (*Enrolment).Enrolled) {
		return err
	}
	token, err := t.Tokens.TokenByText(t.Caller.Token)
	if err != nil {
		return err
	}
	if token == nil || token.EntityID != person.ID {
		e := Lacking()
		e.Hint, e.NeedsFactor = "log in as this user, which prompts for MFA, and try again", false
		return e
	}
	return t.anyVerified(all, token.Key)
}

// Lacking returns the error for a request that requires MFA.
func Lacking() *fault.Error {
	e := fault.Denied("permission denied: this requires MFA")
	e.Hint, e.NeedsFactor = "verify your second factor with 'conclave user mfa verify', and try again", true
	return e
}
