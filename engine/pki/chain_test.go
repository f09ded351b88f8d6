package pki

import (
	"bytes"
	"crypto"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"math/big"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

func (m checkedMount) failures(authorities bool) (all []string) {
	m.Helper()
	m.core.Call(func(c *engine.Call) error {
		found, _, err := m.backend.Expiring(c, engine.ExpiryQuery{From: m.now(), To: m.now().Add(100 * time.Hour), Limit: 9, Authorities: authorities})
		all = nil
		for _, e := range found {
			all = append(all, strings.TrimSuffix(e.Name+": "+e.Failure, ": "))
		}
		return err
	}).OK()
	return all
}

func TestARevokedParentStopsItsWholeChain(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("top", "root", nil)
	m.addIntermediate("sub", "top", object{"ttl": "300d"})
	m.write("config/issuers", object{"default": "sub"})
	status := "cert/" + numberOf(m.leaf("a", "1h"))
	m.has(m.read(status, nil), "renew_early=<nil>")
	m.write("issuer/top/revoke", nil)
	m.rejects("issue/web", object{"common_name": "a.example.com"}, `the CA "top" is revoked`)
	m.has(m.read(status, nil), "renew_early=true", "revocation_time=0")
	m.equal("[a:issuer-revoked]", found(m.testMount, m.read("certs/search", object{"name": "a.example.com"})))
	m.equal(`[a.example.com: the CA "top" is revoked] [sub: the CA "top" is revoked]`, m.failures(false), m.failures(true))
	m.has(result{object: m.must(engine.VerbList, "issuers", nil).object["key_info"].(object)[m.idOf("sub")].(object)}, "chain_broken=true")

	m.write("config/issuers", object{"default": "root"})
	m.store.Advance(time.Second)
	m.has(m.read("cert/"+numberOf(m.leaf("a", "1h")), nil), "renew_early=<nil>")
	m.equal("[a.example.com] []", m.failures(false), m.failures(true))
}

// A certificate from a CA that is then revoked is of no use to its server, which must therefore keep its old one.
func TestAReplacementNeedsAnIntactChain(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("sub", "root", nil)
	m.leaf("a", "1h")
	m.write("early-renewals/7", object{"all": true})
	m.store.Advance(time.Minute)
	m.write("issuer/sub/issue/web", object{"common_name": "a.example.com"})
	m.write("issuer/sub/revoke", nil)
	m.has(m.write("early-renewals/7/revoke", nil), "revoked=0", "pending=1")
}

func TestAParentThatExpiresFirstIsReported(t *testing.T) {
	m := newCheckedMount(t)
	m.addIntermediate("top", "root", object{"ttl": "10h"})
	m.patch("issuer/top", object{"leaf_not_after_behavior": "permit"})
	m.addIntermediate("sub", "top", nil)
	m.write("config/issuers", object{"default": "sub"})
	request := object{"common_name": "a.example.com"}
	status := "cert/" + m.warns(m.write("issue/web", request), `when the CA "top" expires`).text("serial_number")
	m.equal("top-72 a-62 false", m.inventory(engine.ExpiryQuery{To: m.now().Add(100 * time.Hour)}))
	m.has(m.read(status, nil), "renew_early=<nil>") // a new one would be no better
	m.write("config/issuers", object{"default": "root"})
	m.has(m.read(status, nil), "renew_early=true")

	m.store.Advance(11 * time.Hour)
	m.rejects("issuer/sub/issue/web", request, `the CA "top" expired`)
	m.equal("[a:issuer-expired]", found(m.testMount, m.read("certs/search", object{"name": "a.example.com"})))
}

func TestAFormerRootIsListedWhileACertificateDependsOnIt(t *testing.T) {
	m := newCheckedMount(t)
	q := engine.ExpiryQuery{To: m.now().Add(4000 * 24 * time.Hour), Authorities: true}
	m.write("root/generate/internal", with(ecRoot, object{"issuer_name": "old", "common_name": "old", "ttl": "100d"}))
	current := m.inventory(q)
	sign := func() string {
		return m.write("issuer/old/sign-intermediate", object{"common_name": "sub", "ttl": "10d", "csr": csrPEM(t, &x509.CertificateRequest{})}).text("serial_number")
	}
	if strings.Contains(current, "old") {
		t.Errorf("a root that has signed nothing is listed: %s", current)
	}
	number := sign()
	m.equal("old "+current, m.inventory(q))
	m.write("revoke", object{"serial_number": number})
	m.equal(current, m.inventory(q))
	sign()
	m.store.Advance(11 * 24 * time.Hour)
	m.equal(current, m.inventory(q))
	sign()
	m.patch("issuer/old", object{"usage": "crl-signing"})
	m.equal("old "+current, m.inventory(q))
	m.write("issuer/old/revoke", nil)
	m.equal(current, m.inventory(q))
}

func TestACertificateWithANegativeSerialNumberIsListedAndRevoked(t *testing.T) {
	m := newCheckedMount(t)
	root := m.write("root/generate/exported", with(ecRoot, object{"issuer_name": "old"}))
	b, err := parseBundle("private_key", engine.Text(root.text("private_key")))
	if err != nil {
		t.Fatal(err)
	}
	for _, number := range []int64{-0x1234, 0x1234} {
		der := signedWithSerial(t, number, &x509.Certificate{Subject: pkix.Name{CommonName: "a.example.com"}, NotBefore: m.now(),
			NotAfter: m.now().Add(time.Hour)}, m.issuer("old"), b)
		m.write("revoke", object{"certificate": toPEM(certificateBlock, der)})
		if c := m.parse(toPEM(certificateBlock, der)); c.SerialNumber.Int64() != number || !lists(m.crl("old"), c) {
			t.Errorf("the CRL lacks %v", c.SerialNumber)
		}
	}
	m.has(m.must(engine.VerbList, "certs/revoked", nil), "keys=[-12:34 12:34]")
	if c := m.parse(m.read("cert/-12:34", nil).text("certificate")); c.SerialNumber.Sign() >= 0 {
		t.Errorf("got the certificate %v", c.SerialNumber)
	}
}

// signedWithSerial changes the serial number after encoding, because package x509 creates no certificate with a negative one.
func signedWithSerial(t *testing.T, number int64, template, parent *x509.Certificate, b bundle) []byte {
	template.SerialNumber = big.NewInt(0x1234)
	der, err := x509.CreateCertificate(rand.Reader, template, parent, newKey(t).Public(), b.keys[0])
	if err != nil {
		t.Fatal(err)
	}
	var c struct {
		Content, Algorithm asn1.RawValue
		Signature          asn1.BitString
	}
	_, errDecode := asn1.Unmarshal(der, &c)
	encoded, errNumber := asn1.Marshal(number)
	c.Content.FullBytes = bytes.Replace(c.Content.FullBytes, []byte{2, 2, 0x12, 0x34}, encoded, 1)
	signature, errSign := crypto.SignMessage(b.keys[0], rand.Reader, c.Content.FullBytes, crypto.SHA256)
	c.Signature = asn1.BitString{Bytes: signature, BitLength: 8 * len(signature)}
	der, err = asn1.Marshal(c)
	if err := errors.Join(errDecode, errNumber, errSign, err); err != nil {
		t.Fatal(err)
	}
	return der
}
