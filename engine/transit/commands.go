package transit

import "github.com/conclave-secrets/conclave/engine"

// Commands implements engine.Commander. They manage keys; package transitcmd has those that use one.
func (Backend) Commands() []engine.Command {
	const one = "keys/{name}"
	return []engine.Command{
		{Name: "key list", Verb: engine.VerbList, Path: "keys", Columns: []string{"type", "latest_version", "min_decryption_version", "deletion_allowed"}},
		{Name: "key read", Verb: engine.VerbRead, Path: one, Example: "orders"},
		{Name: "key create", Verb: engine.VerbWrite, Path: one, Example: "orders", Flags: []string{"type", "key_size", "derived", "convergent_encryption",
			"exportable", "allow_plaintext_backup", "auto_rotate_period", "auto_rotate_encryptions"}},
		{Name: "key rotate", Verb: engine.VerbWrite, Path: one + "/rotate", Example: "orders"},
		{Name: "key update", Verb: engine.VerbWrite, Path: one + "/config", Example: "orders --min-decryption-version 2"},
		{Name: "key trim", Verb: engine.VerbWrite, Path: one + "/trim", Example: "orders --min-available-version 2",
			Danger: "deletes old versions of the key {name}, and nothing that they encrypted can be decrypted again"},
		{Name: "key backup", Verb: engine.VerbRead, Path: "backup/{name}", Example: "orders"},
		{Name: "key restore", Verb: engine.VerbWrite, Path: "restore/{name*}", Example: "orders --backup @orders.backup", Done: "restored key {name}"},
		{Name: "key delete", Verb: engine.VerbDelete, Path: one, Example: "orders", Done: "deleted key {name}",
			Danger: "deletes the key {name}, and nothing that it encrypted can be decrypted again"},
		{Name: "reservation list", Verb: engine.VerbList, Path: "reservations", Columns: []string{"type", "latest_version", "first_version", "source"}},
		{Name: "reservation read", Verb: engine.VerbRead, Path: "reservations/{name}", Example: "orders"},
		{Name: "reservation replace", Verb: engine.VerbWrite, Path: "reservations/{name}/replace", Example: "orders"},
	}
}
