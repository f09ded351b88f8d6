package approle

import "github.com/conclave-secrets/conclave/engine"

// Commands implements engine.Commander.
func (Backend) Commands() []engine.Command {
	const one = "role/{role_name}"
	return []engine.Command{
		{Name: "role list", Verb: engine.VerbList, Path: "role", Columns: []string{"token_policies", "token_ttl", "secret_id_ttl"}},
		{Name: "role read", Verb: engine.VerbRead, Path: one, Example: "web"},
		{Name: "role write", Verb: engine.VerbWrite, Path: one, Example: "web --token-policies app --secret-id-ttl 24h", Done: "wrote role {role_name}",
			Flags: []string{"bind_secret_id", "secret_id_bound_cidrs", "secret_id_num_uses", "secret_id_ttl",
				"token_policies", "token_ttl", "token_max_ttl", "token_bound_cidrs"}},
		{Name: "role delete", Verb: engine.VerbDelete, Path: one, Example: "web", Done: "deleted role {role_name}"},
		{Name: "role-id", Verb: engine.VerbRead, Path: one + "/role-id", Example: "web --field role_id"},
		{Name: "secret-id create", Verb: engine.VerbWrite, Path: one + "/secret-id", Example: "web --field secret_id",
			Flags: []string{"ttl", "num_uses", "cidr_list", "token_bound_cidrs"}},
		{Name: "secret-id list", Verb: engine.VerbList, Path: one + "/secret-id", Example: "web"},
		{Name: "secret-id read", Verb: engine.VerbWrite, Path: one + "/secret-id-accessor/lookup", Example: "web --secret-id-accessor ACCESSOR"},
		{Name: "secret-id revoke", Verb: engine.VerbWrite, Path: one + "/secret-id-accessor/destroy", Example: "web --secret-id-accessor ACCESSOR",
			Done: "revoked the secret ID"},
	}
}
