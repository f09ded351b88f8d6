package rights

import (
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/policy"
)

// Protection returns the rules of the policy that protects environments. Nobody has that policy. Its control groups apply to every
// token but root's, in addition to the token's own rules.
func (t *Tx) Protection() (*policy.ACL, error) {
	table, err := t.table()
	if err != nil {
		return nil, err
	}
	if known := table.protection.Load(); known != nil {
		return known, nil
	}
	p, err := t.Policy(projects.ProtectionPolicy)
	if err != nil {
		return nil, err
	}
	acl := policy.Compile()
	if p != nil {
		acl = policy.Compile(p)
	}
	table.protection.Store(acl)
	return acl, nil
}
