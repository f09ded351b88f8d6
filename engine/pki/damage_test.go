package pki

import (
	"crypto/x509"
	"errors"
	"path"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

// damaged returns a copy of the mount in which a record has other fields, or is deleted if there are none.
func (m *testMount) damaged(record string, fields object) *testMount {
	m.Helper()
	copied := mountOn(m.TB, m.store.Fork())
	tx, at, stored := copied.store.Begin(enginetest.Mount), engine.Path(strings.Split(record, "/")), object{}
	_, err := engine.GetJSON(tx, at, &stored)
	if fields == nil {
		err = errors.Join(err, tx.DeleteRecord(at))
	} else {
		err = errors.Join(err, engine.PutJSON(tx, at, with(stored, fields)))
	}
	if err := errors.Join(err, tx.Commit()); err != nil {
		m.Fatal(err)
	}
	return copied
}

// A CA must not sign, or report a status, on the basis of a record that it cannot read.
func TestADamagedRecordFailsTheRequest(t *testing.T) {
	m := newMount(t)
	m.addIntermediate("sub", "root", object{"permitted_dns_domains": "example.com", "exclude_cn_from_sans": true})
	root, err := findIssuer(m.store.Begin(enginetest.Mount), "root")
	if err != nil {
		t.Fatal(err)
	}
	leaf, garbage := m.leaf("a", "1h"), []byte("garbage")
	issuer, key, cert := "issuer/"+root.ID, "key/"+root.KeyID, "cert/"+string(serialOf(leaf.SerialNumber))
	request := object{"common_name": "a.example.com", "key_ref": "root", "key_type": "ec", "certificate": foreignCA(t, newKey(t), nil),
		"csr": csrPEM(t, &x509.CertificateRequest{})}
	const signing = "issue/web sign-verbatim root/sign-intermediate root/sign-self-issued "
	for _, c := range []struct {
		record              string
		fields              object
		reads, writes, want string
	}{
		{issuer, object{"der": garbage}, "issuer/root crl ca", signing + "keys/generate/internal", "certificate of an issuer"},
		{"issuer/" + m.idOf("sub"), object{"chain": [][]byte{m.issuer("sub").Raw, garbage}}, "", "issuer/sub/issue/web", "chain of an issuer"},
		{key, object{"private": garbage}, "crl", signing + "root/generate/existing intermediate/cross-sign", "reading a private key"},
		{key, object{"public": garbage}, "key/root", "", "reading a stored key"},
		{key, nil, "crl", signing, "is missing"},
		{cert, object{"der": garbage}, cert + " certs/search", "", "stored certificate"},
		{"role/web", object{"policy_identifiers": []string{"x"}}, "", "issue/web sign/web", "stored policy identifier"},
		{"role/web", object{"key_usage": []string{"x"}}, "", "issue/web sign/web", "unknown value"},
		{"crl/" + root.authority(), nil, "crl", "", "no CRL state"},
		{"revoked/" + root.authority() + "/20400101/01-x-0", object{}, "crl", "", "reading a CRL entry"},
	} {
		broken := m.damaged(c.record, c.fields)
		for verb, paths := range map[engine.Verb]string{engine.VerbRead: c.reads, engine.VerbWrite: c.writes} {
			for path := range strings.FieldsSeq(paths) {
				if _, err := broken.try(verb, path, request); err == nil || !strings.Contains(err.Error(), c.want) {
					t.Errorf("%s, with %v in %s: got %v, want %q", path, c.fields, c.record, err, c.want)
				}
			}
		}
	}
	m.damaged("role/web", object{"allowed_ip_sans_cidr": []string{"x"}}).rejects("issue/web", object{"ip_sans": "10.0.0.1"}, "not allowed")
	m.equal("[]", found(m, m.damaged(cert, nil).read("certs/search", object{"name": "a.example.com"})))
}

func TestADamagedRecordFailsACME(t *testing.T) {
	a := newMount(t).enableACME(newKey(t)).register()
	a.post(a.orderOf(loopback...)+"/authorization/0/http-01", object{}, "")
	for reason, want := range map[string]string{a.wakes[0].For: "must have networks", wakeChallenge + "/x": "name of a challenge"} {
		broken := a.damaged("config/acme", object{"challenge_excluded_ip_ranges": []string{"x"}})
		if err := broken.backend.Wake(broken.call(broken.store.Begin(enginetest.Mount), new(engine.Answers)), reason); err == nil ||
			!strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	broken := a.damaged("acme/account/"+path.Base(a.kid), object{"key": []byte("garbage")})
	byKey := &acmeClient{a.testMount, a.key, a.directory, ""}
	for resource, jws := range map[string]flattenedJWS{"orders": a.signed("orders", nil), "new-account": byKey.signed("new-account", object{})} {
		if _, err := broken.try(engine.VerbWrite, "acme/"+resource, jws); err == nil || !strings.Contains(err.Error(), "key of an ACME account") {
			t.Errorf("%s: got %v", resource, err)
		}
	}
}

func TestASerialNumberIsNeverUsedTwice(t *testing.T) {
	m := newMount(t)
	tx := m.store.Begin(enginetest.Mount)
	r, err := findCertificate(tx, serialOf(m.issuer("root").SerialNumber))
	if err != nil {
		t.Fatal(err)
	}
	if err := r.add(m.call(tx, nil)); err == nil || !strings.Contains(err.Error(), "is in use") {
		t.Errorf("got %v", err)
	}
}
