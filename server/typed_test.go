package server

import (
	"bytes"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/base64"
	"encoding/pem"
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/client/clienttest"
)

type fields = map[string]any

// typedCluster starts a node with the whole catalogue, and returns a client with the root token.
func typedCluster(t *testing.T, engines ...string) (*testCluster, *client.Client) {
	t.Parallel()
	f := foundClusterWith(t, Config{Catalog: catalogue.Builtin(catalogue.Limits{})})
	for _, name := range engines {
		f.write("sys/mounts/"+name, fields{"type": name})
	}
	return f, f.client(f.first, f.made.RootToken)
}

// got returns a function that fails the test if a call has failed.
func got[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// What the typed service encrypts, the endpoint decrypts; what it signs, the standard library verifies.
func TestTypedTransit(t *testing.T) {
	f, c := typedCluster(t, "transit")
	f.write("transit/keys/orders", nil)
	f.write("transit/keys/signer", fields{"type": "ed25519"})
	bound := client.CryptOptions{AssociatedData: []byte("row 7")}
	for _, plaintext := range [][]byte{nil, {0, 0xff}, bytes.Repeat([]byte("x"), 1<<20)} {
		ciphertext := got(c.Transit.Encrypt(f.ctx, "orders", plaintext, bound))(t)
		var opened struct{ Plaintext []byte }
		err := f.write("transit/decrypt/orders", fields{"ciphertext": ciphertext, "associated_data": bound.AssociatedData}).Decode(&opened)
		if err != nil || !bytes.Equal(opened.Plaintext, plaintext) {
			t.Errorf("%d bytes became %d, %v", len(plaintext), len(opened.Plaintext), err)
		}
		if _, err := c.Transit.Decrypt(f.ctx, "orders", ciphertext, client.CryptOptions{}); !errors.Is(err, client.ErrInvalid) {
			t.Errorf("without the associated data: %v", err)
		}
	}
	key, wrapped, err := c.Transit.DataKey(f.ctx, "orders", bound)
	if err != nil {
		t.Fatal(err)
	}
	f.write("transit/keys/orders/rotate", nil)
	wrapped = got(c.Transit.Rewrap(f.ctx, "orders", wrapped, bound))(t)
	again := got(c.Transit.Decrypt(f.ctx, "orders", wrapped, bound))(t).Reveal()
	if !strings.HasPrefix(wrapped, "vault:v2:") || len(again) != 32 || !bytes.Equal(again, key.Reveal()) {
		t.Errorf("the data key %s has changed", wrapped)
	}

	input := []byte("release 1")
	signature := got(c.Transit.Sign(f.ctx, "signer", input, client.SignOptions{}))(t)
	var described struct {
		Keys map[string]struct {
			Public []byte `json:"public_key"`
		}
	}
	if err := got(c.Paths.Read(f.ctx, "transit/keys/signer", client.PathOptions{}))(t).Decode(&described); err != nil {
		t.Fatal(err)
	}
	if !ed25519.Verify(described.Keys["1"].Public, input, got(base64.StdEncoding.DecodeString(strings.TrimPrefix(signature, "vault:v1:")))(t)) {
		t.Error("the signature is wrong")
	}
	hmac := got(c.Transit.HMAC(f.ctx, "orders", input))(t)
	for text, want := range map[string]bool{"release 1": true, "release 2": false} {
		signed, hashed := got(c.Transit.Verify(f.ctx, "signer", []byte(text), signature, client.SignOptions{}))(t),
			got(c.Transit.VerifyHMAC(f.ctx, "orders", []byte(text), hmac))(t)
		if signed != want || hashed != want {
			t.Errorf("%s: the signature is valid: %v; the HMAC: %v", text, signed, hashed)
		}
	}
}

// A mount of version 1 stores any body at any path, so it would keep the plaintext and report success.
func TestTypedCallsCheckTheMountType(t *testing.T) {
	f, c := typedCluster(t, "kv")
	if _, err := c.Transit.At("kv").Encrypt(f.ctx, "orders", []byte("canary"), client.CryptOptions{}); !errors.Is(err, client.ErrInvalid) {
		t.Errorf("got %v", err)
	}
	if _, err := c.Paths.Read(f.ctx, "kv/encrypt/orders", client.PathOptions{}); !errors.Is(err, client.ErrNotFound) {
		t.Errorf("the plaintext was stored: %v", err)
	}
	for _, err := range c.Secrets.At("kv").WatchPrefix(f.ctx, "") {
		if !errors.Is(err, client.ErrInvalid) {
			t.Errorf("a watch of version 1: %v", err)
		}
		break
	}
}

func TestTypedCertificates(t *testing.T) {
	f, c := typedCluster(t, "pki", "ssh")
	f.write("pki/root/generate/internal", fields{"common_name": "Root", "key_type": "ec", "ttl": "100h"})
	f.write("pki/roles/web", fields{"allow_any_name": true, "key_type": "ed25519", "use_csr_common_name": false, "use_csr_sans": false})
	public, private, _ := ed25519.GenerateKey(rand.Reader)
	csr := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE REQUEST",
		Bytes: got(x509.CreateCertificateRequest(rand.Reader, &x509.CertificateRequest{}, private))(t)})
	names := client.CertificateRequest{CommonName: "a.example", AltNames: []string{"b.example"}, IPs: []string{"192.0.2.1"}, TTL: time.Hour}
	issued, signed := got(c.PKI.Issue(f.ctx, "web", names))(t), got(c.PKI.Sign(f.ctx, "web", string(csr), names))(t)
	got(issued.TLS())(t)
	for _, one := range []client.IssuedCertificate{issued, signed} {
		block, _ := pem.Decode([]byte(one.Certificate))
		leaf, roots := got(x509.ParseCertificate(block.Bytes))(t), x509.NewCertPool()
		roots.AppendCertsFromPEM([]byte(one.Chain[0]))
		for _, name := range []string{"a.example", "b.example", "192.0.2.1"} {
			got(leaf.Verify(x509.VerifyOptions{Roots: roots, DNSName: name}))(t)
		}
		if !leaf.NotAfter.Equal(one.Expires) || leaf.NotAfter.Sub(leaf.NotBefore) > 2*time.Hour || public.Equal(leaf.PublicKey) != one.PrivateKey.IsZero() {
			t.Errorf("it expires at %v, and is said to at %v, or it has the wrong key", leaf.NotAfter, one.Expires)
		}
	}
	if err := c.PKI.Revoke(f.ctx, issued.SerialNumber); err != nil {
		t.Fatal(err)
	}
	crl := got(x509.ParseRevocationList(got(c.Paths.Read(f.ctx, "pki/crl", client.PathOptions{}))(t).Raw.Reveal()))(t)
	if len(crl.RevokedCertificateEntries) != 1 {
		t.Errorf("the CRL has %d entries", len(crl.RevokedCertificateEntries))
	}

	f.write("ssh/config/ca", fields{"key_type": "ed25519"})
	f.write("ssh/roles/ops", fields{"key_type": "ca", "allow_user_certificates": true, "allowed_users": "*", "allowed_extensions": "permit-pty"})
	parse := func(text string) ssh.PublicKey {
		key, _, _, _, err := ssh.ParseAuthorizedKey([]byte(text))
		return got(key, err)(t)
	}
	ca, user := parse(got(c.SSH.CA(f.ctx))(t)), client.SSHRequest{Principals: []string{"deploy"}, TTL: time.Hour, Extensions: map[string]string{"permit-pty": ""}}
	generated := got(c.SSH.Issue(f.ctx, "ops", user))(t)
	got(ssh.ParsePrivateKey(generated.PrivateKey.Reveal()))(t)
	own := got(c.SSH.Sign(f.ctx, "ops", string(ssh.MarshalAuthorizedKey(got(ssh.NewPublicKey(public))(t))), user))(t)
	for _, one := range []client.SSHCertificate{generated, own} {
		certificate := parse(one.Certificate).(*ssh.Certificate)
		_, pty := certificate.Extensions["permit-pty"]
		if err := new(ssh.CertChecker).CheckCert("deploy", certificate); err != nil || !pty || !bytes.Equal(certificate.SignatureKey.Marshal(), ca.Marshal()) {
			t.Errorf("%+v: %v", certificate, err)
		}
	}
	krl := func() []byte { return got(c.Paths.Read(f.ctx, "ssh/krl", client.PathOptions{}))(t).Raw.Reveal() }
	before := krl()
	if err := c.SSH.Revoke(f.ctx, own.SerialNumber); err != nil || len(krl()) <= len(before) {
		t.Errorf("the KRL has not grown: %v", err)
	}
}

func TestTypedTokens(t *testing.T) {
	f, root := typedCluster(t)
	f.write("sys/auth/userpass", fields{"type": "userpass"})
	f.write("auth/userpass/users/alice", fields{"password": "correct horse battery", "token_ttl": "1h", "token_max_ttl": "3h"})
	login := got(root.Auth.Login(f.ctx, client.Userpass("alice", "correct horse battery")))(t)
	c := got(root.WithToken(login.Token))(t)
	if granted := got(c.Auth.Renew(f.ctx, 2*time.Hour))(t); granted != 2*time.Hour {
		t.Errorf("renewed for %v", granted)
	}
	if self := got(c.Auth.Lookup(f.ctx))(t); self.Accessor != login.Accessor || self.LeaseDuration <= time.Hour || !slices.Contains(self.Policies, "default") {
		t.Errorf("got %+v", self)
	}
	if _, err := c.Transit.Encrypt(f.ctx, "orders", nil, client.CryptOptions{}); !errors.Is(err, client.ErrDenied) {
		t.Errorf("without permission: %v", err)
	}
	if err := c.Auth.Revoke(f.ctx); err != nil {
		t.Fatal(err)
	}
	if _, err := c.Auth.Lookup(f.ctx); !errors.Is(err, client.ErrUnauthenticated) {
		t.Errorf("after its revocation: %v", err)
	}
}

func TestTypedEnvironments(t *testing.T) {
	f, c := typedCluster(t)
	f.write("sys/projects/shop", fields{"environments": "development"})
	f.write("secret/data/shop/shared", fields{"data": fields{"host": "db"}})
	for _, change := range []client.VariableChange{
		{Set: client.Data{"HOST": client.Text("db"), "KEY": client.Binary([]byte{0xff, 1}), "OLD": client.Text("x")}},
		{Set: client.Data{"URL": client.Text("pg://{{conclave:shop/shared#host}}")}, Unset: []string{"OLD"}},
	} {
		got(c.Environments.Change(f.ctx, "shop", "development", change))(t)
	}
	values := map[string]string{}
	for name, v := range got(c.Environments.Get(f.ctx, "shop", "development", client.Consistency{}))(t) {
		values[name] = string(v.Reveal())
	}
	if d := cmp.Diff(map[string]string{"HOST": "db", "KEY": "\xff\x01", "URL": "pg://db"}, values); d != "" {
		t.Error(d)
	}
}

// The test server has no services, and must say so rather than return another set of variables.
func TestTypedServices(t *testing.T) {
	f, c := typedCluster(t)
	f.write("sys/projects/shop", fields{"environments": "development"})
	port := func(value string) client.VariableChange {
		return client.VariableChange{Set: client.Data{"PORT": client.Text(value)}}
	}
	got(c.Environments.Change(f.ctx, "shop", "development/api", port("1")))(t)
	got(c.Environments.Change(f.ctx, "shop", "development/web", port("2")))(t)
	for service, want := range map[string]string{"api": "1", "web": "2"} {
		all := got(c.Environments.Get(f.ctx, "shop", "development/"+service, client.Consistency{}))(t)
		if has := string(all["PORT"].Reveal()); has != want {
			t.Errorf("%s has the port %q, want %q", service, has, want)
		}
	}
	fake := clienttest.New(t).Client
	_, changed := fake.Environments.Change(f.ctx, "shop", "development/api", port("1"))
	_, read := fake.Environments.Get(f.ctx, "shop", "development/api", client.Consistency{})
	for _, err := range []error{changed, read} {
		if err == nil || !strings.Contains(err.Error(), "services") {
			t.Errorf("the test server: %v", err)
		}
	}
}

// A watch of a prefix reports each change below it, and names only what its caller may see.
func TestWatchOfAPrefix(t *testing.T) {
	f, root := typedCluster(t)
	f.write("sys/policies/acl/app", fields{"policy": `path "secret/data/app/*" { capabilities = ["read"] }
		path "secret/data/app/hidden" { capabilities = ["deny"] }`})
	c := got(root.WithToken(f.write("auth/token/create", fields{"policies": "app"}).Auth.Token))(t)
	put := func(path string) { f.write("secret/data/"+path, fields{"data": fields{"k": "v"}}) }
	remove := func(path string) { got(root.Paths.Delete(f.ctx, "secret/"+path, client.PathOptions{}))(t) }
	put("app/db")
	next, stop := iter.Pull2(c.Secrets.WatchPrefix(f.ctx, "app"))
	defer stop()
	for i, step := range []struct {
		do   func()
		want string
	}{
		{func() {}, "[{app/db 1 false}]"},
		{func() { put("app/hidden"); put("apple"); put("app/a/b/new") }, "[{app/a/b/new 1 false}]"},
		{func() { put("app/db") }, "[{app/db 2 false}]"},
		{func() { remove("data/app/db") }, "[{app/db 0 true}]"},
		{func() { remove("metadata/app/a/b/new") }, "[{app/a/b/new 0 true}]"},
		{func() { put("app/db") }, "[{app/db 3 false}]"},
	} {
		step.do()
		if change, err, _ := next(); err != nil || fmt.Sprint(change.Secrets) != step.want {
			t.Fatalf("step %d: got %v, %v; want %s", i, change.Secrets, err, step.want)
		}
	}
	got(root.Paths.Delete(f.ctx, "sys/policies/acl/app", client.PathOptions{}))(t)
	if change, err, _ := next(); !errors.Is(err, client.ErrDenied) {
		t.Errorf("without its policy: %v, %v", change, err)
	}
}
