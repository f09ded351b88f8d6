package process_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// verifier returns a machine with OpenSSL, and a cluster that has reached its feature level.
func verifier(t *testing.T, o testprocess.Options) *machine {
	testenv.Program(t, "openssl")
	t.Parallel()
	o.Production = true
	c := startCluster(t, o)
	awaitFeatureLevel(t, clientOf(t, c))
	m := &machine{t: t, dir: t.TempDir(), cluster: c, root: shellOf(t, c.Nodes[0], c.RootToken)}
	m.root.dir = m.dir
	return m
}

func (m *machine) toolSays(command string, pieces ...string) {
	m.t.Helper()
	out, _ := m.tool(command) // OpenSSL fails for a revoked certificate
	for _, piece := range pieces {
		if !strings.Contains(out, piece) {
			m.t.Errorf("%s does not say %q:\n%s", command, piece, out)
		}
	}
}

// With the manual's settings and commands, OpenSSL finds a certificate's status from the certificate's own URLs, even without a quorum.
func TestOpenSSLChecksRevocationByTheCertificatesURLs(t *testing.T) {
	testenv.Program(t, "curl")
	section, address := testmanual.Open(t, "docs/guides/pki.md").Section("Let clients check for revocation"), testport.One(t)
	config := section.Block("hcl").Replace(":8203", address, "pki.example.com", address).Save(testmanual.Unix, t.TempDir(), "node.hcl")
	first := ""
	m := verifier(t, testprocess.Options{Nodes: 3, NodeArgs: func(n *testprocess.Node) []string {
		if first == "" || first == n.Name {
			first = n.Name
			return []string{"--config", config}
		}
		return nil
	}})
	section.Block("sh").Save(testmanual.Unix, m.dir, "check.sh")
	m.file("root.pem", m.root.shows("pki init --domain example.com", "will point to http://"+address+"/v1/pki;")+"\n")
	renew := func(name string) {
		m.root.shows("pki renew web --once --common-name " + name + ".example.com --cert-file " + name + ".crt --key-file " + name + ".key")
	}
	renew("www")
	renew("other")
	m.toolSays("sh check.sh", "www.crt: OK", "Response verify OK", "www.crt: good")
	m.root.shows("pki revoke --certificate @www.crt")
	m.toolSays("sh check.sh", "0 depth lookup: certificate revoked", "Response verify OK", "www.crt: revoked")
	m.toolSays("openssl ocsp -CAfile root.pem -issuer issuer.der -cert other.crt -cert www.crt -url http://"+address+"/v1/pki/ocsp",
		"Response verify OK", "other.crt: good", "www.crt: revoked")

	m.root.shows("pki rotate --root")
	m.root.shows("pki role update web --generate-lease")
	m.file("www.crt", m.root.shows("write pki/issue/web common_name=www.example.com format=pem_bundle --field certificate")+"\n")
	m.mustTool("openssl crl2pkcs7 -nocrl -certfile www.crt -out www.p7b")
	m.mustTool("openssl pkcs7 -print_certs -in www.p7b -out www.crt")
	m.toolSays("sh check.sh", "www.crt: OK", "www.crt: good")
	m.root.shows("write sys/leases/revoke-prefix/pki/issue/web")
	testwait.For(t, "the end of the lease revokes the certificate", func(context.Context) error {
		if out, _ := m.tool("sh check.sh"); !strings.Contains(out, "www.crt: revoked") {
			return errors.New(out)
		}
		return nil
	})
	m.toolSays("sh check.sh", "0 depth lookup: certificate revoked", "www.crt: revoked")

	for _, n := range m.cluster.Nodes[1:] {
		if err := n.Kill(); err != nil {
			t.Fatal(err)
		}
	}
	m.toolSays("openssl ocsp -noverify -issuer issuer.der -cert www.crt -url http://"+address+"/v1/pki/ocsp", "www.crt: revoked")
	m.toolSays("openssl verify -crl_download -crl_check -CAfile root.pem -untrusted other.crt other.crt", "other.crt: OK")
}

// The files of OpenSSL need no conversion, and a rotation keeps what the old CAs had or names what it loses.
func TestAnImportedCAIsRotatedWithoutSilentLosses(t *testing.T) {
	m := verifier(t, testprocess.Options{Nodes: 1})
	const newKey = " -newkey ec -pkeyopt ec_paramgen_curve:P-384 -nodes "
	m.mustTool("openssl req -x509 -days 3000 -subj /DC=corp/O=Shop/CN=Root" + newKey +
		"-keyout root.key -out root.pem -addext keyUsage=digitalSignature,keyCertSign,cRLSign")
	m.mustTool("openssl pkcs12 -export -in root.pem -inkey root.key -out ca.p12 -passout env:PASSWORD", "PASSWORD=secret")
	m.file("password.txt", "secret\n")
	m.root.shows("write sys/mounts/pki-root type=pki")
	m.root.shows("write sys/mounts/pki-root/tune max_lease_ttl=3650d")
	m.root.run("pki", "issuer", "import", "--mount", "pki-root", "--pem-bundle", "@ca.p12").wants(t, 1, "password is missing or wrong")
	m.root.shows("pki issuer import --mount pki-root --pem-bundle @ca.p12 --password @password.txt")
	timeout := " --timeout " + testwait.Timeout.String() // the time to generate an RSA key has no bound
	m.root.shows("pki init --domain example.com --key-type rsa"+timeout, "do not fetch CRLs or OCSP responses over https", "cannot check the new intermediate")

	m.mustTool("openssl req -subj /CN=a.example.com" + newKey + "-keyout a.key -outform DER -out a.csr")
	m.file("a.crt", m.root.shows("pki sign web --csr @a.csr --field certificate")+"\n")
	m.mustTool("openssl crl2pkcs7 -nocrl -certfile root.pem -certfile a.crt -outform DER -out a.p7b")
	m.root.shows("write pki/revoke certificate=@a.p7b", "revoked")

	m.root.shows("pki issuer update default --issuer-name old --leaf-not-after-behavior truncate")
	m.root.shows("pki role write pinned --issuer-ref old")
	m.file("new-root.pem", m.root.shows("pki rotate --root"+timeout,
		"lacks these parts of the old one: the subject's 0.9.2342.19200300.100.1.25.", "The role pinned keeps")+"\n")
	m.toolSays("openssl x509 -noout -text -in new-root.pem", "P-384", "O = Shop", "Digital Signature")
	m.root.shows("pki issuer read default", "truncate")
	intermediate := m.root.shows("read pki/cert/ca --field certificate")
	m.file("new.pem", intermediate+"\n")
	m.toolSays("openssl x509 -noout -text -in new.pem", "3072 bit", "pathlen:0")

	// A root that allows only one CA below it cannot cross-sign, so the intermediate must wait for the trust stores.
	m.root.shows("write pki-root/root/generate/internal common_name=Limited issuer_name=limited key_type=ed25519 max_path_length=1")
	m.root.shows("write pki-root/config/issuers default=limited")
	m.file("new-root.pem", m.root.shows("pki rotate --root", "the intermediate is unchanged")+"\n")
	m.toolSays("openssl x509 -noout -text -in new-root.pem", "ED25519", "pathlen:1")
	m.root.shows("read pki/cert/ca --field certificate", intermediate)
}
