package process_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// The commands of docs/guides/scan-findings.md do what the page says, with the files that it shows.
func TestFindingsPage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 1})
	p := openPage(t, "guides/scan-findings.md")
	p.at(c.Nodes[0], c.RootToken)
	p.Block("hcl").Save(testmanual.Unix, p.dir, "scanner.hcl")
	p.Block("json").Save(testmanual.Notepad, p.dir, "scan.json")
	scanner := client.NewToken(strings.TrimSpace(p.follow("Setup")[2]))
	people := p.env
	p.at(c.Nodes[0], scanner)
	if printed := p.follow("Report a scan"); !strings.Contains(printed[0], "3fa94c1b7d20e6a5") {
		t.Errorf("the first report says %q", printed)
	}
	p.env = people
	printed := p.follow("Triage findings")
	for i, want := range []string{"critical  3fa94c1b7d20  open ", "ghp_****7Q8R", "ann", "curing", "accepted until", "open",
		"git:github.com/acme/shop", "root"} {
		if !strings.Contains(printed[i], want) {
			t.Errorf("command %d prints %q, want %q", i+1, printed[i], want)
		}
	}

	root := shellOf(t, c.Nodes[0], c.RootToken)
	if got := root.run("policy", "write", "shop", p.Blocks("hcl")[1].Save(testmanual.Windows, p.dir, "shop.hcl")); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	made := root.run("token", "create", "--policy", "shop", "--ttl", "1h", "--field", "token")
	shop := shellOf(t, c.Nodes[0], client.NewToken(strings.TrimSpace(made.out)))
	for _, args := range [][]string{{"findings", "list"}, {"findings", "curing", "3fa9"}, {"findings", "summary"}} {
		if got := shop.run(args...); got.code != 0 || !strings.Contains(got.out, "github.com/acme/shop") {
			t.Errorf("with the policy for people, %v: %+v", args, got)
		}
	}
	if got := shop.run("write", "findings/report/git:github.com/acme/shop", "complete=false"); got.code != 3 {
		t.Errorf("people report scans: %+v", got)
	}
}

// The templates of docs/guides/agent.md give usable files, whichever editor has saved them.
func TestAgentPage(t *testing.T) {
	t.Parallel()
	m := newMachine(t, 1, "")
	m.root.input(`path "secret/*" { capabilities = ["read"] } path "pki/issue/web" { capabilities = ["update"] }`).shows("policy write web -")
	m.root.shows("secrets enable pki")
	m.root.shows("write pki/root/generate/internal common_name=root key_type=ec ttl=700h")
	m.root.shows("write pki/roles/web allowed_domains=example.com allow_subdomains=true key_type=ec")
	manual := testmanual.Open(t, "docs/guides/agent.md")
	for _, editor := range testmanual.Editors() {
		dir := t.TempDir()
		db := manual.Cat("db.tmpl").Save(editor, dir, "db.tmpl")
		www := manual.Section("Templates").Block("").Replace("/etc/nginx/tls", dir).Save(editor, dir, "www.tmpl")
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
