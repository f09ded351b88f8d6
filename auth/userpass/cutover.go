package userpass

import (
	"errors"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/auth/lockout"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

var cutoverMethod = cutover.Method{Dir: users.Dir, Setters: []string{"", "/password"}}

// waiting reports whether the user's password may still come from the source. The flag is not enough, because a restore can bring
// it back. u may be nil.
func (u *user) waiting(tx engine.Tx, name string) (bool, error) {
	if u == nil || !u.Cutover {
		return false, nil
	}
	retired, err := cutover.Name(name).Exists(tx)
	return !retired, err
}

// retire bars the name from all cut-overs, if it has taken part in one. The caller stages or deletes u.
func (u *user) retire(tx engine.Tx, name string) error {
	if !u.Cutover && !u.Adopted {
		return nil
	}
	u.Cutover, u.Adopted = false, false
	return cutover.Name(name).Put(tx)
}

// sourceOf returns where to verify a password that is unknown here; nil: nowhere.
func sourceOf(c *engine.Call, name string, u *user) (*cutover.Source, error) {
	if waiting, err := u.waiting(c, name); err != nil || !waiting || !auth.Admits(u.BoundCIDRs, c.Caller.Address) {
		return nil, err
	}
	return cutover.Active(c)
}

// adopt verifies a password at the source. If it is correct, adopt stores it, and the request runs again as an ordinary one. So
// MFA and suspensions apply as to any login.
func (m *method) adopt(c *engine.Call, source *cutover.Source, a lockout.Attempt, name string, u *user, password string) error {
	verdict, err := source.CheckPassword(c, name, password)
	switch {
	case errors.As(err, new(*auth.UnavailableError)) && u.Password != "":
		return a.Fail(c, err) // it was also a guess at the stored password
	case err != nil:
		return err
	case verdict == cutover.NeedsMFA:
		return a.Fail(c, &auth.CredentialError{Kind: auth.Denied, Known: true, Why: "the source of the cut-over requires MFA",
			Text: "permission denied: the previous server requires MFA, so your password cannot be taken over: ask an administrator for an invitation"})
	case verdict == cutover.Denied:
		return a.Fail(c, refused("the source of the cut-over denies the login: the user is locked, disabled or bound to CIDRs there", u))
	case verdict != cutover.Correct:
		return a.Fail(c, refused("wrong password at the source of the cut-over", u))
	}
	// No tombstone yet: after a restore of an older snapshot, the password may be verified again.
	invitation := u.Invitation
	u.Cutover = false
	if err := m.setPassword(c, name, u, password); err != nil {
		return err
	}
	u.Adopted, u.SetBy, u.Invitation = true, source.Issuers, invitation
	c.Again()
	return users.Put(c, name, u)
}
