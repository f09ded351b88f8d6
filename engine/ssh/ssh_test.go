package ssh

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rsa"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"math/big"
	mathrand "math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/crypto/ssh"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

type object = map[string]any

// start is when the stores of enginetest begin. Serial numbers depend on it.
var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

// testKey returns the same key pair for the same seed, in the formats of ssh-keygen.
func testKey(t testing.TB, seed byte) (private, public string) {
	key := ed25519.NewKeyFromSeed(bytes.Repeat([]byte{seed}, ed25519.SeedSize))
	block, err := ssh.MarshalPrivateKey(key, "")
	if err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(block)), authorized(t, key.Public())
}

func authorized(t testing.TB, key any) string {
	public, err := ssh.NewPublicKey(key)
	if err != nil {
		t.Fatal(err)
	}
	return string(ssh.MarshalAuthorizedKey(public))
}

func encode(t testing.TB, v any) string {
	text, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A mount serves requests on a store.
type mount struct {
	t     testing.TB
	b     *Backend
	store *enginetest.Store
	rand  io.Reader
	key   string // a user's public key
}

// stock gives a store a CA key, and the roles "users" and "hosts".
func stock(t testing.TB, store *enginetest.Store) *mount {
	m := &mount{t: t, b: New(), store: store, rand: mathrand.NewChaCha8([32]byte{1})}
	_, m.key = testKey(t, 2)
	ca, _ := testKey(t, 1)
	m.write("config/ca", object{"private_key": ca})
	m.write("roles/users", object{"allow_user_certificates": true, "allowed_users": "ann,bob", "default_user": "ann", "ttl": "1h",
		"allowed_critical_options": "source-address", "default_critical_options": object{"force-command": "id"}})
	m.write("roles/hosts", object{"allow_host_certificates": true, "allowed_domains": "example.com", "allow_subdomains": true})
	return m
}

func newMount(t testing.TB) *mount { return stock(t, enginetest.NewStore(start)) }

func (m *mount) call(tx engine.Tx) *engine.Call {
	return &engine.Call{Tx: tx, Context: context.Background(), Rand: m.rand, Answers: new(engine.Answers), Caller: engine.Caller{DisplayName: "tester"},
		Mount: engine.Mount{ID: enginetest.Mount, DefaultTTL: 768 * time.Hour, MaxTTL: 768 * time.Hour}}
}

func (m *mount) send(verb engine.Verb, path string, body object) (any, error) {
	routes, err := m.b.Routes(nil)
	var in engine.Input
	if err := errors.Join(err, json.Unmarshal([]byte(encode(m.t, body)), &in.Body)); err != nil {
		m.t.Fatal(err)
	}
	match, _ := engine.CompileRoutes(routes).Find(verb, path)
	request, err := match.Bind(in)
	if err != nil {
		return nil, err
	}
	tx := m.store.Begin(enginetest.Mount)
	answer, err := match.Serve(m.call(tx), request)
	if err != nil {
		return nil, err
	}
	return answer.Data, tx.Commit()
}

func (m *mount) must(verb engine.Verb, path string, body object) any {
	m.t.Helper()
	data, err := m.send(verb, path, body)
	if err != nil {
		m.t.Fatalf("%v %s: %v", verb, path, err)
	}
	return data
}

func (m *mount) write(path string, body object) any {
	m.t.Helper()
	return m.must(engine.VerbWrite, path, body)
}

func (m *mount) sign(role string, body object) *signResponse {
	m.t.Helper()
	if body["public_key"] == nil {
		body["public_key"] = m.key
	}
	return m.write("sign/"+role, body).(*signResponse)
}

func (m *mount) addIssuer() string { return m.write("issuers", nil).(*issuerResponse).ID }

// prepared returns options whose store also has a second issuer and a certificate, and a request for each route.
func prepared(t testing.TB) (enginetest.RouteOptions, []enginetest.Ask) {
	var id, serial, key string
	prepare := func(t testing.TB, store *enginetest.Store) {
		m := stock(t, store)
		id, serial, key = m.addIssuer(), m.sign("users", object{}).Serial, m.key
		m.write(reservationRoute, object{"source": "https://vault.example/v1/ssh", "public_key": key})
	}
	prepare(t, enginetest.NewStore(start))
	ca, _ := testKey(t, 1)
	ask := func(verb engine.Verb, path string, body object) enginetest.Ask {
		if body == nil {
			return enginetest.Asking(verb, path, "")
		}
		return enginetest.Asking(verb, path, encode(t, body))
	}
	asks := []enginetest.Ask{
		ask(engine.VerbWrite, "issuers", object{"key_type": "ed25519"}), ask(engine.VerbWrite, "issuers/"+id+"/default", nil),
		ask(engine.VerbWrite, "roles/new", object{"allow_user_certificates": true, "allowed_user_key_lengths": object{"rsa": 4096}}),
		ask(engine.VerbWrite, "sign/users", object{"public_key": key}),
		ask(engine.VerbWrite, "sign/hosts", object{"public_key": key, "cert_type": "host", "valid_principals": "a.example.com"}),
		ask(engine.VerbWrite, "issue/users", object{"key_type": "ed25519"}),
		ask(engine.VerbWrite, "revoke", object{"serial_number": serial}), ask(engine.VerbWrite, "revoke", object{"public_key": key}),
		ask(engine.VerbWrite, "creds/users", nil), ask(engine.VerbWrite, "config/ca", object{"private_key": ca}),
		ask(engine.VerbWrite, reservationRoute, object{"source": "https://vault.example/v1/ssh", "public_key": key}),
		ask(engine.VerbRead, reservationRoute, nil), ask(engine.VerbDelete, reservationRoute, nil),
	}
	for verb, paths := range map[engine.Verb]string{engine.VerbList: "roles issuers certs", engine.VerbDelete: "config/ca roles/users issuers/" + id,
		engine.VerbRead: "config/ca public_key trusted_keys krl trust roles/users issuers/" + id + " certs/" + serial} {
		for path := range strings.FieldsSeq(paths) {
			asks = append(asks, ask(verb, path, nil))
		}
	}
	return enginetest.RouteOptions{Prepare: prepare}, asks
}

// The routes keep the contract of a route.
func TestRoutes(t *testing.T) {
	options, asks := prepared(t)
	enginetest.TestRoutes(t, New(), options, asks...)
}

func FuzzRoutes(f *testing.F) {
	options, asks := prepared(f)
	enginetest.FuzzRoutes(f, New(), options, asks...)
}

// Bad input gets a clear error.
func TestBadInput(t *testing.T) {
	m := newMount(t)
	weak := authorized(t, &rsa.PublicKey{N: new(big.Int).Lsh(big.NewInt(1), 1023), E: 65537})
	private, public := testKey(t, 3)
	_, ca := testKey(t, 1)
	m.write("roles/any", object{"allow_user_certificates": true, "allowed_users": "*", "allowed_user_key_lengths": object{"rsa": []int{4096}}})
	for _, c := range []struct {
		path string
		body object
		want string
	}{
		{"sign/users", object{"public_key": weak}, "an RSA key of 1024 bits is too weak"},
		{"sign/users", object{"public_key": private}, "is a private key"},
		{"sign/users", object{"public_key": public + public}, "not one SSH public key"},
		{"sign/users", object{"public_key": m.sign("users", object{}).Certificate}, "is a certificate"},
		{"sign/users", object{"public_key": public, "valid_principals": []string{"ann,root"}}, "no comma"},
		{"sign/users", object{"public_key": public, "valid_principals": "ann,root"}, "not a valid value"},
		{"sign/users", object{"public_key": public, "critical_options": object{"force-command": "sh"}}, "not on the role's allowed list"},
		{"sign/any", object{"public_key": public, "valid_principals": " , "}, "empty valid principals"},
		{"sign/any", object{"public_key": public, "valid_principals": "ann"}, "type or size of key"},
		{"sign/hosts", object{"public_key": public, "cert_type": "host", "valid_principals": "*"}, "not a valid value"},
		{"sign/hosts", object{"public_key": public, "cert_type": "host", "valid_principals": "notexample.com"}, "not a valid value"},
		{"issue/users", object{"key_bits": 1024}, "key_bits"},
		{"roles/x", object{"allow_user_certificates": true, "allow_empty_principals": true}, "valid for everyone"},
		{"roles/x", object{"allow_user_certificates": true, "algorithm_signer": "ssh-rsa"}, "SHA-1"},
		{"roles/x", object{"key_type": "otp"}, "no one-time passwords"},
		{"issuers", object{"private_key": private, "public_key": m.key}, "does not belong"},
		{"revoke", object{"public_key": ca}, "every login would fail"},
		{"revoke", object{"serial_number": "abc"}, "no certificate with that serial number"},
	} {
		if _, err := m.send(engine.VerbWrite, c.path, c.body); !errors.As(err, new(*engine.InvalidError)) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", c.path, err, c.want)
		}
	}
}

// Keys are accepted as editors save them, and a request cannot remove a critical option that it may not set.
func TestPastedKeysAndForcedOptions(t *testing.T) {
	m := newMount(t)
	private, public := testKey(t, 3)
	pasted := func(text string) string { return "\ufeff" + strings.ReplaceAll(text, "\n", "\r\n") }
	m.write("issuers", object{"private_key": pasted(private), "public_key": pasted(public)})
	signed := m.sign("users", object{"public_key": pasted(m.key), "critical_options": object{"source-address": "192.0.2.1"}})
	cert, err := parsePublicKey(signed.Certificate)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := fmt.Sprint(cert.(*ssh.Certificate).CriticalOptions), "map[force-command:id source-address:192.0.2.1]"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

// A serial number is not used twice, even if the random numbers repeat.
func TestSerialsAreUnique(t *testing.T) {
	m := newMount(t)
	seen := map[string]bool{}
	for range 3 {
		m.rand = mathrand.NewChaCha8([32]byte{})
		seen[m.sign("users", object{}).Serial] = true
	}
	if len(seen) != 3 {
		t.Errorf("three certificates have the serial numbers %v", seen)
	}
}

// OpenSSH finds exactly the revoked certificates and keys in the KRL, also those of a deleted CA key.
func TestKRLWithOpenSSH(t *testing.T) {
	keygen, dir, m := testenv.Program(t, "ssh-keygen"), t.TempDir(), newMount(t)
	want := func(status string, keys ...string) {
		t.Helper()
		for i, key := range keys {
			list := m.must(engine.VerbRead, "krl", nil).(*engine.Raw).Body
			err := errors.Join(os.WriteFile(filepath.Join(dir, "krl"), list, 0o600), os.WriteFile(filepath.Join(dir, "key"), []byte(key), 0o600))
			if err != nil {
				t.Fatal(err)
			}
			out, err := exec.Command(keygen, "-Q", "-f", filepath.Join(dir, "krl"), filepath.Join(dir, "key")).CombinedOutput()
			if !strings.HasSuffix(string(out), ": "+status+"\n") {
				t.Errorf("key %d: got %s (%v), want %s", i, out, err, status)
			}
		}
	}
	_, leaked := testKey(t, 3)
	first := m.must(engine.VerbList, "issuers", nil).(*engine.ListAnswer).Keys[0]
	old, kept, ofLeaked := m.sign("users", object{}), m.sign("users", object{}), m.sign("users", object{"public_key": leaked})
	want("ok", old.Certificate, leaked)
	m.write("issuers/"+m.addIssuer()+"/default", nil)
	newer := m.sign("users", object{})
	number, err := parseSerial(newer.Serial)
	if err != nil {
		t.Fatal(err)
	}
	m.write("revoke", object{"serial_number": old.Serial})
	m.write("revoke", object{"serial_number": fmt.Sprint(uint64(number))}) // as sshd logs it
	m.write("revoke", object{"public_key": ofLeaked.Certificate})
	m.must(engine.VerbDelete, "issuers/"+first, nil)
	want("REVOKED", old.Certificate, newer.Certificate, ofLeaked.Certificate, leaked)
	want("ok", kept.Certificate, m.key)
	m.write("roles/unstored", object{"allow_user_certificates": true, "allowed_users": "ann", "default_user": "ann", "allow_user_key_ids": true,
		"no_store": true})
	gone, other := m.sign("unstored", object{"key_id": "jörg 1"}), m.sign("unstored", object{"key_id": "jörg"})
	m.write("revoke", object{"key_id": "jörg 1"})
	m.write("revoke", object{"key_id": "unused"})
	want("REVOKED", gone.Certificate, old.Certificate)
	want("ok", other.Certificate, kept.Certificate)
	if _, err := m.send(engine.VerbWrite, "sign/users", object{"public_key": leaked}); err == nil {
		t.Error("a revoked key was signed")
	}
}

// The pages of the list add up to all certificates.
func TestListing(t *testing.T) {
	m := newMount(t)
	var want, got []string
	for i := range 40 {
		want = append(want, m.sign("users", object{"ttl": 1 + i*i*600}).Serial)
	}
	m.sign("users", object{"valid_principals": "bob"})
	for after := ""; len(got) < len(want); after = got[len(got)-1] {
		got = append(got, m.must(engine.VerbList, "certs", object{"limit": 7, "after": after, "search": "ann"}).(*certificateList).Keys...)
	}
	slices.Sort(want)
	if !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

// The inventory has the last certificate of each host and of each long-lived user, unless it is revoked.
func TestExpiring(t *testing.T) {
	m := newMount(t)
	host := func(name, ttl string) string {
		return m.sign("hosts", object{"cert_type": "host", "valid_principals": name + ".example.com", "ttl": ttl}).Serial
	}
	host("renewed", "61m")
	host("renewed", "62m")
	host("early", "1m")
	m.write("revoke", object{"serial_number": host("early", "2h")})
	host("late", "700h")
	m.sign("users", object{})
	m.sign("users", object{"ttl": "200h"})
	c := m.call(m.store.Begin(enginetest.Mount))
	for limit, want := range map[int]string{1: "early.example.com 1m0s, true", 9: "early.example.com 1m0s, renewed.example.com 1h2m0s, ann 200h0m0s, false"} {
		found, more, err := m.b.Expiring(c, engine.ExpiryQuery{From: c.Now(), To: c.Now().Add(600 * time.Hour), Limit: limit})
		got := ""
		for _, e := range found {
			got += fmt.Sprintf("%s %v, ", e.Name, e.Expires.Sub(c.Now()))
		}
		if got += fmt.Sprint(more); err != nil || got != want {
			t.Errorf("limit %d: got %s (%v), want %s", limit, got, err, want)
		}
	}
}
