package differential

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testldap"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// OpenTofu manages the engines aws, kubernetes and ldap, and "conclave setup migrate" copies what it has written to Vault.
func TestEnginesInTerraformAndMigration(t *testing.T) {
	t.Parallel()
	p, d := newPair(t), testldap.Start(t)
	text, err := os.ReadFile("testdata/engines.tf")
	file := filepath.Join(t.TempDir(), "engines.tf")
	if err == nil {
		filled := strings.NewReplacer("LDAP_URL", d.URL(), "LDAP_BINDDN", testldap.Reader, "LDAP_BINDPASS", d.Password).Replace(string(text))
		err = os.WriteFile(file, []byte(filled), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	run := openTofu(t, file, "")
	run(p.conclave, "first", "apply", "-auto-approve")
	run(p.conclave, "second", "apply", "-auto-approve")
	run(p.conclave, "second", "plan", "-detailed-exitcode")
	run(p.conclave, "second", "destroy", "-auto-approve")
	testwait.Until(t, "the mounts are removed", func() bool {
		mounts := p.conclave.read("sys/mounts").Data
		return mounts["aws/"] == nil && mounts["kubernetes/"] == nil && mounts["ldap/"] == nil
	})

	run(p.vault, "first", "apply", "-auto-approve")
	for pass := range 2 { // the second finds everything equal
		if r := p.run("migrate", "--from", "vault"); r.code != 0 || !strings.Contains(r.stdout+r.stderr, "static-role/alice") {
			t.Errorf("pass %d: exit code %d\n%s%s", pass, r.code, r.stdout, r.stderr)
		}
	}
	p.same("GET", "aws/config/root", nil, "region", "sts_endpoint", "username_template")
	p.same("GET", "aws/roles/assumed", nil, "credential_type", "role_arns", "session_tags", "default_sts_ttl")
	p.same("GET", "aws/roles/user", nil, "credential_type", "iam_groups", "policy_document")
	p.same("GET", "kubernetes/roles/deploy", nil, "allowed_kubernetes_namespaces", "service_account_name", "token_default_ttl", "extra_labels")
	p.same("GET", "ldap/config", nil, "url", "binddn", "userdn", "userattr")
}
