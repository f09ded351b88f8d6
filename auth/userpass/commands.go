package userpass

import "github.com/conclave-secrets/conclave/engine"

// Commands implements engine.Commander.
func (*Backend) Commands() []engine.Command {
	const one = "users/{username}"
	return []engine.Command{
		{Name: "user list", Verb: engine.VerbList, Path: "users", Columns: []string{"token_policies", "token_ttl"}},
		{Name: "user read", Verb: engine.VerbRead, Path: one, Example: "alice"},
		{Name: "user write", Verb: engine.VerbWrite, Path: one, Example: "alice --password - --token-policies app", Done: "wrote user {username}",
			Flags: []string{"password", "token_policies", "token_ttl", "token_max_ttl", "token_bound_cidrs", "disable_password_change"}},
		{Name: "user unlock", Verb: engine.VerbWrite, Path: one + "/unlock", Example: "alice", Done: "unlocked user {username}"},
		{Name: "user delete", Verb: engine.VerbDelete, Path: one, Example: "alice", Done: "deleted user {username}"},
	}
}
