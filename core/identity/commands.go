package identity

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// Commands implements engine.Commander.
func (Backend) Commands() []engine.Command {
	const entity, group = "entity/name/{name...}", "group/name/{name...}"
	resolve := []string{"resolve"}
	return append(oidcCommands(), []engine.Command{
		{Name: "entity list", Verb: engine.VerbList, Path: "entity/name"},
		{Name: "entity read", Verb: engine.VerbRead, Path: entity, Set: resolve, Example: "ann"},
		{Name: "entity write", Verb: engine.VerbWrite, Path: entity, Set: resolve, Example: "ann --policies app", Done: "wrote entity {name}"},
		{Name: "entity delete", Verb: engine.VerbDelete, Path: entity, Set: resolve, Example: "ann", Done: "deleted entity {name}"},
		{Name: "entity alias", Verb: engine.VerbWrite, Path: "entity-alias", Example: "--canonical-id ann --mount-accessor oidc --name ann@example.com",
			Flags: []string{"canonical_id", "mount_accessor", "name", "custom_metadata"}},
		{Name: "entity merge", Verb: engine.VerbWrite, Path: "entity/merge", Example: "--to-entity-id ID --from-entity-ids ID", Done: "merged the entities",
			Flags: []string{"to_entity_id", "from_entity_ids", "conflicting_alias_ids_to_keep"}},
		{Name: "group list", Verb: engine.VerbList, Path: "group/name"},
		{Name: "group read", Verb: engine.VerbRead, Path: group, Example: "ops"},
		{Name: "group write", Verb: engine.VerbWrite, Path: group, Example: "ops --policies deploy --add-entities ann", Done: "wrote group {name}"},
		{Name: "group delete", Verb: engine.VerbDelete, Path: group, Example: "ops", Done: "deleted group {name}"},
		{Name: "group alias", Verb: engine.VerbWrite, Path: "group-alias", Example: "--canonical-id admins --mount-accessor ldap --name operators",
			Flags: []string{"canonical_id", "mount_accessor", "name"}},
	}...)
}

func oidcCommands() []engine.Command {
	keys := engine.RecordCommands("key", "oidc/key", "default --allowed-client-ids '*'", "algorithm", "allowed_client_ids", "next_rotation")
	keys[len(keys)-1].Danger = "deletes the key {name}, and its tokens can no longer be verified"
	all := slices.Concat(keys,
		engine.RecordCommands("role", "oidc/role", "deploy --key default --client-id sts.amazonaws.com --subject role --ttl 15m",
			"client_id", "subject", "ttl"),
		[]engine.Command{
			{Name: "key rotate", Verb: engine.VerbWrite, Path: "oidc/key/{name}/rotate", Example: "default", Done: "rotated key {name}"},
			{Name: "config read", Verb: engine.VerbRead, Path: "oidc/config"},
			{Name: "config write", Verb: engine.VerbWrite, Path: "oidc/config", Example: "--issuer https://conclave.example.com", Done: "set the issuer"},
			{Name: "create", Verb: engine.VerbRead, Path: "oidc/token/{name}", Example: "deploy --field token"},
			{Name: "introspect", Verb: engine.VerbWrite, Path: "oidc/introspect", Example: "--token @token.jwt"},
		})
	for i := range all {
		all[i].Name = "oidc " + all[i].Name
	}
	return all
}
