package integration_test

import (
	"crypto/x509"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// enableIntermediate mounts a CA that the mount at pki has signed, and returns its certificate.
func (m movable) enableIntermediate(path string) any {
	m.Write("sys/mounts/"+path, `{"type": "pki"}`)
	csr := coretest.Data(m.T, m.Write(path+"/intermediate/generate/internal", `{"common_name": "x", "key_type": "ec"}`))["csr"]
	signed := coretest.Data(m.T, m.Write("pki/root/sign-intermediate", fmt.Sprintf(`{"csr": %q, "common_name": %q, "ttl": "100h"}`, csr, path)))["certificate"]
	m.Write(path+"/intermediate/set-signed", fmt.Sprintf(`{"certificate": %q}`, signed))
	m.Write(path+"/roles/web", `{"allow_any_name": true, "key_type": "ec", "ttl": "24h"}`)
	return signed
}

func TestARevokedCAStaysRevokedWhenItsParentIsDisabled(t *testing.T) {
	for revoked, stopped := range map[string]string{"intermediate": "bad", "root": "bad good"} {
		t.Run(revoked, func(t *testing.T) {
			m := newMovable(t, fsm.FeatureLevel)
			m.enableCA()
			bad, good := m.enableIntermediate("bad"), m.enableIntermediate("good")

			// A mount that only has a copy of a certificate cannot stop its CA.
			m.Write("sys/mounts/copy", `{"type": "pki"}`)
			ids := coretest.Data(t, m.Write("copy/issuers/import/cert", fmt.Sprintf(`{"pem_bundle": %q}`, good)))["imported_issuers"]
			m.Write(fmt.Sprintf("copy/issuer/%s/revoke", ids.([]any)[0]), `{}`)
			m.change("copy", "")
			m.issue("good")

			if revoked == "root" {
				m.Write("pki/issuer/default/revoke", `{}`)
			} else {
				m.Write("pki/revoke", fmt.Sprintf(`{"certificate": %q}`, bad))
			}
			said := m.change("pki", "", `CA bad/issuers: the revocation by pki/ is now recorded here, for "bad"`)
			if strings.Count(said, "CA pki/issuers") != 1 || strings.Count(said, "recorded here") != len(strings.Fields(stopped)) {
				t.Errorf("got %s", said)
			}
			for _, path := range []string{"bad", "good"} {
				if strings.Contains(stopped, path) {
					m.MustFail(m.Root, engine.VerbWrite, path+"/issue/web", `{"common_name": "a.example.com"}`)
				} else {
					m.issue(path)
				}
			}
		})
	}
}

func TestTheCRLOfARestoredMountHasAHigherNumber(t *testing.T) {
	m := newMovable(t, fsm.FeatureLevel)
	m.enableCA()
	crl := func() *x509.RevocationList {
		list, err := x509.ParseRevocationList(m.fetch("GET", "/v1/pki/crl", "", nil))
		if err != nil {
			t.Fatal(err)
		}
		return list
	}
	_, serial := m.issue("pki")
	image := m.Snapshot()
	m.Advance(time.Minute)
	m.Write("pki/revoke", `{"serial_number": "`+serial+`"}`)
	last := crl()
	m.change("pki", "")
	m.await("the end of the mount", m.purged)
	m.Advance(time.Minute)
	m.Restore(image)
	m.await("a higher CRL number", func() bool { return crl().Number.Cmp(last.Number) > 0 })
	if got := crl().ThisUpdate; !got.After(last.ThisUpdate) {
		t.Errorf("the CRL is from %v, and the last one from %v", got, last.ThisUpdate)
	}
}

func TestARevokedCAStaysRevokedWhenItsSignerIsDeleted(t *testing.T) {
	for _, path := range []string{"pki/issuer/default", "pki/root"} {
		t.Run(path, func(t *testing.T) {
			m := newMovable(t, fsm.FeatureLevel)
			m.enableCA()
			m.enableIntermediate("good")
			m.Write("pki/revoke", fmt.Sprintf(`{"certificate": %q}`, m.enableIntermediate("bad")))
			m.Must(m.Root, engine.VerbDelete, path, "")
			m.MustFail(m.Root, engine.VerbWrite, "bad/issue/web", `{"common_name": "a.example.com"}`)
			m.change("pki", "")
			m.MustFail(m.Root, engine.VerbWrite, "bad/issue/web", `{"common_name": "a.example.com"}`)
			m.issue("good")
		})
	}
}
