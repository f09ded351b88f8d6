package approle

import (
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

func safeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		safeguard.OfRecords(roles, (*role).unlimited, safeguard.Safeguard{
			Name:   "secret-id-lifetime",
			Risk:   "The role's secret IDs can be used for more than a year.",
			Fix:    "Set a shorter secret_id_ttl, or secret_id_num_uses, and replace its existing secret IDs.",
			Strict: safeguard.Rejected,
		}),
	}
}

func (r *role) unlimited() bool {
	const year = engine.Duration(366 * 24 * time.Hour)
	return r.BindSecretID && r.SecretUses == 0 && (r.SecretTTL == 0 || r.SecretTTL > year)
}
