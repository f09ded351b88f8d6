package userpass

import (
	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

var _ issued.Lister = &Backend{}

// EachIssued visits pending invitations, and passwords that someone other than the user set or issued an invitation for.
func (*Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	for name, err := range engine.RecordsIn(c, engine.Path{users.Dir}) {
		if err != nil {
			return err
		}
		u, err := users.Get(c, name)
		if err == nil && u != nil && u.Invitation != nil && c.Now().Before(u.Invitation.Until) {
			err = visit(issued.Credential{Kind: issued.Invitation, Path: "users/" + name, Issuers: u.Invitation.Issuers})
		}
		if err == nil && u != nil && len(u.SetBy) > 0 {
			err = visit(issued.Credential{Kind: issued.Password, Path: "users/" + name, Issuers: u.SetBy})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// resetFields are part of each request that sets a password without the current one.
type resetFields struct {
	KeepTokens engine.Bool `json:"keep_tokens" doc:"leave the user's tokens and sessions valid although the password changes"`
}

// reset sets a password and revokes the user's tokens. They stay if users set their own, and if the password is the same,
// as when a configuration tool writes it again.
func (m *method) reset(c *engine.Call, f resetFields, name string, u *user, password string) (err error) {
	old := u.Password
	if err := m.choosePassword(c, name, u, password); err != nil {
		return err
	}
	if t, ok := services.Of[issued.Tracker](c); ok && t.CallerIs(name) {
		return nil
	}
	if u.SetBy, err = issued.By(c, issued.Service); err != nil || old == "" || f.KeepTokens {
		return err
	}
	same, err := engine.Work(c, attempt{auth.Host(c.Caller.Address), old, textfile.Line(password)}, m.hasher.Verify)
	if err == nil && !same {
		c.EndTokens(name)
	}
	return err
}
