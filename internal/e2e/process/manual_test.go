package process_test

import (
	"crypto/tls"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// The templates of docs/guides/agent.md give usable files, whichever editor has saved them.
func TestAgentPage(t *testing.T) {
	t.Parallel()
	m := newProductionMachine(t, 1, "")
	m.root.input(`path "secret/*" { capabilities = ["read"] } path "pki/issue/web" { capabilities = ["update"] }`).shows("policy write web -")
	m.root.shows("secrets enable pki")
	m.root.shows("write pki/root/generate/internal common_name=root key_type=ec ttl=700h")
	m.root.shows("write pki/roles/web allowed_domains=example.com allow_subdomains=true key_type=ec")
	manual := testmanual.Open(t, "docs/guides/agent.md")
	for _, editor := range testmanual.Editors() {
		dir := t.TempDir()
		db := manual.Cat("db.tmpl").Save(editor, dir, "db.tmpl")
		www := manual.Section("Keep a TLS certificate current").Block("").Replace("/etc/nginx/tls", dir).Save(editor, dir, "www.tmpl")
		m.nobody.run("agent", "--login", agentLogin, "--once", "--allow-write", dir, "--template", db+":db.conf",
			"--template", www+":"+dir+"/www.pem").wants(t, 0)
		m.awaits("db.conf", "^password=s3cret-1\r?\n$")
		for certificate, key := range map[string]string{"www.pem": "www.pem", "www.crt": "www.key"} {
			if pair, err := tls.LoadX509KeyPair(dir+"/"+certificate, dir+"/"+key); err != nil || len(pair.Certificate) != 2 {
				t.Errorf("%s, %s: got %d certificates and %v, want the leaf and its CA", editor, certificate, len(pair.Certificate), err)
			}
		}
	}
}
