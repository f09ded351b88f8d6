package scan

// remediations maps the rules for a secrets store's own keys to their remediation.
var remediations = map[string]string{
	"conclave-join-token": "a node can join with it once, until it expires; 'conclave operator members' shows whether one did",
	"conclave-share":      "anyone with enough key shares can read everything, so replace them: 'conclave operator rekey'",
	"vault-root-token":    "revoke it: 'conclave token revoke -' prompts for the token; for a Vault token, use 'vault token revoke'",
	"vault-secret-id": "create a new one, and destroy this one: 'conclave api write auth/approle/role/ROLE/secret-id/destroy " +
		"secret_id=-' reads it from standard input",
	"vault-unseal-key": "anyone with enough of these keys can read everything, so replace them: 'vault operator rekey'",
}

// Cure returns the remediation for a key to a secrets store, which must not be moved into the store. It returns "" for other
// secrets.
func (f *Finding) Cure() string { return remediations[f.Rule] }
