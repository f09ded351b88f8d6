//go:build unix

package pkicmd

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/json"
	"encoding/pem"
	"errors"
	"math/big"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/internal/command/renewal"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A scriptedCA signs any request, with the age that a test needs. Its role "rsa" takes only RSA keys, and "none" takes none.
// internal/e2e/differential runs the command against the real engine.
type scriptedCA struct {
	conclavev1.UnimplementedPathsServer
	age    atomic.Int64 // of the next certificates, which live for 90 minutes
	issued atomic.Int64
}

func (s *scriptedCA) CallOnce(_ context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	var body struct{ CSR, Renewer string }
	if err := json.Unmarshal(r.GetBody(), &body); err != nil || body.Renewer != "conclave pki renew" {
		return nil, errors.Join(err, errors.New("no renewer"))
	}
	block, _ := pem.Decode([]byte(body.CSR))
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err != nil || r.GetPath() == "pki/sign/none" || r.GetPath() == "pki/sign/rsa" && csr.PublicKeyAlgorithm != x509.RSA {
		return nil, clitest.Refuse(codes.InvalidArgument, conclavev1.Reason_REASON_INVALID)
	}
	signer, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, err
	}
	start := time.Now().Add(-time.Duration(s.age.Load()))
	der, err := x509.CreateCertificate(rand.Reader, &x509.Certificate{Subject: csr.Subject, DNSNames: csr.DNSNames, IPAddresses: csr.IPAddresses,
		NotBefore: start, NotAfter: start.Add(90 * time.Minute)}, &x509.Certificate{Subject: pkix.Name{CommonName: "CA"}}, csr.PublicKey, signer)
	if err != nil {
		return nil, err
	}
	s.issued.Add(1)
	data, err := json.Marshal(map[string]string{"certificate": string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}))})
	return &conclavev1.CallPathResponse{Data: data}, err
}

func (s *scriptedCA) Call(ctx context.Context, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
	return s.CallOnce(ctx, r)
}

// writeSelfSignedCA does what "openssl req -x509" does, with the key of the present files.
func writeSelfSignedCA(t *testing.T, name, cert, key string) {
	pair, err := tls.LoadX509KeyPair(cert, key)
	if err != nil {
		t.Fatal(err)
	}
	c := &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: time.Now(), NotAfter: time.Now().Add(time.Hour), IsCA: true,
		BasicConstraintsValid: true}
	der, err := x509.CreateCertificate(rand.Reader, c, c, pair.Leaf.PublicKey, pair.PrivateKey)
	if err := errors.Join(err, os.WriteFile(cert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der}), 0o600)); err != nil {
		t.Fatal(err)
	}
}

// A certificate is replaced exactly when it has to be, and its server is then reloaded until that succeeds.
func TestRenewOnce(t *testing.T) {
	ca, dir := new(scriptedCA), t.TempDir()
	inv, out, _ := clitest.Reach(t, func(g *grpc.Server) { conclavev1.RegisterPathsServer(g, ca) })
	cert, key := filepath.Join(dir, "c.pem"), filepath.Join(dir, "k.pem")
	must := func(err error) {
		if err != nil {
			t.Fatal(err)
		}
	}
	password := filepath.Join(dir, "password")
	store := " --pkcs12-file " + filepath.Join(dir, "c.p12") + " --pkcs12-password-file " + password
	selfSigned := func(name string) { writeSelfSignedCA(t, name, cert, key) }
	for _, step := range []struct {
		what, line       string
		before           func()
		issues, reloads  bool
		failure, keyFile string
	}{
		{what: "first run", line: "web -- echo reloaded", issues: true, reloads: true},
		{what: "still fresh", line: "web -- echo reloaded"},
		{what: "more names", line: "web --alt-names Bücher.example --ip-sans 192.0.2.1 -- echo reloaded", issues: true, reloads: true},
		{what: "the same names", line: "web --alt-names Bücher.example --ip-sans 192.0.2.1 -- echo reloaded"},
		{what: "a rejection", line: "none --alt-names x.example -- echo reloaded", failure: " "},
		{what: "after a rejection", line: "web -- echo reloaded"},
		{what: "a damaged key", line: "rsa -- false", issues: true, failure: "reload command has failed", before: func() { must(os.WriteFile(key, nil, 0)) }},
		{what: "after a failed reload", line: "web -- echo reloaded", reloads: true},
		{what: "an old certificate", line: "web", issues: true, before: func() { ca.age.Store(int64(61 * time.Minute)); must(os.Remove(cert)) }},
		{what: "due", line: "web -- echo reloaded", issues: true, reloads: true, before: func() { ca.age.Store(0) }},
		{what: "a wrong clock", line: "web --alt-names x.example", issues: true, failure: "clock", before: func() { ca.age.Store(int64(2 * time.Hour)) }},
		{what: "a missing program", line: "web --alt-names x.example -- ./absent", failure: "cannot run"},
		{what: "a missing folder", line: "web --cert-file " + dir + "/no/c.pem", failure: "cannot be written"},
		{what: "a certificate as the key file", line: "web --key-file " + cert, failure: "has no private key"},
		{what: "a CA as the certificate file", line: "web", failure: "certificate of a CA", before: func() { selfSigned("Root") }},
		{what: "a placeholder", line: "web", issues: true, before: func() { ca.age.Store(0); selfSigned("www.example") }},
		{what: "a key store too", line: "web" + store, issues: true, before: func() { must(os.WriteFile(password, []byte("s3cret\r\n"), 0o600)) }},
		{what: "a fresh key store", line: "web" + store},
		{what: "a key store with another certificate", line: "web --alt-names y.example", issues: true},
		{what: "an outdated key store", line: "web" + store, issues: true},
		{what: "another password", line: "web" + store, failure: "password", before: func() { must(os.WriteFile(password, nil, 0)) }},
		{what: "a key store with an alias", line: "web" + store, failure: "named entries", before: func() {
			const start, friendlyName = "\x30\x20\x02\x01\x03\x30\x1b\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x01", "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x09\x14"
			must(os.WriteFile(filepath.Join(dir, "c.p12"), []byte(start+friendlyName+"\x31\x03\x1e\x01a"), 0))
		}},
		{what: "no password", line: "web --pkcs12-file x", failure: "need each other"},
		{what: "PEM as the key store", line: "web" + store + " --pkcs12-file " + key, failure: "not a PKCS #12 file"},
		{what: "one file", line: "web", keyFile: cert, issues: true, before: func() { ca.age.Store(0); must(os.Remove(cert)) }},
		{what: "one file again", line: "web", keyFile: cert},
	} {
		if step.before != nil {
			step.before()
		}
		if step.keyFile == "" {
			step.keyFile = key
		}
		out.Reset()
		cmd, before := renewCommand(inv), ca.issued.Load()
		cmd.SilenceErrors, cmd.SilenceUsage = true, true
		cmd.SetArgs(append([]string{"--once", "--common-name", "www.example", "--cert-file", cert, "--key-file", step.keyFile}, strings.Fields(step.line)...))
		err := cmd.Execute()
		if (err != nil) != (step.failure != "") || err != nil && !strings.Contains(err.Error()+" ", step.failure) {
			t.Errorf("%s: got %v, want %q", step.what, err, step.failure)
		}
		if issues, reloads := ca.issued.Load() > before, strings.Contains(out.String(), "reloaded"); issues != step.issues || reloads != step.reloads {
			t.Errorf("%s: issued: %t, reloaded: %t", step.what, issues, reloads)
		}
		_, err = tls.LoadX509KeyPair(cert, step.keyFile)
		if info, statErr := os.Stat(step.keyFile); err != nil || statErr != nil || info.Mode()&0o007 != 0 {
			t.Errorf("%s: the files are no pair, or others may read the key: %v", step.what, errors.Join(err, statErr))
		}
	}
}

// The scripted CA fails each request for a certificate's status.
func TestRenewWarnsIfItCannotCheckForARevocation(t *testing.T) {
	ca, file := new(scriptedCA), filepath.Join(t.TempDir(), "c.pem")
	inv, _, said := clitest.Reach(t, func(g *grpc.Server) { conclavev1.RegisterPathsServer(g, ca) })
	for _, warns := range []bool{false, true} {
		cmd := renewCommand(inv)
		cmd.SetArgs([]string{"web", "--once", "--common-name", "www.example", "--cert-file", file, "--key-file", file})
		err := cmd.Execute()
		if text := said.String(); err != nil || ca.issued.Load() != 1 || strings.Contains(text, "may be revoked") != warns || strings.Contains(text, "pki/cert/") != warns {
			t.Errorf("got %v and %q, want a warning with the cause: %t", err, text, warns)
		}
	}
}

func TestACertificateIsDueByTheEndOfItsChain(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2030, 1, n, 0, 0, 0, 0, time.UTC) }
	leaf := &x509.Certificate{SerialNumber: big.NewInt(1), NotBefore: day(2), NotAfter: day(31)}
	for _, c := range []struct{ received, end, want time.Time }{
		{day(4), day(10), day(10)},
		{time.Time{}, day(10), day(10)},
		{day(4), day(30), renewal.Due(leaf, day(4))},
		{day(4), day(3), renewal.Due(leaf, day(4))},
		{time.Time{}, day(1), renewal.Due(leaf, time.Time{})},
	} {
		b := renewal.Bundle{Leaves: []*x509.Certificate{leaf}, CAs: []*x509.Certificate{{NotAfter: day(99)}, {NotAfter: c.end}}}
		if got := dueWithChain(b, c.received); !got.Equal(c.want) {
			t.Errorf("with a root until %v: got %v, want %v", c.end, got, c.want)
		}
	}
}

func TestAnInstanceIsShownWithAndWithoutARenewer(t *testing.T) {
	for renewer, want := range map[string]string{"": "nobody (instance b)", "cron": "cron at b"} {
		if got := (certificate{Renewer: renewer, Instance: "b"}).renewedBy(); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}
