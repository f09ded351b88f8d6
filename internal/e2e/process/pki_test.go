package process_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/miekg/dns"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// newCA returns a machine whose cluster has run "pki init", with the root in root.pem.
func newCA(t *testing.T, flags string) *machine { return withCA(newMachine(t, 3, ""), flags) }

// withCA runs "pki init" at a machine's cluster.
func withCA(m *machine, flags string) *machine {
	awaitFeatureLevel(m.t, clientOf(m.t, m.cluster))
	m.root.dir = m.dir
	m.file("root.pem", m.root.with("CONCLAVE_UI=https://ui.example.com").shows("pki init --domain example.com "+flags, "BEGIN CERTIFICATE")+"\n")
	return m
}

// tool runs a program in the machine's folder, with only the given environment.
func (m *machine) tool(command string, env ...string) (output string, err error) {
	args := strings.Fields(command)
	cmd := exec.CommandContext(testwait.Context(m.t), args[0], args[1:]...)
	cmd.Dir, cmd.Env = m.dir, append(env, "HOME="+m.dir, "PATH="+os.Getenv("PATH"))
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w\n%s", command, err, out)
	}
	return string(out), err
}

func (m *machine) mustTool(command string, env ...string) string {
	m.t.Helper()
	out, err := m.tool(command, env...)
	if err != nil {
		m.t.Fatal(err)
	}
	return out
}

// download saves the response of a node, without a token.
func (m *machine) download(n *testprocess.Node, path, file string) {
	m.t.Helper()
	web := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities(m.t, m.cluster.CAFile())}, DisableKeepAlives: true}}
	response, err := web.Get("https://" + n.HTTP + "/v1/" + path)
	if err != nil {
		m.t.Fatal(err)
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if err != nil || response.StatusCode != http.StatusOK {
		m.t.Fatalf("%s: %s %s %v", path, response.Status, body, err)
	}
	m.file(file, string(body))
}

// status returns what OpenSSL says of a certificate with its chain, by the CRLs of one node.
func (m *machine) status(n *testprocess.Node, file string) string {
	m.t.Helper()
	flags := ""
	for _, mount := range []string{"pki", "pki-root"} {
		var issuers []struct {
			ID  string `json:"issuer_id"`
			Key string `json:"key_id"`
		}
		if err := json.Unmarshal([]byte(m.root.shows("pki issuer list --format json --mount "+mount)), &issuers); err != nil {
			m.t.Fatal(err)
		}
		for _, i := range issuers {
			if i.Key != "" {
				m.download(n, mount+"/issuer/"+i.ID+"/crl/pem", i.ID+".crl")
				flags += " -CRLfile " + i.ID + ".crl"
			}
		}
	}
	out, _ := m.tool("openssl verify -x509_strict -purpose sslserver -crl_check_all -CAfile root.pem -untrusted " + file + flags + " " + file)
	return out
}

func (m *machine) wantStatus(n *testprocess.Node, file, want string) {
	m.t.Helper()
	if got := m.status(n, file); !strings.Contains(got, want) {
		m.t.Errorf("%s at %s: %s, want %s", file, n.Name, got, want)
	}
}

// OpenSSL accepts the certificates through both kinds of CA rotation, and sees a revocation at once at every node.
func TestPKIWithOpenSSL(t *testing.T) {
	testenv.Program(t, "openssl")
	t.Parallel()
	m := newCA(t, "--constrain")
	node, root := m.cluster.Nodes[0], m.awaits("root.pem", "BEGIN")
	if again := m.root.shows("pki init --domain example.com"); again != strings.TrimSpace(root) {
		t.Error("a second init has changed the CA")
	}
	renew := func(name string) {
		m.root.shows("pki renew web --once --common-name " + name + ".example.com --cert-file " + name + ".crt --key-file " + name + ".key")
		m.wantStatus(node, name+".crt", ": OK")
	}
	renew("bücher")
	renew("first")
	for _, files := range [][2]string{{"first.key", "first.crt"}, {"root.pem", "new.key"}, {"db.tmpl", "new.key"}} {
		m.root.run("pki", "renew", "web", "--once", "--common-name", "a.example.com", "--cert-file", files[0], "--key-file", files[1]).wants(t, 1, files[0])
	}
	m.root.run("pki", "init", "--domain", "example.org").wants(t, 5, "does not allow example.org")
	m.download(node, "pki/ca/pem", "issuer.pem")
	m.root.shows("pki rotate")
	renew("second")
	m.file("new-root.pem", m.root.shows("pki rotate --root")+"\n")
	m.root.shows("pki rotate")
	renew("third")
	m.mustTool("openssl verify -CAfile new-root.pem -untrusted third.crt third.crt")
	m.root.shows("pki role write any --allow-any-name --key-type ec")
	m.root.run("pki", "issue", "any", "--common-name", "example.org").wants(t, 1, "name constraints")

	m.wantStatus(node, "first.crt", ": OK")
	m.root.shows("pki revoke --certificate @first.crt --revocation-reason key-compromise")
	m.mustTool("openssl ocsp -issuer issuer.pem -cert first.crt -no_nonce -reqout request.der")
	encoded := m.mustTool("openssl base64 -A -in request.der")
	for _, n := range m.cluster.Nodes {
		m.wantStatus(n, "first.crt", "certificate revoked")
		m.download(n, "pki/ocsp/"+encoded, "response.der")
		for _, source := range []string{"-respin response.der", "-url https://" + n.HTTP + "/v1/pki/ocsp"} {
			out := m.mustTool("openssl ocsp -no_nonce -CAfile root.pem -issuer issuer.pem -cert first.crt " + source)
			if !strings.Contains(out, "Response verify OK") || !strings.Contains(out, "first.crt: revoked") || !strings.Contains(out, "keyCompromise") {
				t.Errorf("OCSP at %s: %s", n.Name, out)
			}
		}
	}
	if text := m.mustTool("openssl x509 -in first.crt -noout -ocsp_uri"); !strings.HasPrefix(text, "https://127.") {
		t.Errorf("the OCSP responder is %s, want a node", text)
	}
	m.root.shows("pki list first.example.com", "revoked", "!valid")
	renew("first") // the command notices the revocation
}

// startDNS resolves every name to 127.0.0.1. It serves the file with a name, if there is one, as its TXT record.
func (m *machine) startDNS() (address string) {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		m.t.Fatal(err)
	}
	m.t.Cleanup(func() { conn.Close() })
	go dns.ActivateAndServe(nil, conn, dns.HandlerFunc(func(w dns.ResponseWriter, q *dns.Msg) { // it returns when conn is closed
		answer, header := new(dns.Msg).SetReply(q), dns.RR_Header{Name: q.Question[0].Name, Rrtype: q.Question[0].Qtype, Class: dns.ClassINET}
		answer.Authoritative = true
		if text, err := os.ReadFile(m.path(header.Name)); err == nil && header.Rrtype == dns.TypeTXT {
			answer.Answer = []dns.RR{&dns.TXT{Hdr: header, Txt: strings.Fields(string(text))}}
		} else if header.Rrtype == dns.TypeA {
			answer.Answer = []dns.RR{&dns.A{Hdr: header, A: net.IP{127, 0, 0, 1}}}
		}
		_ = w.WriteMsg(answer) // the asker reports a missing answer
	}))
	return conn.LocalAddr().String()
}

// The load balancer sends each request to the next node, so every nonce is used at another node than the one that made it.
const acmeBalancer = `defaults
	mode http
	timeout connect 5s
	timeout client 60s
	timeout server 60s
	retries 30
	retry-on all-retryable-errors
	option redispatch 1
listen acme
	bind ADDRESS ssl crt DIR/balancer.pem
	balance roundrobin
	default-server ssl verify required ca-file CAFILE
`

// certbot uses http-01, lego dns-01 and Caddy tls-alpn-01. Each gets, renews and loses a certificate, and the leader dies in between.
func TestACMEClients(t *testing.T) {
	haproxy, caddy := testenv.Program(t, "haproxy", "/usr/sbin/haproxy"), testenv.Program(t, "caddy")
	for _, program := range []string{"certbot", "lego", "openssl"} {
		testenv.Program(t, program)
	}
	t.Parallel()
	balancer, httpPort, tlsPort := testport.One(t), portOf(testport.One(t)), portOf(testport.One(t))
	m := newCA(t, "--url https://"+balancer)
	resolver, directory := m.startDNS(), "https://"+balancer+"/v1/pki/acme/directory"
	m.root.shows("pki role write balancer --allow-any-name --key-type ec")
	m.root.shows("pki renew balancer --once --common-name balancer --ip-sans 127.0.0.1 --cert-file balancer.pem --key-file balancer.pem")
	m.root.shows("pki role update web --ttl 10m") // clients are then told to ask for renewal information every 6 seconds
	m.root.shows("pki acme enable web --permit 127.0.0.1 --dns-resolver "+resolver, directory)
	m.root.shows("write pki/config/acme challenge_http_port=" + httpPort + " challenge_tls_port=" + tlsPort)
	config := strings.NewReplacer("ADDRESS", balancer, "DIR", m.dir, "CAFILE", m.cluster.CAFile()).Replace(acmeBalancer)
	for i, n := range m.cluster.Nodes {
		config += fmt.Sprintf("\tserver node%d %s\n", i, n.HTTP)
	}
	m.file("haproxy.cfg", config)
	startProxy(t, haproxy, "-db", "-f", m.path("haproxy.cfg"))
	testwait.For(t, "HAProxy listens", func(context.Context) error {
		conn, err := net.Dial("tcp", balancer)
		if err != nil {
			return err
		}
		return conn.Close()
	})
	eab := func() (key struct{ ID, Key string }) {
		if err := json.Unmarshal([]byte(m.root.shows("pki acme eab --format json")), &key); err != nil {
			t.Fatal(err)
		}
		return key
	}
	certbotKey, legoKey, caddyKey := eab(), eab(), eab()
	certbot := func(args string) {
		m.mustTool("certbot "+args+" -n --server "+directory+" --config-dir certbot --work-dir certbot --logs-dir certbot", "REQUESTS_CA_BUNDLE=root.pem")
	}
	m.file("txt.sh", "#!/bin/sh\n[ $1 = cleanup ] || echo \"$3\" >\"$2\"\n")
	m.mustTool("chmod +x txt.sh")
	lego := func(args string) {
		m.mustTool("lego -a -m ops@example.com -s "+directory+" --eab --kid "+legoKey.ID+" --hmac "+legoKey.Key+" -d *.lego.example.com --dns exec "+
			"--dns.disable-cp --dns.resolvers "+resolver+" "+args, "LEGO_CA_CERTIFICATES=root.pem", "EXEC_PATH=./txt.sh", "EXEC_POLLING_INTERVAL=1")
	}
	m.file("caddy.json", fmt.Sprintf(`{"admin": {"disabled": true, "config": {"persist": false}}, "storage": {"module": "file_system", "root": %q},
		"apps": {"tls": {"certificates": {"automate": ["caddy.example.com"]}, "automation": {"renew_interval": "1s",
		"policies": [{"disable_ocsp_stapling": true,
		"issuers": [{"module": "acme", "ca": %[2]q, "test_ca": %[2]q, "trusted_roots_pem_files": [%q], "external_account": {"key_id": %q, "mac_key": %q},
		"challenges": {"bind_host": "127.0.0.1", "http": {"disabled": true}, "tls-alpn": {"alternate_port": %s}}}]}]}}}}`,
		m.path("caddy"), directory, m.path("root.pem"), caddyKey.ID, caddyKey.Key, tlsPort))
	startProxy(t, "env", "-i", "HOME="+m.dir, caddy, "run", "--config", m.path("caddy.json"))
	certbot("certonly --standalone --http-01-address 127.0.0.1 --http-01-port " + httpPort + " -d certbot.example.com --agree-tos " +
		"--register-unsafely-without-email --eab-kid " + certbotKey.ID + " --eab-hmac-key " + certbotKey.Key)
	lego("run")
	const ofCertbot, ofLego = "certbot/live/certbot.example.com/fullchain.pem", ".lego/certificates/_.lego.example.com.crt"
	ofCaddy := "caddy/certificates/" + strings.ReplaceAll(balancer, ":", "-") + "-v1-pki-acme-directory/caddy.example.com/caddy.example.com.crt"
	first := map[string]string{}
	for _, file := range []string{ofCertbot, ofLego, ofCaddy} {
		first[file] = m.awaits(file, "END CERTIFICATE")
	}

	leader, err := m.cluster.Leader(testwait.Context(t))
	if err != nil {
		t.Fatal(err)
	}
	survivor := m.cluster.Nodes[0]
	if survivor == leader {
		survivor = m.cluster.Nodes[1]
	}
	if err := leader.Kill(); err != nil {
		t.Fatal(err)
	}
	certbot("renew --force-renewal --no-random-sleep-on-renew")
	lego("renew --days 999 --no-random-sleep")
	m.root.shows("pki early-renewal start drill --certificate-name caddy.example.com")
	for file, old := range first {
		m.awaits(file, "END CERTIFICATE", old)
		m.wantStatus(survivor, file, ": OK")
	}
	m.root.shows("pki early-renewal status drill", "replaced", "ACME account ", "!pending  ")
	m.root.shows("pki early-renewal revoke drill", "0 not replaced")
	m.file("old.crt", first[ofCaddy])
	certbot("revoke --no-delete-after-revoke --reason superseded --cert-path " + ofCertbot)
	lego("revoke --keep")
	for file, want := range map[string]string{ofCertbot: "certificate revoked", ofLego: "certificate revoked",
		"old.crt": "certificate revoked", ofCaddy: ": OK"} {
		m.wantStatus(survivor, file, want)
	}
}
