// Package factors implements MFA: TOTP (RFC 6238) and passkeys (WebAuthn). Start at Tx.Admit.
//
// Invariant: a login that an enforcement covers gets no token until its entity has verified one of the enforcement's factors.
// Each code or assertion is accepted once and each failure is counted, cluster-wide: both are written in the batch, guarded on
// the record that was read.
//
//	login with a password     the auth method accepts it; MFA is enforced, so the login is stored for five minutes, and its id returned
//	sys/mfa/validate          takes the id and a code; the auth method checks again, the pending login is deleted, and a token issued
//
// A method is a named TOTP configuration. Each entity enrols its own secret in it, and passkeys too if the method lists the web
// UI's origins. Either satisfies the method, so policies and Vault's clients need only one method.
package factors

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// Tx is the MFA part of a transaction.
type Tx struct {
	*txn.Tx
	Tokens *tokens.Tx
	// Entrant identifies the user of a login that needs MFA, for the audit log, because the path that completes such a login has no
	// user name. It may be nil.
	Entrant *tokens.Token
}

func (t *Tx) proofs() tokens.Proofs { return tokens.Proofs{Tx: t.Tx} }

// Rules are all MFA methods and enforcements. They share one record, so that a login reads only one.
type Rules struct {
	Methods      []*Method      `json:"methods"`
	Enforcements []*Enforcement `json:"enforcements"`
}

// A Method is a TOTP configuration. Its fields have Vault's names.
type Method struct {
	ID          string          `json:"id"`
	Name        string          `json:"name"`
	Issuer      string          `json:"issuer"`
	Period      engine.Duration `json:"period"`
	KeySize     engine.Int      `json:"key_size"`
	QRSize      engine.Int      `json:"qr_size"`
	Algorithm   string          `json:"algorithm"`
	Digits      engine.Int      `json:"digits"`
	Skew        engine.Int      `json:"skew"`
	MaxAttempts engine.Int      `json:"max_validation_attempts"`
	SelfEnrol   engine.Bool     `json:"enable_self_enrollment"`
	Origins     engine.Strings  `json:"passkey_origins"`
	Lasts       engine.Duration `json:"proof_ttl"`
}

// PolicyName returns the method's name in a policy's mfa_methods.
func (m *Method) PolicyName() string { return cmp.Or(m.Name, m.ID) }

// An Enforcement requires any one of its methods for each login that matches any of its lists.
type Enforcement struct {
	ID        string         `json:"id"`
	Name      string         `json:"name"`
	Methods   engine.Strings `json:"mfa_method_ids"`
	Accessors engine.Strings `json:"auth_method_accessors"`
	Types     engine.Strings `json:"auth_method_types"`
	Groups    engine.Strings `json:"identity_group_ids"`
	Entities  engine.Strings `json:"identity_entity_ids"`
	// Deleted has the ids in the lists whose auth method or group was deleted, keyed by "auth/PATH/" or "group NAME". A new one with
	// that path or name takes the id's place.
	Deleted map[string]string `json:"deleted_targets,omitempty" doc:"ids in the lists whose auth method or group was deleted; a new one of that path or name replaces the id"`
}

// Covers reports whether a login at a mount needs one of the methods. p may be nil.
func (e *Enforcement) Covers(m *mounts.Mount, p *people.Person) bool {
	switch {
	case slices.Contains(e.Accessors, m.Accessor), slices.Contains(e.Types, m.Type):
		return true
	case p == nil:
		return false
	}
	return slices.Contains(e.Entities, p.ID) || sliceops.Overlap(p.Merged, e.Entities) ||
		slices.ContainsFunc(p.Groups, func(g *people.Group) bool { return slices.Contains(e.Groups, g.ID) })
}

// Method returns the method with an id or name, or nil.
func (r *Rules) Method(text string) *Method {
	if i := slices.IndexFunc(r.Methods, func(m *Method) bool { return m.ID == text || m.Name != "" && m.Name == strings.ToLower(text) }); i >= 0 {
		return r.Methods[i]
	}
	return nil
}

// rulesKey is shorter than the hashed keys of this space, so it cannot collide with them.
var rulesKey = fsm.Key{byte(txn.SpaceFactor), 1}

// Rules reads and guards the MFA methods and enforcements.
func (t *Tx) Rules() (*Rules, error) {
	r := &Rules{}
	_, err := t.get(rulesKey, r)
	return r, err
}

// PutRules stages the MFA methods and enforcements.
func (t *Tx) PutRules(r *Rules) error {
	switch {
	case t.View.FeatureLevel() < levels.People:
		return engine.Invalid("a node of an earlier release would not enforce MFA: upgrade all nodes first")
	case len(r.Methods) > 16 || len(r.Enforcements) > 64:
		return engine.Invalid("there can be 16 methods and 64 enforcements at most")
	}
	return t.put(rulesKey, r, 0)
}

func (t *Tx) get(key fsm.Key, v any) (bool, error) {
	r, value, err := t.Read(key)
	if err != nil || r == nil {
		return false, err
	}
	return true, engine.DecodeJSON(value, v)
}

// put stages a record, which expires if ttl is above zero.
func (t *Tx) put(key fsm.Key, v any, ttl time.Duration) error {
	value, err := t.Encode(v)
	switch {
	case err != nil:
		return err
	case ttl > 0:
		return t.PutExpiring(key, value, ttl)
	}
	return t.Put(key, value, nil)
}

func (t *Tx) remove(key fsm.Key) { t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: key}) }
