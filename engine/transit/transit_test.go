package transit

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"fmt"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// ofVault has keys that Vault 2.0 made and exported, and what it made with them of "hello" and the associated data "row 7".
var ofVault = []struct{ kind, material, ciphertext string }{
	{"aes256-gcm96", "sczX3gAXdRmVEC7l3xwrgvj+rDyYHjGPi4sllGgDAGg=", "vault:v1:WX0l5VxXiZctPZrpmIdgjyL9/wIWTImuT6RDD8TbTOlq"},
	{"aes128-gcm96", "OB7SPWMFdPnc3CbqWXDfyA==", "vault:v1:Msk5g9VR2G63NQlqXgOuClEjB5cwAVNuRx4klJmxkbT+"},
	{"chacha20-poly1305", "2J/YRSeR0LZkTYhZUMkHgwpUY+aSFUpLTM1erfCXnvY=", "vault:v1:zPQIW9y4hTsqsNb3qSOOdQPe/DfBboBw7VMsTKdPJMcl"},
}

func write(path, body string) enginetest.Ask { return enginetest.Asking(engine.VerbWrite, path, body) }

func try(store *enginetest.Store, a enginetest.Ask) error {
	return enginetest.Answer(store, Backend{}, enginetest.RouteOptions{}, a)
}

func newStore(t testing.TB) *enginetest.Store {
	store := enginetest.NewStore(time.Unix(0, 0))
	stock(t, store)
	return store
}

// stock stores the keys of ofVault under the names of their types, byte by byte as the first release with this engine
// did, and a key "old" that may be trimmed and deleted.
func stock(t testing.TB, store *enginetest.Store) {
	tx := store.Begin(enginetest.Mount)
	for _, v := range ofVault {
		record := fmt.Appendf([]byte{1}, `{"type":%q,"versions":[{"material":%q,"created":1}],"min_decryption":1}`, v.kind, v.material)
		if err := tx.PutRecord(engine.Path{"key", v.kind}, record); err != nil {
			t.Fatal(err)
		}
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
	for _, a := range []enginetest.Ask{write("keys/old", ""), write("keys/old/rotate", ""),
		write("keys/old/config", `{"min_decryption_version":2,"min_encryption_version":2,"deletion_allowed":true}`),
		write("keys/signer", `{"type":"ed25519","exportable":true,"allow_plaintext_backup":true}`),
		write("keys/verifier/import", publicOnly), write("reservations/stays", reserving)} {
		if err := try(store, a); err != nil {
			t.Fatal(err)
		}
	}
	saveAt(t, store, wrappingPath, rsaKey(t))
	saveAt(t, store, engine.Path{"cutover", "source"}, &cutover.Source{Mount: "transit"}) // it has expired
}

func load(t *testing.T, store *enginetest.Store, name string) *key {
	t.Helper()
	k, err := named{name}.existing(&engine.Call{Tx: store.Begin(enginetest.Mount)})
	if err != nil {
		t.Fatal(err)
	}
	return k
}

const publicOnly = `{"type":"ed25519","public_key":"tpTM/gPbUnryiJ8WFB6qYeTH3CC4Xlcm3zoSIEr//bE="}`

var routeOptions = enginetest.RouteOptions{Prepare: stock, Outside: true, SeldomWrite: []string{"encrypt/{name}"}}

func asks(t testing.TB) []enginetest.Ask {
	source := httptest.NewServer(&faultySource{})
	t.Cleanup(source.Close)
	sealed := fmt.Sprintf(`{"ciphertext":%q,"associated_data":"cm93IDc="}`, ofVault[0].ciphertext)
	return []enginetest.Ask{
		enginetest.Asking(engine.VerbList, "keys", ""),
		enginetest.Asking(engine.VerbRead, "keys/old", ""),
		enginetest.Asking(engine.VerbDelete, "keys/old", ""),
		write("keys/new", `{"type":"aes128-gcm96"}`),
		write("keys/old/rotate", ""),
		write("keys/old/config", `{"min_decryption_version":1}`),
		write("keys/old/trim", `{"min_available_version":2}`),
		write("encrypt/old", `{"plaintext":"aGk="}`),
		write("decrypt/aes256-gcm96", sealed),
		write("rewrap/aes256-gcm96", `{"batch_input":[`+sealed+`,{}]}`),
		write("datakey/plaintext/old", ""),
		write("datakey/wrapped/old", ""),
		write("hash/sha2-512", `{"input":"aGk="}`),
		write("random/16", ""),
		write("sign/signer", `{"input":"aGk="}`),
		write("hmac/old/sha2-512", `{"batch_input":[{"input":"aGk="},{}]}`),
		write("verify/signer", `{"input":"aGk=","signature":"vault:v1:aGk="}`),
		enginetest.Asking(engine.VerbRead, "wrapping_key", ""),
		write("keys/new/import", publicOnly),
		write("keys/verifier/import_version", `{"public_key":"XzjEorA4/qdZR4UjolifWjCy+5VppxYRz8a5BV9q8Ss="}`),
		enginetest.Asking(engine.VerbRead, "export/signing-key/signer/1", ""),
		enginetest.Asking(engine.VerbRead, "backup/signer", ""),
		write("restore/copy", fmt.Sprintf(`{"backup":%q}`, (&mount{t, newStore(t)}).read("backup/signer").Backup)),
		enginetest.Asking(engine.VerbRead, "config/keys", ""),
		write("config/keys", `{"disable_upsert":false}`),
		enginetest.Asking(engine.VerbRead, "cache-config", ""),
		write("cache-config", `{"size":10}`),
		write("cmac/old", ""),
		enginetest.Asking(engine.VerbList, "reservations", ""),
		enginetest.Asking(engine.VerbRead, "reservations/stays", ""),
		enginetest.Asking(engine.VerbDelete, "reservations/stays", ""),
		write("reservations/new", reserving),
		write("reservations/stays/replace", ""),
		enginetest.Asking(engine.VerbRead, "cutover", ""),
		enginetest.Asking(engine.VerbDelete, "cutover", ""),
		write("cutover", `{"address":"`+source.URL+`","token":"t","ttl":"1h"}`),
	}
}

// The routes keep the contract of a route.
func TestRoutes(t *testing.T) {
	enginetest.TestRoutes(t, Backend{}, routeOptions, asks(t)...)
}

func FuzzRoutes(f *testing.F) {
	enginetest.FuzzRoutes(f, Backend{}, routeOptions, asks(f)...)
}

// What Vault's clients rely on, as stories.
func TestTranscripts(t *testing.T) { enginetest.TestTranscripts(t, Backend{}, "testdata/*.txt") }

// A stored key opens what Vault has encrypted with it, and with Vault's nonce it makes the same ciphertext.
func TestCiphertextsAreVaults(t *testing.T) {
	store := newStore(t)
	for _, v := range ofVault {
		k := load(t, store, v.kind)
		if got, err := k.decrypt(item{Ciphertext: v.ciphertext, AssociatedData: secret("row 7")}, ""); err != nil || string(got) != "hello" {
			t.Errorf("%s: decrypted %q, %v", v.kind, string(got), err)
		}
		_, sealed, err := k.parse("ciphertext", v.ciphertext, base64.StdEncoding)
		if err != nil {
			t.Fatal(err)
		}
		hello := item{Plaintext: secret("hello"), AssociatedData: secret("row 7")}
		if got, err := k.encrypt(bytes.NewReader(sealed), hello, ""); err != nil || got.Ciphertext != v.ciphertext {
			t.Errorf("%s: got %s, %v; want %s", v.kind, got.Ciphertext, err, v.ciphertext)
		}
		if want := base64.StdEncoding.EncodedLen(kinds[v.kind].bytes); len(v.material) != want {
			t.Errorf("%s: a new key has another size than Vault's", v.kind)
		}
	}
}

// A ciphertext that was cut short, or in which one bit has changed, does not open.
func TestChangedCiphertexts(t *testing.T) {
	store := newStore(t)
	for _, v := range ofVault {
		k := load(t, store, v.kind)
		for i := range len(v.ciphertext) {
			changed := []string{v.ciphertext[:i]}
			for bit := range 8 {
				p := []byte(v.ciphertext)
				p[i] ^= 1 << bit
				changed = append(changed, string(p))
			}
			for _, text := range changed {
				if _, err := k.decrypt(item{Ciphertext: text, AssociatedData: secret("row 7")}, ""); err == nil {
					t.Errorf("%s: %q opens", v.kind, text)
				}
			}
		}
	}
}

// Each version has its own material, and opens its ciphertexts under its number after older ones were trimmed.
func TestVersionsKeepTheirNumbers(t *testing.T) {
	store := newStore(t)
	k := load(t, store, "old")
	call := &engine.Call{Tx: store.Begin(enginetest.Mount), Rand: rand.Reader}
	made := map[int64]string{}
	for range 4 {
		if err := k.addVersion(call); err != nil {
			t.Fatal(err)
		}
		out, err := k.encrypt(rand.Reader, item{Plaintext: secret("hello")}, "")
		if err != nil {
			t.Fatal(err)
		}
		made[out.KeyVersion] = out.Ciphertext
	}
	save(t, store, "old", k)
	for _, oldest := range []int64{4, 5} {
		for _, a := range []enginetest.Ask{write("keys/old/config", fmt.Sprintf(`{"min_decryption_version":%d,"min_encryption_version":%[1]d}`, oldest)),
			write("keys/old/trim", fmt.Sprintf(`{"min_available_version":%d}`, oldest))} {
			if err := try(store, a); err != nil {
				t.Fatal(err)
			}
		}
		k = load(t, store, "old")
		if want := 7 - int(oldest); len(k.Versions) != want {
			t.Errorf("trimmed to %d: %d versions are stored, want %d", oldest, len(k.Versions), want)
		}
		for n, ciphertext := range made {
			if _, err := k.decrypt(item{Ciphertext: ciphertext}, ""); (err == nil) != (n >= oldest) {
				t.Errorf("trimmed to %d: version %d: %v", oldest, n, err)
			}
		}
	}
	if _, err := k.decrypt(item{Ciphertext: strings.Replace(made[5], ":v5:", ":v6:", 1)}, ""); err == nil {
		t.Error("version 6 opens a ciphertext of version 5")
	}
}

func save(t *testing.T, store *enginetest.Store, name string, k *key) {
	saveAt(t, store, keys.At(name), k)
}

func saveAt(t testing.TB, store *enginetest.Store, path engine.Path, record any) {
	t.Helper()
	tx := store.Begin(enginetest.Mount)
	if err := engine.PutJSON(tx, path, record); err != nil {
		t.Fatal(err)
	}
	if err := tx.Commit(); err != nil {
		t.Fatal(err)
	}
}

// Each limit can be reached, and not passed.
func TestLimits(t *testing.T) {
	store := newStore(t)
	full := load(t, store, "old")
	for len(full.Versions) < maxVersions-1 {
		full.Versions = append(full.Versions, full.Versions[0])
	}
	save(t, store, "full", full)
	data := func(n int) string { return base64.StdEncoding.EncodeToString(make([]byte, n)) }
	for refusal, ask := range map[string]func(over int) enginetest.Ask{
		"which is the limit":  func(int) enginetest.Ask { return write("keys/full/rotate", "") },
		"the name of the key": func(over int) enginetest.Ask { return write("keys/"+strings.Repeat("k", engine.MaxNameBytes+over), "") },
		"the plaintext is longer": func(over int) enginetest.Ask {
			return write("encrypt/old", `{"plaintext":"`+data(maxBytes+over)+`"}`)
		},
		"associated_data is longer": func(over int) enginetest.Ask {
			return write("encrypt/old", `{"plaintext":"","associated_data":"`+data(maxBytes+over)+`"}`)
		},
		"more than 1000 items": func(over int) enginetest.Ask {
			return write("encrypt/old", `{"batch_input":[`+strings.Repeat(`{"plaintext":""},`, maxItems-1+over)+`{"plaintext":""}]}`)
		},
	} {
		if err := try(store, ask(0)); err != nil {
			t.Errorf("at the limit: %v", err)
		}
		if err := try(store, ask(1)); err == nil || !strings.Contains(err.Error(), refusal) {
			t.Errorf("over the limit: got %v, want %q", err, refusal)
		}
	}
}

// Keys, requests and answers print without their secrets.
func TestNothingPrints(t *testing.T) {
	values := func(s secret) []any {
		batched := cryptRequest{AssociatedData: s, Batch: batch{{Plaintext: s}}}
		return []any{&key{Versions: []version{{Material: s, HMAC: s}}}, &backupResponse{s}, &backupVersion{Key: s, HMAC: s},
			&encryptRequest{cryptRequest: batched, Plaintext: s},
			&answer{result{Plaintext: s}, []batchResult{{Plaintext: s}}}}
	}
	others := values(secret("another"))
	for i, v := range values(secret("one")) {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%d"} {
			if a, b := fmt.Sprintf(verb, v), fmt.Sprintf(verb, others[i]); a != b {
				t.Errorf("%s shows a secret: %s", verb, a)
			}
		}
	}
}
