package approle

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

var _ issued.Lister = Backend{}

// EachIssued visits all secret ids.
func (Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	for name, err := range engine.RecordsIn(c, engine.Path{roles.Dir}) {
		if err != nil {
			return err
		}
		r, err := roles.Get(c, name)
		if err == nil && r != nil {
			err = eachSecret(c, name, r.UID, visit)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func eachSecret(c *engine.Call, role, uid string, visit func(issued.Credential) error) error {
	for hash, err := range engine.RecordsIn(c, secretsOf(uid)) {
		if err != nil {
			return err
		}
		s, err := secretAt(c, uid, hash)
		if err == nil && s != nil {
			err = visit(issued.Credential{Kind: issued.SecretID, Path: "role/" + role, ID: s.Accessor, Until: s.Expires, Uses: s.Uses, Issuers: s.Issuers,
				Records: []engine.Path{under(secretsOf(uid), hash), under(accessorsOf(uid), s.Accessor)}})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
