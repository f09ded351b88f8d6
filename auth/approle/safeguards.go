package approle

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

// safeguards covers the roles. The core examines the secret IDs that they have issued, through EachIssued.
func safeguards() []safeguard.Safeguard {
	s := safeguard.OfRecords(roles, (*role).unlimited, safeguard.SecretIDs())
	s.Examine = omitSecretIDsAtSource
	return []safeguard.Safeguard{s}
}

func (r *role) unlimited() bool {
	return r.BindSecretID && r.SecretUses == 0 && (r.SecretTTL == 0 || r.SecretTTL > engine.Duration(safeguard.MaxSecretIDLifetime))
}

// omitSecretIDsAtSource names the roles that accept secret IDs which only the source of a cut-over has.
func omitSecretIDsAtSource(c *engine.Call, f *safeguard.Findings) error {
	names, err := engine.RecordNames(c, engine.Path{roles.Dir})
	if err != nil {
		return err
	}
	for _, name := range names {
		r, err := roles.Get(c, name)
		if err != nil {
			return err
		}
		if r == nil || !r.BindSecretID {
			continue
		}
		source, err := r.source(c, name)
		if err != nil {
			return err
		}
		if source != nil {
			f.Omit(c.Mount.Path, c.Mount.Path+"role/"+name, "the role also accepts the secret IDs of the cut-over's source: check again after the cut-over")
		}
	}
	return nil
}
