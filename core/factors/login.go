package factors

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Demand is the MFA requirement that a login returns instead of a token, in Vault's format.
type Demand struct {
	ID    string            `json:"mfa_request_id"`
	Rules map[string]Choice `json:"mfa_constraints"` // by the name of the enforcement
}

// A Choice lists methods, any one of which is sufficient.
type Choice struct {
	Any []Offer `json:"any"`
}

// Shown holds the submitted codes or assertions, by method id or name.
type Shown map[string][]string

// Header is the header in which Vault's clients send MFA codes, each as METHOD:CODE.
const Header = "X-Vault-MFA"

// Sent returns the MFA codes in a request's header.
func Sent(c txn.Caller) Shown {
	if c.Header == nil {
		return nil
	}
	var shown Shown
	for _, value := range c.Header(Header) {
		if method, code, ok := strings.Cut(value, ":"); ok {
			if shown == nil {
				shown = Shown{}
			}
			shown[method] = []string{code}
		}
	}
	return shown
}

// Of returns what was submitted for a method, or "".
func (s Shown) Of(rules *Rules, m *Method) string {
	for _, name := range slices.Sorted(maps.Keys(s)) {
		if rules.Method(name) == m && len(s[name]) == 1 {
			return s[name][0]
		}
	}
	return ""
}

// pendingLogin is the record of a login that is waiting for MFA.
type pendingLogin struct {
	Mount   string            `json:"mount"` // the mount's id
	Path    string            `json:"path"`
	Login   *engine.Login     `json:"login"`
	Since   time.Time         `json:"since"`
	Stamp   string            `json:"stamp,omitempty"`   // see auth.Stamper
	Offered map[string][]byte `json:"offered,omitempty"` // by method id: a TOTP secret that is enrolled with its first valid code
}

const pendingLoginTTL = 5 * time.Minute

// An attempt is a login with the enforcements that cover it.
type attempt struct {
	pendingLogin
	key    fsm.Key // key of the pending login; nil: there is none
	mount  *mounts.Mount
	person *people.Person
	rules  *Rules
	due    []*Enforcement
}

func (t *Tx) attempt(m *mounts.Mount, w pendingLogin) (a *attempt, err error) {
	a = &attempt{pendingLogin: w, mount: m}
	if a.rules, err = t.Rules(); err == nil && len(a.rules.Enforcements) > 0 {
		a.person, err = t.Tokens.PersonOf(m, w.Login)
	}
	if err != nil {
		return nil, err
	}
	a.due = slices.DeleteFunc(slices.Clone(a.rules.Enforcements), func(e *Enforcement) bool { return !e.Covers(m, a.person) })
	if err := t.requireOfAdministrators(a); err != nil {
		return nil, err
	}
	if len(a.due) > 0 && a.person == nil {
		return nil, denied("this login has no identity, so it cannot satisfy the MFA enforcement that covers it",
			"a second factor is demanded of a login without a name")
	}
	if len(a.due) > 0 {
		t.Entrant = &tokens.Token{Token: &storev1.Token{Name: w.Login.DisplayName, Alias: tokens.AliasOf(m, w.Login)}, EntityID: a.person.ID}
	}
	return a, nil
}

// Admit creates the token of a login, or returns its MFA requirement. After a Refusal, the staged changes must still be
// committed.
func (t *Tx) Admit(m *mounts.Mount, path string, l *engine.Login) (*tokens.NewToken, *Demand, error) {
	a, err := t.attempt(m, pendingLogin{Mount: m.ID, Path: path, Login: l})
	if err != nil {
		return nil, nil, err
	}
	if shown := Sent(t.Caller); len(a.due) == 0 || len(shown) > 0 {
		made, err := t.finish(a, shown)
		return made, nil, err
	}
	d, err := t.demand(a)
	return nil, d, err
}

func (t *Tx) pendingLoginKey(id string) (fsm.Key, error) {
	return txn.HashedKey(t.Barrier, txn.SpaceFactor, "waiting login", []byte(id))
}

func (t *Tx) demand(a *attempt) (d *Demand, err error) {
	d = &Demand{Rules: map[string]Choice{}}
	if d.ID, err = auth.NewUUID(t.Rand); err != nil {
		return nil, err
	}
	if a.key, err = t.pendingLoginKey(d.ID); err != nil {
		return nil, err
	}
	for _, rule := range a.due {
		var choice Choice
		for _, id := range rule.Methods {
			e, err := t.Enrolment(a.rules.Method(id), a.person.ID)
			if err != nil {
				return nil, err
			}
			offer, err := t.OfferOf(e, a.key)
			if err != nil {
				return nil, err
			}
			choice.Any = append(choice.Any, offer)
		}
		d.Rules[rule.Name] = choice
	}
	a.Since = t.Now()
	if a.Stamp, err = t.stamp(a.mount, a.Login); err != nil {
		return nil, err
	}
	return d, t.put(a.key, a.pendingLogin, pendingLoginTTL)
}

// stamp returns a value that identifies the user's current password, or "" if the cluster stores none.
func (t *Tx) stamp(m *mounts.Mount, l *engine.Login) (string, error) {
	if method := m.Manifest.Stamper; method != nil {
		return method.Stamp(t.Engines.Enter(m.ID), l.Alias)
	}
	return "", nil
}

func errChanged() error {
	return denied("the user or role has changed since the password was given: log in again", "the user or role has changed before the second factor came")
}

// resume finds a pending login. The current enforcements apply to it.
func (t *Tx) resume(id string) (*attempt, error) {
	key, err := t.pendingLoginKey(id)
	if err != nil {
		return nil, err
	}
	var w pendingLogin
	if _, err := t.get(key, &w); err != nil {
		return nil, err
	}
	table, err := t.Tokens.Mounts.Table()
	if err != nil {
		return nil, err
	}
	if !table.Vouches(w.Mount, w.Since) {
		return nil, &auth.CredentialError{Kind: auth.Denied,
			Text: "permission denied: no login is pending under this id, or five minutes have passed: log in again", Why: "no login waits under this id"}
	}
	a, err := t.attempt(table.ByID[w.Mount], w)
	if err != nil {
		return nil, err
	}
	a.key = key
	stamp, err := t.stamp(a.mount, a.Login)
	if err == nil && stamp != a.Stamp {
		err = errChanged()
	}
	return a, err
}

// Validate completes a pending login and creates its token. After a Refusal, the staged changes must still be committed.
func (t *Tx) Validate(ctx context.Context, id string, shown Shown) (*tokens.NewToken, error) {
	a, err := t.resume(id)
	if err != nil {
		return nil, err
	}
	// The user may have been deleted while the login was pending.
	asked := &storev1.Token{Alias: tokens.AliasOf(a.mount, a.Login), Metadata: a.Login.Metadata, CreatedAt: txn.TimestampOf(a.Since),
		Policies: tokens.PoliciesOf(&a.Login.Token)}
	now, err := t.Tokens.AskLogin(ctx, a.mount, asked)
	var gone *engine.InvalidError
	if errors.As(err, &gone) || err == nil && now != nil && slices.ContainsFunc(asked.Policies,
		func(p string) bool { return !slices.Contains(tokens.PoliciesOf(&now.Token), p) }) {
		return nil, errChanged()
	} else if err != nil {
		return nil, err
	}
	made, err := t.finish(a, shown)
	if err == nil {
		t.remove(a.key)
	}
	return made, err
}

// finish verifies a factor for each enforcement that applies, and creates the token. For policies with mfa_methods, the token
// counts as having verified them.
func (t *Tx) finish(a *attempt, shown Shown) (*tokens.NewToken, error) {
	var passed []*Method
	for _, rule := range a.due {
		i := slices.IndexFunc(rule.Methods, func(id string) bool { return shown.Of(a.rules, a.rules.Method(id)) != "" })
		if i < 0 {
			return nil, denied("the MFA enforcement "+rule.Name+" requires a second factor that was not sent", "a second factor is missing")
		}
		if m := a.rules.Method(rule.Methods[i]); !slices.Contains(passed, m) {
			passed = append(passed, m)
		}
	}
	for _, m := range passed {
		e, err := t.Enrolment(m, a.person.ID)
		if err != nil {
			return nil, err
		}
		if secret := a.Offered[m.ID]; secret != nil && !e.Enrolled() {
			e.Offered = secret
		}
		if err := t.Check(e, shown.Of(a.rules, m), a.key); err != nil {
			return nil, err
		}
	}
	made, err := t.Tokens.Login(a.mount, a.Path, a.Login)
	for i := 0; err == nil && i < len(passed) && made.Key != nil; i++ {
		err = t.proofs().Note(made.Key, passed[i].PolicyName(), time.Duration(passed[i].Lasts))
	}
	return made, err
}

// SelfEnrol generates a TOTP secret for the entity of a pending login; its first valid code enrols it. It returns the method, the
// account name and the secret.
func (t *Tx) SelfEnrol(id, method string) (m *Method, account string, secret []byte, err error) {
	a, err := t.resume(id)
	if err != nil {
		return nil, "", nil, err
	}
	m = a.rules.Method(method)
	refused := denied("you cannot enrol yourself: ask an administrator", "the method has no self-enrolment, or the entity has enrolled")
	if m == nil || !bool(m.SelfEnrol) || !slices.ContainsFunc(a.due, func(e *Enforcement) bool { return slices.Contains(e.Methods, m.ID) }) {
		return nil, "", nil, refused
	}
	// A password alone must not add a factor if the entity already has one, in any method.
	for _, other := range a.rules.Methods {
		if e, err := t.Enrolment(other, a.person.ID); err != nil {
			return nil, "", nil, err
		} else if e.Enrolled() {
			return nil, "", nil, refused
		}
	}
	if secret = a.Offered[m.ID]; secret != nil {
		return m, a.Login.Alias, secret, nil
	}
	if secret, err = t.DrawSecret(m); err != nil {
		return nil, "", nil, err
	}
	a.Offered = map[string][]byte{m.ID: secret}
	return m, a.Login.Alias, secret, t.put(a.key, a.pendingLogin, pendingLoginTTL)
}
