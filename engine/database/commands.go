package database

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// Commands implements engine.Commander.
func (*Backend) Commands() []engine.Command {
	const write = 2 // the index among the commands for records
	config := engine.RecordCommands("config", "config",
		"main --plugin-name postgresql --connection-url @url.txt --username conclave --password - --allowed-roles reader", "plugin_name", "allowed_roles")
	config[write].Flags = []string{"plugin_name", "connection_url", "host", "port", "tls", "username", "password", "allowed_roles", "verify_connection",
		"password_policy", "username_template", "root_rotation_statements", "max_open_connections", "max_idle_connections", "max_connection_lifetime",
		"password_authentication", "tls_ca", "tls_certificate", "private_key", "tls_server_name", "forget_former_servers"}
	return slices.Concat(config,
		engine.RecordCommands("role", "roles", "reader --db-name main --default-ttl 5m --creation-statements @reader.sql", "db_name", "default_ttl", "max_ttl"),
		engine.RecordCommands("static-role", "static-roles", "billing --db-name main --username billing_a --second-username billing_b --rotation-period 24h --wait-for-readers 12h",
			"db_name", "username", "overlap"),
		[]engine.Command{
			{Name: "creds", Verb: engine.VerbRead, Path: "creds/{name}", Example: "reader"},
			{Name: "static-creds", Verb: engine.VerbRead, Path: "static-creds/{name}", Example: "billing"},
			{Name: "role test", Verb: engine.VerbWrite, Path: "roles/{name}/test", Example: "reader"},
			{Name: "rotate-root", Verb: engine.VerbWrite, Path: "rotate-root/{name}", Example: "main", Done: "rotated the root password of {name}"},
		})
}
