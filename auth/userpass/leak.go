package userpass

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// This file revokes a password that has leaked.

// canLogIn reports whether the user has a password, or can get one without an administrator.
func (u *user) canLogIn(c *engine.Call) bool {
	return u.Password != "" || u.Cutover || u.Invitation != nil && c.Now().Before(u.Invitation.Until)
}

// removePassword leaves an expired invitation, so that the list of users shows that this one needs another.
func removePassword(c *engine.Call, q *userName) (*struct{}, error) {
	name, u, err := users.Find(c, q.Name)
	if err != nil || u == nil || !u.canLogIn(c) {
		return nil, err
	}
	u.Password = ""
	u.SetBy = nil
	u.Cutover = false
	u.Adopted = false
	u.Strong = false
	u.Invitation = &invitation{Until: c.Now()}
	c.EndTokens(name)
	return nil, users.Put(c, name, u)
}

// revocationsOf is manifest.StoredLogins.Revocations.
func revocationsOf(c *engine.Call, name string) (all []*manifest.Request, manual string, _ error) {
	name, u, err := users.Find(c, name)
	if err != nil || u == nil || !u.canLogIn(c) {
		return nil, "", err
	}
	return []*manifest.Request{manifest.Delete(users.Path + "/" + name + "/password")}, "", nil
}
