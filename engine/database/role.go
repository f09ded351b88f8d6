package database

import (
	"cmp"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// role is the record of a role, and what a reader sees of it.
type role struct {
	Config     string          `json:"db_name" doc:"config of the database"`
	DefaultTTL engine.Duration `json:"default_ttl" doc:"time to live of users; 0: the mount's default"`
	MaxTTL     engine.Duration `json:"max_ttl" doc:"maximum TTL, including renewals; 0: the mount's maximum"`
	Creation   Statements      `json:"creation_statements" doc:"statements that create a user, with {{name}}, {{password}} and {{expiration}}; for Redis a list of ACL rules, for RabbitMQ a JSON object of permissions"`
	Revocation Statements      `json:"revocation_statements" doc:"statements that drop a user; empty: the default"`
	Rollback   Statements      `json:"rollback_statements" doc:"statements to run if creation_statements fail; the failed ones are rolled back anyway"`
	Renewal    Statements      `json:"renew_statements" doc:"statements that renew a user; empty: the default"`
	Credential string          `json:"credential_type" doc:"only password is supported"`
}

type roleName struct {
	Name string `path:"name" doc:"name of the role"`
}

func (b *Backend) roles() engine.Records[role] {
	return engine.Records[role]{What: "role", Path: "roles", Dir: "role", Check: b.checkRole, AfterDelete: "its users stay valid until their leases expire"}
}

func (b *Backend) checkRole(c *engine.Call, _ string, r *role) error {
	r.Credential = cmp.Or(r.Credential, "password")
	for _, ttl := range []*engine.Duration{&r.DefaultTTL, &r.MaxTTL} {
		*ttl = engine.Duration(time.Duration(*ttl).Truncate(time.Second))
	}
	switch {
	case r.Credential != "password":
		return engine.Invalid("credential_type must be password")
	case r.MaxTTL > 0 && r.DefaultTTL > r.MaxTTL:
		return engine.Invalid("default_ttl is above max_ttl")
	}
	if err := engine.CheckName("config in db_name", r.Config); err != nil {
		return err
	}
	return b.checkStatementsOf(c, r)
}

// checkStatementsOf rejects statements that the plug-in knows to be invalid. If the config does not exist yet, as when Terraform
// writes both at once, it only warns.
func (b *Backend) checkStatementsOf(c *engine.Call, r *role) error {
	p, err := b.pluginOf(c, r.Config)
	if err != nil {
		return err
	}
	if len(r.Creation) == 0 && (p == nil || checkStatements(p, "creation_statements", nil) != nil) { // otherwise the plug-in has defaults
		return engine.Invalid("creation_statements are missing")
	}
	if p == nil {
		c.Warn("db_name names no config. Until config/NAME is written, the role cannot create users, and its statements are not checked.")
		return nil
	}
	for _, f := range []struct {
		name       string
		statements Statements
	}{{"creation_statements", r.Creation}, {"revocation_statements", r.Revocation}, {"rollback_statements", r.Rollback}, {"renew_statements", r.Renewal}} {
		if err := checkStatements(p, f.name, f.statements); err != nil {
			return err
		}
	}
	return nil
}
