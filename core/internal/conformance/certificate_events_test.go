package conformance_test

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core"
)

// wantEvents checks that the log has a number of events that pass two filters, and that together they contain some texts.
func (w *world) wantEvents(action, target string, count int, texts ...string) {
	w.T.Helper()
	var lines []string
	for _, entry := range w.Audit.Entries {
		for _, e := range entry.Events {
			if entry.Type != audit.TypeRequest && e.Match(action, target) {
				lines = append(lines, e.Actor+" "+e.String())
			}
		}
	}
	got := strings.Join(lines, "\n")
	if len(lines) != count {
		w.T.Errorf("%s %s: want %d events, got\n%s", action, target, count, got)
	}
	for _, text := range texts {
		if !strings.Contains(got, text) {
			w.T.Errorf("%s %s: want %q in\n%s", action, target, text, got)
		}
	}
}

func TestAuditEventsOfTLSCertificates(t *testing.T) {
	t.Parallel()
	g := newTarget(t)
	first := g.certificate.text("serial_number")
	g.wantEvents("credential.issue", first, 1, "ann issued a credential: pki/cert/"+first, "names: shop.test", "role: web")
	second := g.set("pki/issue/web", `{"common_name": "b.test", "ip_sans": "192.0.2.1", "instance": "one"}`).text("serial_number")
	g.wantEvents("credential", strings.ToUpper(strings.ReplaceAll(second, ":", "")), 1, "names: b.test, 192.0.2.1", "instance: one")
	g.set("pki/early-renewals/leak", `{"role": "web", "within": "1h"}`)
	g.wantEvents("config", "leak", 1, "role: web; within: 1h")
	g.set("pki/early-renewals/leak/revoke", `{"include_pending": "true"}`)
	g.wantEvents("credential.revoke", "", 3, "include_pending: true; pending: 0; revoked: 2", "revoked pki/cert/"+first, "revoked pki/cert/"+second)

	g.set("pki/roles/unstored", `{"allow_any_name": true, "key_type": "ec", "ttl": "1h", "no_store": true}`)
	unstored := g.set("pki/issue/unstored", `{"common_name": "c.test"}`)
	g.set("pki/revoke", `{"certificate": %q, "revocation_reason": "key-compromise"}`, unstored.text("certificate"))
	g.wantEvents("credential", "c.test", 2, "revoked pki/cert/"+unstored.text("serial_number"), "key-compromise", "certificate: (hidden)")

	g.set("pki/roles/leased", `{"allow_any_name": true, "key_type": "ec", "ttl": "1h", "generate_lease": true}`)
	leased := g.set("pki/issue/leased", `{"common_name": "d.test"}`).text("serial_number")
	g.set("sys/leases/revoke-prefix/pki/issue/leased", "")
	g.work(time.Second)
	g.wantEvents("credential.revoke", leased, 1, "names: d.test")

	last, err := g.send(g.ann, request{write, "pki/issue/web", `{"common_name": "e.test"}`})
	g.must(err)
	g.set("sys/identity/off/staff/ann", `{"service_credentials": true}`)
	g.wantEvents("credential.revoke", last.text("serial_number"), 1)

	g.set("pki/config/crl", `{"disable": "true", "expiry": "87600h"}`)
	g.wantEvents("config", "config/crl", 1, "disable: true; expiry: 87600h")
}

func TestAuditEventsOfSSHCertificates(t *testing.T) {
	t.Parallel()
	g := newTarget(t)
	for _, noStore := range []bool{false, true} {
		id := fmt.Sprint("id-", noStore)
		g.set("ssh/roles/web", `{"key_type": "ca", "allow_user_certificates": true, "allowed_users": "*", "default_user": "deploy", "ttl": "1h",
			"key_id_format": %q, "no_store": %v}`, id, noStore)
		c := g.set("ssh/issue/web", `{"key_type": "ed25519"}`)
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(c.text("signed_key")))
		g.must(err)
		signed := key.(*ssh.Certificate)
		logged := strconv.FormatUint(signed.Serial, 10)
		g.wantEvents("credential.issue", logged, 1, "ssh/certs/"+c.text("serial_number"), "key_id: "+id, "names: deploy")
		if !noStore {
			g.set("ssh/revoke", `{"serial_number": %q}`, logged)
			g.wantEvents("credential.revoke", c.text("serial_number"), 1, "key_id: "+id, "owner: root")
			continue
		}
		g.set("ssh/revoke", `{"key_id": %q}`, id)
		g.set("ssh/revoke", `{"public_key": %q}`, c.text("signed_key"))
		g.wantEvents("credential", id, 2)
		g.wantEvents("credential", ssh.FingerprintSHA256(signed.Key), 2)
	}
}

// Of all requests of an ACME client, only the one that finalizes the order issues a credential.
func TestAuditEventsOfACME(t *testing.T) {
	t.Parallel()
	g := newTarget(t)
	const site = "https://conclave.test/v1/"
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	g.must(err)
	thumbprint, err := (&jose.JSONWebKey{Key: key.Public()}).Thumbprint(crypto.SHA256)
	g.must(err)
	host := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, path.Base(r.URL.Path)+"."+base64.RawURLEncoding.EncodeToString(thumbprint))
	}))
	defer host.Close()
	g.set("pki/config/cluster", `{"path": "%spki"}`, site)
	g.set("pki/config/acme", `{"enabled": "true", "default_directory_policy": "role:web", "eab_policy": "not-required",
		"challenge_permitted_ip_ranges": "127.0.0.1", "challenge_http_port": %d}`, host.Listener.Addr().(*net.TCPAddr).Port)
	g.wantEvents("config", "config/acme", 1, "eab_policy: not-required; enabled: true")

	account := ""
	post := func(url, payload string) (location string) {
		t.Helper()
		nonce, err := g.send(core.Caller{}, request{read, "pki/acme/new-nonce", ""})
		g.must(err)
		options := (&jose.SignerOptions{EmbedJWK: account == ""}).WithHeader("url", url).WithHeader("nonce", nonce.Raw().Header["Replay-Nonce"][0])
		if account != "" {
			options.WithHeader("kid", account)
		}
		signer, err := jose.NewSigner(jose.SigningKey{Algorithm: jose.ES256, Key: key}, options)
		g.must(err)
		signed, err := signer.Sign([]byte(payload))
		g.must(err)
		c, err := g.send(core.Caller{}, request{write, strings.TrimPrefix(url, site), signed.FullSerialize()})
		g.must(err)
		return http.Header(c.Raw().Header).Get("Location")
	}
	g.Audit.Entries = nil
	account = post(site+"pki/acme/new-account", "{}")
	order := post(site+"pki/acme/new-order", `{"identifiers": [{"type": "ip", "value": "127.0.0.1"}]}`)
	post(order+"/authorization/0/http-01", "{}")
	g.work(time.Second)
	leaf, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	g.must(err)
	csr, err := x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{IPAddresses: []net.IP{{127, 0, 0, 1}}}, leaf)
	g.must(err)
	for range 2 { // the second one repeats the response
		post(order+"/finalize", g.json(fields{"csr": base64.RawURLEncoding.EncodeToString(csr)}))
	}
	id := path.Base(account)
	g.wantEvents("credential", "", 1, "acme/"+id+" issued a credential: pki/cert/", "account: "+id, "names: 127.0.0.1")
	g.wantEvents("config", id, 1, "change: registered")
}
