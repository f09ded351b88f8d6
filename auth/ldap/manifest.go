package ldap

import (
	"github.com/conclave-secrets/conclave/auth/lockout"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// Manifest implements manifest.Declarer.
func (*Backend) Manifest(options map[string]string) manifest.Manifest {
	return manifest.Manifest{
		Login: manifest.Login{Users: manifest.People, Accounts: "users/", Locked: lockout.Locked(options)},
		Credentials: []manifest.Credential{
			manifest.LoginToken("login"),
			manifest.Configured("bind password or client key", manifest.Reconfigure,
				manifest.Fields(configPath, "config", "bindpass", "client_tls_key")),
		},
		Data: []manifest.Data{
			manifest.In("the configuration", manifest.Access, "config"),
			manifest.In("users", manifest.Access, users.Dir),
			manifest.In("groups", manifest.Access, groups.Dir),
			manifest.In("failed logins", manifest.Access, "failures"),
		},
		Routes: manifest.Routes{
			manifest.Configures:                  {"users", "groups"},
			manifest.Configures | manifest.Calls: {"config"},
			manifest.Issues | manifest.Verifies:  {"login"},
		},
		Shortcuts:  []manifest.Shortcut{manifest.Unlock()},
		Safeguards: safeguards(),
		Jobs:       []manifest.Job{},
		Paths:      []manifest.Path{},
	}
}
