package approle

import (
	"github.com/conclave-secrets/conclave/internal/plugin/safeguard"
)

func safeguards() []safeguard.Safeguard {
	return []safeguard.Safeguard{
		safeguard.OfRecords(roles, (*role).unlimited, safeguard.Safeguard{
			Name:   "secret-id-lifetime",
			Risk:   "The role's secret IDs never expire.",
			Fix:    "Set secret_id_ttl or secret_id_num_uses, and replace its existing secret IDs.",
			Strict: safeguard.Rejected,
		}),
	}
}

func (r *role) unlimited() bool { return r.BindSecretID && r.SecretTTL == 0 && r.SecretUses == 0 }
