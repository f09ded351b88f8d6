package factors

import (
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/internal/profile"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// NewMethod returns a method with the default settings.
func NewMethod() *Method {
	return &Method{Issuer: "Conclave", Period: engine.Duration(30 * time.Second), KeySize: 20, QRSize: 200, Algorithm: "SHA1", Digits: 6, Skew: 1,
		MaxAttempts: 5, Lasts: engine.Duration(5 * time.Minute)}
}

// requireOfAdministrators adds the enforcement of the strict security profile to a person's login that has no other. If there is no
// method, it stages one with self-enrolment, so that the first administrator can log in.
func (t *Tx) requireOfAdministrators(a *attempt) error {
	if len(a.due) > 0 {
		return nil
	}
	tx := t.Engines.Enter(a.Mount)
	users, err := a.mount.Manifest.Login.UsersOf(tx, a.Login.By)
	if err != nil || users != manifest.People {
		return err
	}
	enforced, err := safeguard.Enforced(tx, safeguard.AdminMFA, profile.Login(a.mount.Path, a.Login.Alias))
	if err != nil || !enforced {
		return err
	}
	if a.person, err = t.Tokens.PersonOf(a.mount, a.Login); err != nil {
		return err
	}
	acl, err := t.Tokens.Rights.AccessAs(&storev1.Token{Policies: tokens.PoliciesOf(&a.Login.Token)}, a.person)
	if err != nil || !profile.Administers(acl) {
		return err
	}
	if len(a.rules.Methods) == 0 {
		m := NewMethod()
		m.Name, m.SelfEnrol = "second-factor", true
		if m.ID, err = auth.NewUUID(t.Rand); err != nil {
			return err
		}
		a.rules.Methods = []*Method{m}
		err = t.PutRules(a.rules)
	}
	rule := &Enforcement{Name: safeguard.AdminMFA}
	for _, m := range a.rules.Methods {
		rule.Methods = append(rule.Methods, m.ID)
	}
	a.due = []*Enforcement{rule}
	return err
}
