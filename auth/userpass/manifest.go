package userpass

import (
	"github.com/conclave-secrets/conclave/auth/lockout"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Manifest implements manifest.Declarer.
func (*Backend) Manifest(options map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Login: manifest.Login{Users: manifest.People, Accounts: "users/", Local: true, Passwords: true, Locked: lockedUsers(options),
			Stored: &manifest.StoredLogins{Revocations: revocationsOf}},
		Credentials: []manifest.Credential{
			manifest.LoginToken("login"),
			{Name: issued.Invitation, Routes: []string{"invite"},
				Cause: manifest.Personal, Expiry: manifest.AfterTTL, Revocation: manifest.ByMount, Storage: manifest.NotStored},
			{Name: issued.Password, Routes: []string{"invitation"},
				Cause: manifest.Service, Expiry: manifest.NoExpiry, Revocation: manifest.ByHand, Storage: manifest.NotStored,
				Advice: "it set this password or invited this user: reset the password if it may know it"},
		},
		Data: append(cutover.Data(),
			manifest.In("users", manifest.Access, users.Dir),
			manifest.In("failed logins", manifest.Access, "failures"),
		),
		Routes: manifest.Routes{
			manifest.Configures:                  {"users", "password"},
			manifest.Configures | manifest.Calls: {"cutover"},
			manifest.Issues:                      {"invite", "invitation"},
			manifest.Issues | manifest.Calls:     {"login"},
		},
		Shortcuts:  []manifest.Shortcut{cutoverMethod.Shortcut(), manifest.Unlock(), {Routes: []string{"invite"}, Of: inviteOperations}},
		Safeguards: safeguards(),
		Jobs:       []manifest.Job{},
		Paths:      []manifest.Path{},
	}
}

// Outward implements engine.Outward.
func (b *Backend) Outward() []engine.Staying { return manifest.Outward(b) }

// lockedUsers leaves out locked names that have no user, as Vault does.
func lockedUsers(options map[string]string) func(*engine.Call) ([]string, error) {
	return func(c *engine.Call) (locked []string, _ error) {
		names, err := lockout.Locked(options)(c)
		for _, name := range names {
			if _, u, err := users.Find(c, name); err != nil {
				return nil, err
			} else if u != nil {
				locked = append(locked, name)
			}
		}
		return locked, err
	}
}
