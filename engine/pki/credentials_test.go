package pki

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"math/big"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"

	"github.com/conclave-secrets/conclave/engine"
	origin "github.com/conclave-secrets/conclave/internal/access/issued"
)

// credentials returns what an incident would find, and describes each as KIND NAME by ISSUER.
func (m checkedMount) credentials() (all []origin.Credential, described string) {
	m.Helper()
	m.core.Call(func(c *engine.Call) error {
		all = nil
		return m.backend.EachIssued(c, func(one origin.Credential) error {
			all = append(all, one)
			_, err := c.Record(engine.Path{"report"})
			return err
		})
	}).OK()
	var lines []string
	for _, one := range all {
		lines = append(lines, strings.Join(strings.Fields(string(one.Kind)+" "+one.ID+" by "+strings.TrimPrefix(string(one.Issuers), "service of ")), " "))
	}
	return all, strings.Join(lines, ", ")
}

func TestAnIncidentFindsAndRevokesWhatACallerHasObtained(t *testing.T) {
	m := newCheckedMount(t)
	m.write("roles/unstored", with(anyName, object{"no_store": true}))
	m.leaf("expired", "1s")
	m.write("revoke", object{"serial_number": numberOf(m.leaf("revoked", "1h"))})
	a := m.enableACME(newKey(t))
	anonymous := a.another().register()
	anonymous.finalize(anonymous.validatedFor("anonymous.example.com", ""), &x509.CertificateRequest{DNSNames: []string{"anonymous.example.com"}}, "")
	m.store.Advance(time.Minute)

	m.caller = "bob"
	eab := m.write("acme/new-eab", nil)
	m.write("acme/new-eab", nil)
	direct := m.leaf("direct", "1h")
	m.addIntermediate("sub", "root", nil)
	m.caller = ""
	secret, _ := base64.RawURLEncoding.DecodeString(eab.text("key"))
	a.kid = a.post("new-account", object{"externalAccountBinding": signJWS(t, jose.SigningKey{Algorithm: jose.HS256, Key: secret},
		object{"kid": eab.text("id"), "url": mountURL + "acme/new-account"}, jose.JSONWebKey{Key: a.key.Public()})}, "").location
	ordered := a.obtain(newKey(t), "")

	all, got := m.credentials()
	m.equal("unstored TLS certificate by, unused EAB key by bob, ACME account by bob, TLS certificate direct.example.com by bob, "+
		"TLS certificate 127.0.0.1 by bob, CA certificate sub by bob, CA certificate Test Root by ann", got)
	for _, one := range all[1:5] {
		m.core.Call(one.Revoke).OK()
	}
	_, got = m.credentials()
	m.equal("unstored TLS certificate by, CA certificate sub by bob, CA certificate Test Root by ann", got)
	m.equal("true true", m.isRevoked(direct, "root"), m.isRevoked(ordered, "root"))
	a.post("orders", nil, "unauthorized")

	m.core.Call(func(c *engine.Call) error { // they may be gone by the time of their revocation
		return errors.Join(c.DeleteRecord(accountPath(path.Base(a.kid))), c.DeleteRecord(engine.Path{certificateDir, string(serialOf(direct.SerialNumber))}))
	}).OK()
	for _, one := range all[2:4] {
		m.core.Call(one.Revoke).OK()
	}
}

func TestALoginLearnsWhoRequestedACertificateAndWhetherItIsRevoked(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("sub", "root", nil)
	valid, revoked, root := m.leaf("a", "1h"), m.leaf("b", "1h"), m.issuer("root")
	m.write("revoke", object{"serial_number": numberOf(revoked)})
	m.write("issuer/root/revoke", nil)
	withSerial := func(n *big.Int) *x509.Certificate {
		return m.parse(foreignCA(t, newKey(t), func(c *x509.Certificate) { c.SerialNumber = n }))
	}
	for i, c := range []struct {
		sent *x509.Certificate
		want string
	}{
		{valid, "service of ann false"}, {revoked, "service of ann true"}, {root, " true"}, {m.issuer("sub"), "service of ann false"},
		{withSerial(revoked.SerialNumber), " false"}, {withSerial(big.NewInt(1)), " false"},
		{withSerial(new(big.Int).SetBytes(slices.Repeat([]byte{1}, 2000))), " false"},
	} {
		var by origin.Chain
		var isRevoked bool
		m.core.Call(func(call *engine.Call) (err error) {
			by, isRevoked, err = m.backend.Certified(call, c.sent)
			return err
		}).OK()
		m.equal(fmt.Sprint(i, " ", c.want), i, string(by), isRevoked)
	}
}
