package approle

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

var _ issued.Lister = Backend{}

// EachIssued visits all secret ids.
func (Backend) EachIssued(c *engine.Call, visit func(issued.Credential) error) error {
	return eachRole(c, func(name string, r *role) error { return eachSecret(c, name, r.UID, visit) })
}

func eachRole(c *engine.Call, visit func(name string, r *role) error) error {
	for name, err := range engine.RecordsIn(c, engine.Path{roles.Dir}) {
		if err != nil {
			return err
		}
		r, err := roles.Get(c, name)
		if err == nil && r != nil {
			err = visit(name, r)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func eachSecret(c *engine.Call, role, uid string, visit func(issued.Credential) error) error {
	return eachStoredSecret(c, uid, func(s *secret) error {
		return visit(issued.Credential{Kind: issued.SecretID, Path: "role/" + role, ID: s.Accessor, Until: s.Expires, Uses: s.Uses, Issuers: s.Issuers,
			Records: []engine.Path{under(secretsOf(uid), s.hash), under(accessorsOf(uid), s.Accessor)}})
	})
}

// eachStoredSecret visits the secret IDs of a role that have not expired.
func eachStoredSecret(c *engine.Call, uid string, visit func(*secret) error) error {
	for hash, err := range engine.RecordsIn(c, secretsOf(uid)) {
		if err != nil {
			return err
		}
		s, err := secretAt(c, uid, hash)
		if err == nil && s != nil {
			err = visit(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// revocationsOf is manifest.StoredLogins.Revocations.
func revocationsOf(c *engine.Call, name string) (all []*manifest.Request, manual string, _ error) {
	name, r, err := roles.Find(c, name)
	if err != nil || r == nil {
		return nil, "", err
	}
	err = eachSecret(c, name, r.UID, func(id issued.Credential) error {
		all = append(all, manifest.Write(id.Path+"/secret-id-accessor/destroy", manifest.Body{"secret_id_accessor": id.ID}))
		return nil
	})
	if err != nil {
		return nil, "", err
	}
	if !r.BindSecretID {
		return all, "its role ID is enough to log in, so give the role another role_id", nil
	}
	source, err := cutover.Active(c)
	if source != nil {
		manual = "the source of the cut-over may have further secret IDs of this role, so destroy them there"
	}
	return all, manual, err
}

// generatedLength is that of a secret ID that the cluster has generated.
const generatedLength = 36

// ownerOf is manifest.StoredLogins.Owner. It does not recognize custom secret IDs of another length.
func ownerOf(c *engine.Call, text string) (string, error) {
	if len(text) != generatedLength {
		return "", nil
	}
	for name, err := range engine.RecordsIn(c, engine.Path{roles.Dir}) {
		if err != nil {
			return "", err
		}
		r, err := roles.Get(c, name)
		if err != nil {
			return "", err
		}
		if r == nil {
			continue
		}
		if found, err := findSecret(c, r.UID, text); err != nil || found != nil {
			return name, err
		}
	}
	return "", nil
}
