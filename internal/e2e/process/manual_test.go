package process_test

import (
	"crypto/tls"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
)

// The commands of docs/guides/rbac.md do what the page says, from the first login to the last day.
func TestPeoplePage(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 1})
	root := shellOf(t, c.Nodes[0], c.RootToken)
	for _, secret := range []string{"shop/mail", "shop/db"} {
		if got := root.run("kv", "put", secret, "user=app"); got.code != 0 {
			t.Fatalf("%+v", got)
		}
	}
	admin := openPage(t, "guides/rbac.md")
	admin.at(c.Nodes[0], c.RootToken)
	admin.Block("hcl").Save(testmanual.Notepad, admin.dir, "shop.hcl")
	link := admin.follow("Grant access")[0]

	bob := openPage(t, "guides/rbac.md")
	bob.at(c.Nodes[0], client.Token{})
	bob.env = append(bob.env, "CONCLAVE_HOME="+bob.dir)
	bob.file("password.txt", []byte("swordfish\n"))
	bob.file("link.txt", []byte(link))
	if got := shellOf(t, c.Nodes[0], client.Token{}).with("CONCLAVE_HOME="+bob.dir).run("accept", "@"+bob.dir+"/link.txt",
		"--password", "@"+bob.dir+"/password.txt"); got.code != 0 {
		t.Fatalf("%+v", got)
	}
	bob.names["userpass bob"] = "userpass bob password=@password.txt" // there is no terminal to ask on
	if printed := bob.follow("Log in"); printed[1] != "db\nmail\n" || !strings.Contains(printed[3], "app") || !strings.Contains(printed[4], "userpass-bob") {
		t.Errorf("bob sees %q", printed)
	}
	ofBob := shellOf(t, c.Nodes[0], client.Token{}).with("CONCLAVE_HOME=" + bob.dir)
	if got := ofBob.run("kv", "get", "shop/db"); got.code != 3 || !strings.Contains(got.err, "--reason") {
		t.Errorf("without a reason: %+v", got)
	}

	root.run("write", "auth/userpass/users/kiosk", "password=shared password").wants(t, 0)
	admin.follow("Shared accounts")
	if got := root.run("read", "auth/userpass/users/kiosk", "--field", "disable_password_change"); strings.TrimSpace(got.out) != "true" {
		t.Errorf("the shared account may change its password: %+v", got)
	}

	commands := admin.commands("Why a request was denied")
	_, explained, _ := strings.Cut(admin.Text(), "$ "+commands[0]+"\n")
	explained, _, _ = strings.Cut(explained, "```\n")
	if got := root.run(strings.Fields(commands[0])[1:]...); got.code != 3 || got.out != explained {
		t.Errorf("the page explains\n%s\nand the command says %+v", explained, got)
	}
	if printed := admin.follow("Who read a secret"); !strings.Contains(printed[0], "SHOP-123") || !strings.Contains(printed[1], "secret/data/shop/mail") {
		t.Errorf("the audit log tells %q", printed)
	}
	admin.follow("Write a policy")
	admin.follow("Hand over a token")
	admin.follow("Offboard a user")
	if got := ofBob.run("kv", "get", "shop/mail"); got.code != 3 {
		t.Errorf("bob has left, and reads: %+v", got)
	}
	if got := ofBob.run("login", "--method", "userpass", "username=bob", "password=@"+bob.dir+"/password.txt"); got.code == 0 {
		t.Error("bob has left, and logs in")
	}
}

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

// The commands of docs/getting-started/tutorial.md do what it says, on a cluster like that of "conclave dev".
func TestTutorial(t *testing.T) {
	t.Parallel()
	c := startCluster(t, testprocess.Options{Nodes: 3})
	p := openPage(t, "getting-started/tutorial.md")
	p.at(c.Nodes[0], c.RootToken)
	last := func(printed []string) string { return strings.TrimSpace(printed[len(printed)-1]) }

	if printed := p.follow("Store a secret"); last(printed[:3]) != "second" || last(printed) != "first" {
		t.Errorf("reading both versions printed %q", printed)
	}
	if got := last(p.follow("Inject it into an application")); got != "second" {
		t.Errorf("the application got the password %q, want second", got)
	}
	if got := last(p.follow("Give the application its own token")); got != "app" {
		t.Errorf("with its own token, the application got the user %q, want app", got)
	}
	shellOf(t, c.Nodes[0], client.Token{}).run("--token-file", p.dir+"/app.token", "kv", "put", "app/db", "user=other").wants(t, 3)
	if got := last(p.follow("See who used it")); !strings.Contains(got, "token/app") {
		t.Errorf("the audit log does not name the application:\n%s", got)
	}
	if got := last(p.follow("Back up and restore")); got != "second" {
		t.Errorf("after the restore, the password is %q, want second", got)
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
