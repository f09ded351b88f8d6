package ssh

import (
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/testkit/testcleanup"
)

// listed decodes the KRL by PROTOCOL.krl, and reports whether it has a certificate or its key. TestKRLWithOpenSSH asks ssh-keygen.
func (ca *testCA) listed(cert *ssh.Certificate) (found bool) {
	ca.t.Helper()
	list := body(ca.Read("krl"))
	ca.Read("trust").Has("krl=" + base64.StdEncoding.EncodeToString([]byte(list)))
	take := func(from *string, n int) (head string) { head, *from = (*from)[:n], (*from)[n:]; return head }
	text := func(from *string) string { return take(from, int(binary.BigEndian.Uint32([]byte(take(from, 4))))) }
	if header := take(&list, 44); !strings.HasPrefix(header, "SSHKRL\n\x00\x00\x00\x00\x01") {
		ca.t.Fatalf("got the header %q", header)
	}
	for list != "" {
		kind, section := take(&list, 1), text(&list)
		key := text(&section)
		if kind == "\x02" {
			found = found || key == string(cert.Key.Marshal())
			continue
		}
		text(&section)
		if key == string(cert.SignatureKey.Marshal()) && take(&section, 1) == "\x20" {
			for serials := text(&section); serials != ""; {
				found = binary.BigEndian.Uint64([]byte(take(&serials, 8))) == cert.Serial || found
			}
		}
	}
	return found
}

func hexOf(cert *ssh.Certificate) string { return strconv.FormatUint(cert.Serial, 16) }

// wantStatus checks the status of certificates, and that the KRL agrees.
func (ca *testCA) wantStatus(want string, all ...*ssh.Certificate) {
	ca.t.Helper()
	for i, cert := range all {
		ca.Read("certs/" + hexOf(cert)).Has("status=" + want)
		if ca.listed(cert) != (want == "revoked") {
			ca.t.Errorf("certificate %d is %s, and the KRL disagrees", i, want)
		}
	}
}

func (ca *testCA) signed() (paths []string) {
	ca.Call(func(c *engine.Call) error {
		paths = nil
		return ca.backend.EachSigned(c, func(found issued.Credential) error {
			if found.Kind != kindImportedKey { // the tests import their CA key
				paths = append(paths, found.Path)
			}
			return nil
		})
	}).OK()
	return paths
}

func TestARevocationShowsInTheNextKRL(t *testing.T) {
	ca := newCA(t)
	_, leaked := testKey(t, 3)
	first, kept, ofLeaked := ca.certificate(ca.sign(nil)), ca.certificate(ca.sign(nil)), ca.sign(object{"public_key": leaked})
	old := issuerID(first.SignatureKey)
	byKey := ca.certificate(ofLeaked)
	ca.Write("issuers/"+ca.Write("issuers", nil).Get("issuer_id")+"/default", nil).OK()
	second := ca.certificate(ca.sign(nil))
	ca.wantStatus("valid", first, second, byKey)
	ca.Delete("issuers/" + old).OK()

	ca.Write("revoke", object{"serial_number": hexOf(first)[:2] + ":" + hexOf(first)[2:]}).OK()
	ca.wantStatus("revoked", first)
	ca.Write("revoke", object{"serial_number": fmt.Sprint(second.Serial)}).OK()
	ca.Write("revoke", object{"public_key": ofLeaked.Get("signed_key")}).OK()
	ca.wantStatus("revoked", first, second, byKey)
	ca.wantStatus("valid", kept)
	ca.sign(object{"public_key": leaked}).Invalid("this key is revoked")
	if got := ca.signed(); !slices.Equal(got, []string{"certs/" + hexOf(kept)}) {
		t.Errorf("got the valid certificates %v", got)
	}

	ca.Write("revoke", nil).Invalid("send either")
	ca.Write("revoke", object{"serial_number": "1", "public_key": leaked}).Invalid("send either")
	ca.Write("revoke", object{"serial_number": "z"}).Invalid("not a serial number")
	ca.Write("revoke", object{"public_key": "z"}).Invalid("not one SSH public key")

	ca.Call(func(c *engine.Call) error { return c.DeleteRecord(publicPath(old)) }).OK()
	ca.Write("revoke", object{"serial_number": hexOf(kept)}).OK()
	ca.Read("krl").Fails("a record in public is missing")
}

func TestASuspensionRevokesUserCertificatesButNotThoseOfHosts(t *testing.T) {
	ca := newCA(t)
	user, host := ca.certificate(ca.sign(nil)), ca.certificate(ca.sign(object{"cert_type": "host"}))
	ca.Read("certs/"+hexOf(host)).Has("cert_type=host", "requester=ann", "role=r")
	ca.Caller.DisplayName = "bob"
	other := ca.certificate(ca.sign(nil))
	ca.wantStatus("valid", user)
	ca.Suspended = []string{"ann"}
	ca.wantStatus("revoked", user)
	ca.wantStatus("valid", host, other)
	ca.Store.Advance(25 * time.Hour) // for hosts with slow clocks
	ca.wantStatus("revoked", user)
	ca.Store.Advance(time.Hour)
	if ca.listed(user) {
		t.Error("the KRL keeps a certificate long after its expiry")
	}
}

// Anyone can request the KRL, so its cost must not grow with the certificates.
func TestTheKRLIsComputedOnlyAfterAChangeOrFiveMinutes(t *testing.T) {
	ca := newCA(t)
	ca.Write("revoke", object{"serial_number": ca.sign(nil).Get("serial_number")}).OK()
	reads := func() int {
		probe := &enginetest.Probe{Tx: ca.Store.Begin(ca.Info.ID)}
		if _, err := ca.backend.krl(&engine.Call{Tx: probe, Mount: ca.Info}); err != nil {
			t.Fatal(err)
		}
		return probe.Calls
	}
	first := reads()
	ca.Store.Advance(rescanAfter)
	cached := reads()
	ca.Store.Advance(time.Second)
	if cached != 1 || reads() != first || first == 1 {
		t.Errorf("it read %d records at first, and then %d", first, cached)
	}
}

func TestARecordOutlivesItsCertificateByAWeek(t *testing.T) {
	ca := newCA(t)
	r := ca.sign(object{"ttl": "10m"})
	cert := ca.certificate(r)
	ca.Store.Advance(10*time.Minute - time.Second)
	ca.wantStatus("valid", cert)
	ca.Store.Advance(time.Second)
	ca.wantStatus("expired", cert)
	ca.List("certs").NotFound()
	if ca.signed() != nil {
		t.Error("an expired certificate counts as valid")
	}
	ca.Store.Advance(retention - time.Second)
	ca.Send(engine.VerbList, "certs", `{"expired": true}`).Has(`keys=["` + hexOf(cert) + `"]`)
	ca.Store.Advance(time.Second)
	ca.Read("certs/" + hexOf(cert)).NotFound()
	ca.Read("certs/z").Invalid("not a serial number")
}

// Time alone removes no revocation. A later revocation deletes it, unless the clocks are in doubt.
func TestOldRevocationsWaitForTheClocks(t *testing.T) {
	ca, rule := newCA(t), &testcleanup.Rule{Waits: true}
	revokeNew := func() *ssh.Certificate {
		cert := ca.certificate(ca.sign(object{"ttl": "10m"}))
		ca.Call(func(c *engine.Call) error {
			c.Tx = rule.On(c.Tx)
			_, err := revoke(c, &revokeRequest{Serial: engine.Text(hexOf(cert))})
			return err
		}).OK()
		return cert
	}
	old := revokeNew()
	ca.Store.Advance(retention + 2*time.Hour)
	recent := revokeNew()
	if !ca.listed(old) {
		t.Error("a revocation is deleted while clean-up waits")
	}
	rule.Waits = false
	ca.Store.Advance(retention - time.Hour)
	revokeNew()
	if ca.listed(old) || !ca.listed(recent) || !slices.Contains(rule.Deleted, serial(old.Serial).name()) {
		t.Errorf("the KRL has the old one: %v, the recent one: %v; logged: %v", ca.listed(old), ca.listed(recent), rule.Deleted)
	}
}

func TestCertificatesAreFoundByTextAndInPages(t *testing.T) {
	ca := newCA(t)
	ca.role(object{"allow_user_key_ids": true}).OK()
	_, otherKey := testKey(t, 3)
	ca.Caller.DisplayName = "requester"
	wanted := ca.sign(object{"valid_principals": "principal", "key_id": "label", "public_key": otherKey, "ttl": "1h"}).Get("serial_number")
	ca.Caller.DisplayName = "other"
	later := ca.sign(object{"ttl": "2h"}).Get("serial_number")
	for _, text := range []string{"requester", "principal", "label", ssh.FingerprintSHA256(ca.parse(otherKey))} {
		ca.Send(engine.VerbList, "certs", object{"search": text}).Warns().Has(`keys=["` + wanted + `"]`)
	}
	if got := ca.List("certs").Get("key_info"); !strings.Contains(got, `"key_id":"label"`) {
		t.Errorf("the list has no descriptions: %s", got)
	}
	ca.Send(engine.VerbList, "certs", object{"limit": 1}).Warns("more than 1 certificates").Has(`keys=["` + wanted + `"]`)
	number, _ := strconv.ParseUint(later, 16, 64)
	for _, after := range []string{wanted, strconv.FormatUint(number-1, 16)} {
		ca.Send(engine.VerbList, "certs", object{"limit": 1, "after": after}).Warns().Has(`keys=["` + later + `"]`)
	}
	ca.Send(engine.VerbList, "certs", object{"limit": -1}).Has(`keys=["` + wanted + `","` + later + `"]`)
	ca.Send(engine.VerbList, "certs", object{"after": "ffffffffffffffff"}).NotFound()
	ca.Send(engine.VerbList, "certs", object{"after": "z"}).Invalid("not a serial number")
}

func TestTheInventoryHasTheLastCertificateOfEachSubject(t *testing.T) {
	ca := newCA(t)
	sign := func(requester, kind, principal, ttl string) {
		ca.Caller.DisplayName = requester
		ca.sign(object{"cert_type": kind, "valid_principals": principal, "ttl": ttl}).OK()
	}
	for minutes := range 8 { // their serial numbers are in random order
		sign(fmt.Sprint("admin", minutes), "host", "a", fmt.Sprint(70+minutes, "m"))
	}
	for minutes := range 4 {
		sign("ann", "host", fmt.Sprint("h", minutes), fmt.Sprint(130+minutes, "m"))
	}
	sign("ann", "user", "root", "168h")
	sign("bob", "user", "root", "169h")
	sign("cat", "user", "root", "167h59m")
	now := ca.Now()
	for _, c := range []struct {
		from, to time.Duration
		limit    int
		want     string
	}{
		{0, 200 * time.Hour, 7, "a/admin7 h0/ann h1/ann h2/ann h3/ann root/ann root/bob false"},
		{0, 200 * time.Hour, 1, "a/admin7 true"},
		{131 * time.Minute, 132 * time.Minute, 9, "h1/ann h2/ann false"},
	} {
		got := ""
		ca.Call(func(call *engine.Call) error {
			found, more, err := ca.backend.Expiring(call, engine.ExpiryQuery{From: now.Add(c.from), To: now.Add(c.to), Limit: c.limit})
			got = ""
			for _, e := range found {
				got += e.Name + "/" + e.Owner + " "
			}
			got += fmt.Sprint(more)
			return err
		}).OK()
		if got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
	if found, _, err := ca.backend.Expiring(&engine.Call{Tx: ca.Store.Begin(ca.Info.ID)},
		engine.ExpiryQuery{From: now, To: now.Add(200 * time.Hour), Limit: 9, Authorities: true}); found != nil || err != nil {
		t.Errorf("got the CAs %v, %v", found, err)
	}
}
