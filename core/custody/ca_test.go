package custody

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/seal"
)

func newAuthority(t *testing.T, now time.Time) *Authority {
	t.Helper()
	a, err := NewAuthority(rand.Reader, seal.ClusterID{1}, now)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// signed returns a certificate for n1 from a CA.
func signed(t *testing.T, a *Authority, now time.Time, addresses ...string) *x509.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	text, err := a.Sign("n1", key.Public(), addresses, now)
	if err != nil {
		t.Fatal(err)
	}
	return parsed(t, text)
}

func parsed(t *testing.T, text []byte) *x509.Certificate {
	t.Helper()
	block, _ := pem.Decode(text)
	if block == nil {
		t.Fatal("the certificate is not PEM")
	}
	c, err := x509.ParseCertificate(block.Bytes)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// Nodes whose clocks are up to an hour behind accept a new certificate and a new CA. No node accepts an expired one.
func TestTimesOfCertificates(t *testing.T) {
	now := today
	a := newAuthority(t, now)
	roots := x509.NewCertPool()
	roots.AddCert(a.Certificate)
	c := signed(t, a, now)
	for _, at := range []struct {
		after time.Duration
		good  bool
	}{{-24*time.Hour - time.Second, false}, {-24 * time.Hour, true}, {0, true}, {NodeLife, true}, {NodeLife + time.Second, false}} {
		if _, err := c.Verify(x509.VerifyOptions{Roots: roots, CurrentTime: now.Add(at.after)}); (err == nil) != at.good {
			t.Errorf("%v after it was made: %v, want it believed: %v", at.after, err, at.good)
		}
	}
}

// A node renews its certificate before its attestation of membership expires. One without an attestation is replaced immediately.
func TestWhenNodesAreVouchedForAgain(t *testing.T) {
	a := newAuthority(t, today)
	c := signed(t, a, today)
	if at := VouchTime(c); !at.After(today) || !at.Before(today.Add(VouchedFor)) {
		t.Errorf("a new certificate is replaced at %v, want between %v and %v later", at, today, VouchedFor)
	}
	if at := VouchTime(a.Certificate); at.After(today) {
		t.Errorf("one without that word is replaced at %v, want at once", at)
	}
}

// A certificate names each host at which the node is reached, and localhost. An address without a host adds no name.
func TestHostsInCertificates(t *testing.T) {
	c := signed(t, newAuthority(t, today), today, "api.example.org:8200", "192.0.2.7:8201", "[2001:db8::7]:8201", ":8200", "no port")
	for host, good := range map[string]bool{
		"api.example.org": true, "192.0.2.7": true, "2001:db8::7": true, "localhost": true, "127.0.0.1": true, "::1": true, "n1.node.conclave": true,
		"n2.node.conclave": false, "example.org": false, "192.0.2.8": false, "no port": false,
	} {
		if err := c.VerifyHostname(host); (err == nil) != good {
			t.Errorf("%s: %v, want it to be a name of the node: %v", host, err, good)
		}
	}
	if len(c.DNSNames) != 3 || len(c.IPAddresses) != 4 {
		t.Errorf("it names %q and %v, want three names and four addresses", c.DNSNames, c.IPAddresses)
	}
}

// Neither the CA nor a node can issue an intermediate CA.
func TestOnlyTheAuthorityCertifies(t *testing.T) {
	a := newAuthority(t, today)
	if c := a.Certificate; !c.IsCA || c.MaxPathLen != 0 || !c.MaxPathLenZero {
		t.Errorf("the authority is one: %v, with a path of %d below it", c.IsCA, c.MaxPathLen)
	}
	if c := signed(t, a, today); c.IsCA || c.KeyUsage&x509.KeyUsageCertSign != 0 {
		t.Error("a node may certify others")
	}
}

// A CA renews only the node certificates that it signed, not those of another CA with the same name.
func TestWhatAnAuthorityRenews(t *testing.T) {
	a, other := newAuthority(t, today), newAuthority(t, today)
	own := signed(t, a, today)
	text, err := a.Renew(own, today.Add(time.Hour))
	if err != nil {
		t.Fatal(err)
	}
	if again := parsed(t, text); !again.NotAfter.Equal(own.NotAfter.Add(time.Hour)) || again.SerialNumber.Sign() <= 0 {
		t.Errorf("renewed an hour later, it ends at %v with the number %v, and ended at %v before", again.NotAfter, again.SerialNumber, own.NotAfter)
	}
	for name, c := range map[string]*x509.Certificate{"of another authority": signed(t, other, today), "its own": a.Certificate} {
		if _, err := a.Renew(c, today); !errors.Is(err, ErrNotIssued) {
			t.Errorf("%s: got %v, want %v", name, err, ErrNotIssued)
		}
	}
}

// If the random source fails, no CA, certificate or gossip key is created, not even a weak one.
func TestKeysNeedRandomness(t *testing.T) {
	scarce := func(n int64) io.Reader { return io.LimitReader(rand.Reader, n) }
	var a *Authority
	for n := int64(0); a == nil; n++ {
		made, err := NewAuthority(scarce(n), seal.ClusterID{1}, today)
		if err != nil {
			continue
		}
		a = made
		if n < gossipKeySize+16 { // the gossip key, and a serial number
			t.Errorf("%d random bytes were enough for an authority", n)
		}
	}
	a.rand = scarce(15)
	if _, err := a.Sign("n1", a.Certificate.PublicKey, nil, today); err == nil {
		t.Error("a certificate has a serial number that was not drawn")
	}
	r := ringOf(t, GossipKeyLife, "n1")
	if err := r.Take(DrawNext, []string{"n1"}, nil, scarce(gossipKeySize-1), today); err == nil || r.Next != nil {
		t.Errorf("drawing a gossip key ends with %v, and the next one is %v", err, r.Next)
	}
}
