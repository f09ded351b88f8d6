package ssh

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

func TestNoStore(t *testing.T) {
	ca := newCA(t)
	ca.role(object{"no_store": true}).OK()
	ca.Read("roles/r").Has("no_store=true")
	first, second := ca.certificate(ca.sign(nil)), ca.certificate(ca.sign(nil))
	if first.Serial == second.Serial || first.Serial == 0 {
		t.Errorf("got the serial numbers %d and %d", first.Serial, second.Serial)
	}
	ca.Write("revoke", object{"serial_number": hexOf(first)}).Invalid("if its role has no_store")
	ca.Write("revoke", object{"key_id": first.KeyId}).OK()
	if !strings.Contains(body(ca.Read("krl")), first.KeyId) {
		t.Error("the KRL lacks the key id")
	}
	ca.sign(nil).Invalid("is revoked, so hosts would reject")
}

func TestRevokingAKeyIDCoversStoredCertificates(t *testing.T) {
	ca := newCA(t)
	cert := ca.certificate(ca.sign(nil))
	ca.Write("revoke", object{"key_id": "a\x00b"}).Invalid("no control character")
	ca.Write("revoke", object{"key_id": cert.KeyId, "serial_number": hexOf(cert)}).Invalid("send either")
	ca.Write("revoke", object{"key_id": "userpass-ann"}).Warns("exactly this key id")
	ca.Write("revoke", object{"key_id": cert.KeyId}).Warns()
	ca.Read("certs/" + hexOf(cert)).Has("status=revoked")
}

// A revocation's report names a role until the last certificate that it may have signed without a record has expired.
func TestReportsNameRolesThatHadNoStore(t *testing.T) {
	for name, change := range map[string]func(*testCA) *testmount.Reply{
		"deleted":  func(ca *testCA) *testmount.Reply { return ca.Delete("roles/r") },
		"replaced": func(ca *testCA) *testmount.Reply { return ca.role(nil) },
		"shortened first": func(ca *testCA) *testmount.Reply {
			ca.role(object{"no_store": true, "max_ttl": "1m"}).OK()
			return ca.role(nil)
		},
	} {
		ca := newCA(t)
		want := func(when string, paths ...string) {
			if got := ca.signed(); !slices.Equal(got, paths) {
				t.Errorf("%s, %s: got %v, want %v", name, when, got, paths)
			}
		}
		ca.role(object{"no_store": true, "max_ttl": "1h"}).OK()
		ca.sign(nil).OK()
		want("before", "roles/r")
		change(ca).OK()
		ca.Store.Advance(59 * time.Minute)
		want("while it is valid", "roles/r")
		ca.Store.Advance(2 * time.Minute)
		want("after its expiry")
	}
}
