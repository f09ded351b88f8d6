package process_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testacme"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// The leader is killed when Pebble has accepted its order, before it learns of that. The next leader finds the order, and finishes it with
// BIND. The agent and 'run' deliver the certificate, and the agent its renewal.
func TestPublicCertificateOutlastsItsLeader(t *testing.T) {
	t.Parallel()
	bind := testacme.StartBIND(t)
	ca, err := testacme.StartCA("127.0.0.1:0", bind)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(ca.Stop)
	m := newProductionMachine(t, 3, "")
	m.file("ca.pem", ca.TrustedCA)
	m.file("eab", testacme.EABKey+"\r\n")
	m.file("tsig", testacme.TSIGSecret+"\n")
	const command = "pki-external-ca "
	m.root.input(`path "pki-external-ca/data/web/*" { capabilities = ["read"] }`).shows("policy write web -")
	m.root.shows("secrets enable pki-external-ca")
	m.root.shows(command + "account write pebble --directory-url " + ca.Directory + " --trusted-ca @" + m.path("ca.pem") +
		" --eab-kid " + testacme.EABKeyID + " --eab-key @" + m.path("eab"))
	m.root.shows(command + "rfc2136 write bind --identifiers example.com,*.example.com --nameserver " + bind +
		" --tsig-key-name acme --propagation-delay 1s --tsig-secret @" + m.path("tsig"))
	m.root.shows(command + "role write web --acme-account-name pebble --allowed-domains example.com --allowed-domain-options bare_domains,wildcards")

	accepted, killed := make(chan struct{}), make(chan struct{})
	release := sync.OnceFunc(func() { close(killed) })
	defer release()
	intercept := func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if r.URL.Path != testacme.OrderPath || ca.Orders.Load() > 0 {
			serve(w, r)
			return
		}
		serve(httptest.NewRecorder(), r)
		if ca.Orders.Load() > 0 { // Pebble rejects some nonces on purpose
			close(accepted)
			<-killed
		}
		w.WriteHeader(http.StatusServiceUnavailable)
	}
	ca.Intercept.Store(&intercept)
	m.root.shows(command + "certificate order web shop --identifiers example.com,*.example.com")
	select {
	case <-accepted:
	case <-testwait.Context(t).Done():
		t.Fatal("the CA got no order")
	}
	leader, err := m.cluster.Leader(testwait.Context(t))
	if err != nil || leader.Kill() != nil {
		t.Fatalf("killing the leader: %v", err)
	}
	release()

	testmanual.Open(t, "docs/guides/public-certificates.md").Cat("tls.tmpl").Save(testmanual.Notepad, m.dir, "tls.tmpl")
	testwait.For(t, "the certificate is issued, and its records are removed", func(context.Context) error {
		status := m.root.run(strings.Fields(command + "certificate status web shop --field state")...)
		left, err := testacme.TXT(bind, "_acme-challenge.example.com")
		if err == nil && (strings.TrimSpace(status.out) != "issued" || left != nil) {
			err = errors.New(status.out + status.err)
		}
		return err
	})
	if ca.Orders.Load() != 1 || ca.Finalized.Load() != 1 {
		t.Errorf("the CA has %d orders and %d certificates", ca.Orders.Load(), ca.Finalized.Load())
	}
	m.start("--template", "tls.tmpl:tls.pem")
	first := m.awaits("tls.pem", "^-----BEGIN CERTIFICATE")
	m.root.run("run", "KEY=/pki-external-ca/data/web/shop#private_key", "--", "printenv", "KEY").wants(t, 0, "BEGIN PRIVATE KEY")
	m.root.shows(command + "certificate renew web shop")
	for _, text := range []string{first, m.awaits("tls.pem", "^-----BEGIN CERTIFICATE", first)} {
		if _, err := tls.X509KeyPair([]byte(text), []byte(text)); err != nil {
			t.Errorf("the agent's file: %v", err)
		}
	}
	m.root.run("read", "pki-external-ca/data/web/shop", "--field", "version").wants(t, 0, "2")
	m.root.run(strings.Fields(command+"certificate list web")...).wants(t, 0, "shop", "issued")

	m.root.shows("insight set-expiry secret/app/db " + time.Now().AddDate(0, 0, 9).Format(time.DateOnly))
	m.root.run("insight", "set-expiry", "app/db", "soon").wants(t, 1, "not a date")
	var inventory struct {
		Credentials struct {
			Rows []struct{ Path, State, Renewer string }
		}
	}
	if err := json.Unmarshal([]byte(m.root.shows("expiry --format json")), &inventory); err != nil || !slices.Equal(inventory.Credentials.Rows,
		[]struct{ Path, State, Renewer string }{{"secret/app/db", "expiring", ""}, {"auth/approle/role/web", "valid", ""},
			{"pki-external-ca/certificates/web/shop", "valid", "cluster"}}) {
		t.Errorf("the inventory is %+v: %v", inventory, err)
	}
}
