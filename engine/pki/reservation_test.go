package pki

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/base64"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

const sourceURL = "https://vault.example/v1/pki/"

// A migrated CA is the root "Old Root" of another mount, whose key is called old-key.
type migrated struct {
	id, key string
	leaf    result
}

// migrateFrom gives source a root and a certificate, and m that root without its key.
func (m *testMount) migrateFrom(source *testMount) migrated {
	root := source.write("root/generate/exported", object{"common_name": "Old Root", "key_type": "ec", "ttl": "8760h"})
	old := migrated{root.text("issuer_id"), root.text("private_key"),
		source.write("issuer/"+root.text("issuer_id")+"/issue/web", object{"common_name": "old.example.com"})}
	m.write("issuers/import/cert", object{"pem_bundle": root.text("certificate"), "issuer_id": old.id})
	m.write("issuer/"+old.id+"/reservation", object{"source": sourceURL, "key_name": "old-key"})
	return old
}

// No other key gets the names of a CA that has stayed at the source, until they are released.
func TestReservedNames(t *testing.T) {
	m := newMount(t)
	old := m.migrateFrom(newMount(t))
	same, key := object{"common_name": "old root", "key_type": "ec"}, object{"key_name": "old-key", "key_type": "ec"}
	m.rejects("root/generate/internal", same, "conclave api delete pki/issuer/"+old.id+"/reservation")
	m.rejects("intermediate/generate/internal", same, sourceURL)
	m.rejects("keys/generate/internal", key, sourceURL)
	csr := m.write("intermediate/generate/internal", object{"common_name": "New", "key_type": "ec"}).text("csr")
	signed := object{"certificate": m.write("root/sign-intermediate", object{"csr": csr, "common_name": "Old Root"}).text("certificate")}
	m.rejects("intermediate/set-signed", signed, sourceURL)
	m.rejects("issuer/root/reservation", object{"source": sourceURL}, "nothing to reserve")
	m.rejects("issuer/"+old.id+"/reservation", object{"source": "https://ann:secret@vault.example"}, "without credentials")

	m.must(engine.VerbDelete, "issuer/"+old.id+"/reservation", nil)
	m.write("issuer/"+old.id+"/reservation", object{"source": sourceURL, "key_name": "old-key"}) // as the next migration may
	m.write("intermediate/set-signed", signed)
	m.write("keys/generate/internal", key)
	m.rejects("revoke", object{"certificate": old.leaf.text("certificate")}, sourceURL+"revoke")
}

// No route reports a revocation that no CRL can show. Those of the source are kept, and are in the CRL once the key is here.
func TestRevocationNeedsTheKey(t *testing.T) {
	m, source := newMount(t), newMount(t)
	old := m.migrateFrom(source)
	serial := object{"serial_number": old.leaf.text("serial_number")}
	m.write("certs/import", object{"certificate": old.leaf.text("certificate")})
	m.rejects("certs/import", object{"certificate": source.write("issue/web", object{"common_name": "a.example.com"}).text("certificate")}, "no issuer")
	m.rejects("revoke", serial, sourceURL+"revoke")
	m.rejects("revoke-with-key", object{"certificate": old.leaf.text("certificate"), "private_key": old.leaf.text("private_key")}, sourceURL+"revoke")
	m.rejects("issuer/"+old.id+"/revoke", nil, sourceURL+"issuer/"+old.id+"/revoke")
	m.store.Advance(time.Minute)
	m.write("early-renewals/all", object{"certificate_name": "old.example.com"})
	if got := m.write("early-renewals/all/revoke", object{"include_pending": true}); got.text("revoked") != "0" || got.text("pending") != "1" {
		t.Errorf("an early renewal: %v, want one pending", got.object)
	}

	key := newKey(t)
	csr := toPEM(csrBlock, csrDER(t, key, &x509.CertificateRequest{Subject: pkix.Name{CommonName: "b.example.com"}}))
	gone := source.write("issuer/"+old.id+"/sign/web", object{"csr": csr})
	m.write("certs/import", object{"certificate": gone.text("certificate")})
	request := object{"certificate": base64.RawURLEncoding.EncodeToString(m.parse(gone.text("certificate")).Raw)}
	if got := m.enableACME(key).post("revoke-cert", request, "unauthorized").Detail; !strings.Contains(got, sourceURL+"revoke") {
		t.Errorf("over ACME: %s", got)
	}
	at := m.now().Add(-time.Second)
	m.write("certs/import", object{"certificate": gone.text("certificate"), "revocation_time": at.Unix()})
	m.write("keys/import", object{"pem_bundle": old.key, "key_name": "old-key"})
	m.write("revoke", serial)
	entries := m.crl(old.id).RevokedCertificateEntries
	if len(entries) != 2 || !slices.ContainsFunc(entries, func(e x509.RevocationListEntry) bool { return e.RevocationTime.Equal(at) }) {
		t.Errorf("the CRL has %v, want two entries, one of them from %v", entries, at)
	}
}

// An issuer that the source has revoked stays revoked when its key arrives.
func TestImportedRevocationOfAnIssuer(t *testing.T) {
	m := newMount(t)
	old := m.migrateFrom(newMount(t))
	m.write("certs/import", object{"certificate": m.read("issuer/"+old.id, nil).text("certificate"), "revocation_time": 1})
	m.write("keys/import", object{"pem_bundle": old.key})
	m.rejects("issuer/"+old.id+"/issue/web", object{"common_name": "a.example.com"}, "is revoked")
}
