package staticrole

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file remembers the secrets that a role has revoked, so that a scan can tell that a leaked copy no longer works.

// maxRevoked limits State.RevokedSecrets.
const maxRevoked = 10

// revokedPrefix begins the field name under which scans match a revoked secret.
const revokedPrefix = "revoked."

// validSecrets returns the known secrets of a state that work.
func (all Roles[R, C]) validSecrets(s *State[C]) (valid []engine.Secret) {
	for _, credential := range []*C{s.Previous, s.Current} {
		if credential != nil && all.Secret(*credential) != "" {
			valid = append(valid, all.Secret(*credential))
		}
	}
	return valid
}

// noteRevoked updates State.RevokedSecrets after a step of a rotation. before has the secrets that were valid before that step.
func (all Roles[R, C]) noteRevoked(c *engine.Call, s *State[C], before []engine.Secret) {
	if !services.Reached(c, levels.RevokedSecrets) {
		return
	}
	valid := all.validSecrets(s)
	s.RevokedSecrets = sliceops.RemoveAll(slices.Concat(s.RevokedSecrets, before), valid)
	if excess := len(s.RevokedSecrets) - maxRevoked; excess > 0 {
		s.RevokedSecrets = slices.Delete(s.RevokedSecrets, 1, 1+excess) // the first stays, because people knew it if the role has taken it over
	}
}

// visitRevoked is the part of Held for revoked secrets.
func (all Roles[R, C]) visitRevoked(name string, s *State[C], visit func(engine.Kept, []byte)) {
	for _, secret := range s.RevokedSecrets {
		visit(engine.Kept{Path: engine.Path{all.Creds, name}, Version: s.Number, Field: revokedPrefix + all.Field}, []byte(secret))
	}
}
