package transit

import (
	"bytes"
	"context"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"strings"
	"testing"

	kwp "github.com/tink-crypto/tink-go/v2/kwp/subtle"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/format/wholebatch"
	"github.com/conclave-secrets/conclave/internal/runtime/cpulimit"
)

var (
	b64     = base64.StdEncoding.EncodeToString
	signers = []string{"ed25519", "ecdsa-p256", "ecdsa-p384", "ecdsa-p521", "rsa-2048", "ml-dsa-44", "ml-dsa-65", "ml-dsa-87"}
)

// A signature verifies only for its input, also with a restored key and with the public key alone.
func TestSignatures(t *testing.T) {
	for _, kind := range signers {
		m := newMount(t)
		m.create("k", kind)
		m.write("restore/restored", `{"backup":%q}`, m.read("backup/k").Backup)
		m.write("keys/public/import", `{"type":%q,"public_key":%q,"exportable":true,"allow_plaintext_backup":true}`, kind,
			m.read("export/public-key/k").Keys["1"])
		m.write("restore/public2", `{"backup":%q}`, m.read("backup/public").Backup)
		m.rejects("only a public key", "sign/public", `{"input":""}`)
		digest := sha512.Sum512([]byte("hi"))
		variants := []string{`"input":"aGk="`, `"input":"aGk=","marshaling_algorithm":"jws"`, `"input":"aGk=","signature_algorithm":"pkcs1v15"`}
		if kinds[kind].lattice == nil {
			variants = append(variants, fmt.Sprintf(`"input":%q,"prehashed":true,"hash_algorithm":"sha2-512"`, b64(digest[:])))
		}
		if !kinds[kind].usesDER() {
			variants = append(variants, `"input":"aGk=","signature_context":"aGk="`)
		}
		for _, fields := range variants {
			signature := m.write("sign/restored", "{%s}", fields).Signature
			for _, name := range []string{"k", "public", "public2"} {
				if !m.write("verify/"+name, `{%s,"signature":%q}`, fields, signature).Valid {
					t.Errorf("%s, %s: %s rejects the signature", kind, fields, name)
				}
			}
			other := strings.NewReplacer(`"input":"aGk="`, `"input":"aG8="`, b64(digest[:]), b64(make([]byte, 64))).Replace(fields)
			for _, body := range []string{fmt.Sprintf(`{%s,"signature":%q}`, other, signature),
				fmt.Sprintf(`{%s,"signature":%q}`, fields, signature[:len("vault:v1:")+8])} {
				if m.write("verify/k", "%s", body).Valid {
					t.Errorf("%s accepts %s", kind, body)
				}
			}
		}
	}
}

func TestWholeBatchFailsWithOneItem(t *testing.T) {
	m := newMount(t)
	m.create("k", "aes256-gcm96")
	valid := m.write("encrypt/k", `{"plaintext":"aGk="}`).Ciphertext
	body := `{"partial_failure_response_code":200,"batch_input":[{"ciphertext":"` + valid + `"},{"ciphertext":"!"}]}`
	if r := m.must(engine.VerbWrite, "rewrap/k", body); len(r.Batch) != 2 || r.Batch[1].Error == "" {
		t.Errorf("an unmarked request got %+v, want an error for the second item", r.Batch)
	}
	_, err := m.tryIn(wholebatch.Require(t.Context()), engine.VerbWrite, "rewrap/k", body)
	if err == nil || !strings.Contains(err.Error(), "first item 2") {
		t.Errorf("a marked request got %v, want an error that names the second item", err)
	}
}

// A bad item fails alone, and a slow batch runs outside the handler.
func TestBatchOfSignatures(t *testing.T) {
	m := newMount(t)
	m.create("k", "rsa-2048")
	r := m.write("sign/k", `{"batch_input":[{"input":"!"},{},%s{"input":""}]}`, strings.Repeat(`{"input":"aGk="},`, maxQuickItems))
	for i, it := range r.Batch {
		if bad := i < 2; (it.Error != "") != bad || (it.Signature == "") != bad {
			t.Errorf("item %d: %+v", i, it)
		}
	}
	if len(r.Batch) != maxQuickItems+3 || r.questions != 1 {
		t.Errorf("%d results after %d calls of Work", len(r.Batch), r.questions)
	}
}

// While all slots for slow work are taken, RSA key generation waits outside the handler until its caller leaves, and other
// requests are served.
func TestRSAGenerationWaitsItsTurn(t *testing.T) {
	taken := make(chan struct{})
	for range max(1, runtime.GOMAXPROCS(0)/2) {
		go cpulimit.Do(t.Context(), func() (struct{}, error) { taken <- struct{}{}; return <-t.Context().Done(), nil })
		<-taken
	}
	m := newMount(t)
	_, err := create(&engine.Call{Tx: m.store.Begin(enginetest.Mount), Answers: new(engine.Answers)},
		&createRequest{named: named{"k"}, Type: "rsa-4096"})
	question := new(engine.Question)
	if !errors.As(err, &question) {
		t.Fatalf("got %v, want a call of Work", err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	waited := make(chan error)
	go func() { waited <- question.Put(ctx) }()
	m.create("quick", "ecdsa-p256")
	m.write("sign/quick", `{"input":""}`)
	cancel()
	if err := <-waited; !errors.Is(err, context.Canceled) {
		t.Errorf("got %v, want it canceled", err)
	}
}

func TestRSAEncryption(t *testing.T) {
	m := newMount(t)
	m.create("k", "rsa-2048")
	old := m.write("encrypt/k", `{"plaintext":"aGk=","padding_scheme":"pkcs1v15"}`).Ciphertext
	m.rejects("padding_scheme", "decrypt/k", `{"ciphertext":%q}`, old)
	rewrapped := m.write("rewrap/k", `{"ciphertext":%q,"decrypt_padding_scheme":"pkcs1v15"}`, old).Ciphertext
	if got := m.write("decrypt/k", `{"ciphertext":%q}`, rewrapped).Plaintext; got != "aGk=" {
		t.Errorf("decrypted %q", got)
	}
	m.rejects("too short", "decrypt/k", `{"ciphertext":%q}`, rewrapped[:len(rewrapped)-4])
	m.rejects("too long", "encrypt/k", `{"plaintext":%q}`, b64(make([]byte, 200)))
	m.rejects("associated_data", "encrypt/k", `{"plaintext":"","associated_data":"aGk="}`)
}

// A convergent key repeats a nonce only if context, plaintext and associated data are all equal.
func TestConvergentNonces(t *testing.T) {
	m := newMount(t)
	m.write("keys/k", `{"derived":true,"convergent_encryption":true}`)
	nonces := map[string]bool{}
	for _, fields := range []string{`"context":"YQ==","plaintext":"YQ=="`, `"context":"Yg==","plaintext":"YQ=="`, `"context":"YQ==","plaintext":"Yg=="`,
		`"context":"YQ==","plaintext":"YQ==","associated_data":"YQ=="`, `"context":"YQ==","plaintext":"YQ==","associated_data":"Yg=="`} {
		ciphertext := m.write("encrypt/k", "{%s}", fields).Ciphertext
		nonce := ciphertext[:len("vault:v1:")+16]
		if again := m.write("encrypt/k", "{%s}", fields).Ciphertext; again != ciphertext || nonces[nonce] {
			t.Errorf("%s: %s, then %s; the nonce is repeated: %t", fields, ciphertext, again, nonces[nonce])
		}
		nonces[nonce] = true
		m.write("decrypt/k", `{%s,"ciphertext":%q}`, fields, ciphertext)
		m.rejects("authentication failed", "decrypt/k", `{"context":"Yw==","ciphertext":%q}`, ciphertext)
		m.rejects("missing 'context'", "decrypt/k", `{"ciphertext":%q}`, ciphertext)
	}
}

// A mount and its keys from an earlier release get no new behaviour unless someone asks for it.
func TestKeysOfEarlierReleases(t *testing.T) {
	m := &mount{t, newStore(t)}
	m.rejects("not found", "encrypt/typo", `{"plaintext":""}`)
	m.rejects("sudo", "keys/aes256-gcm96/config", `{"exportable":true}`)
	sum := m.write("hmac/aes256-gcm96", `{"input":"aGk="}`).HMAC
	m.write("keys/aes256-gcm96/rotate", "")
	m.rejects("sudo", "keys/aes256-gcm96/config", `{"allow_plaintext_backup":true}`)
	if !m.write("verify/aes256-gcm96", `{"input":"aGk=","hmac":%q}`, sum).Valid || m.write("verify/aes256-gcm96", `{"input":"","hmac":%q}`, sum).Valid {
		t.Error("the HMAC does not verify, or verifies other input")
	}
	m.write("config/keys", `{"disable_upsert":false}`)
	m.write("encrypt/typo", `{"plaintext":""}`)
}

// Restoring a backup over a key loses none of its versions, and a backup that was cut or changed is rejected.
func TestRestoreLosesNoVersion(t *testing.T) {
	m := newMount(t)
	m.create("k", defaultKind)
	m.create("other", defaultKind)
	var ciphertexts, backups []string
	for range 3 {
		ciphertexts, backups = append(ciphertexts, m.write("encrypt/k", `{"plaintext":"aGk="}`).Ciphertext), append(backups, m.read("backup/k").Backup)
		m.write("keys/k/rotate", "")
	}
	m.write("keys/k/config", `{"min_decryption_version":3,"min_encryption_version":3}`)
	m.write("keys/k/trim", `{"min_available_version":2}`)
	trimmed := m.read("backup/k").Backup
	m.rejects("already exists", "restore", `{"backup":%q}`, backups[1])
	m.rejects("another key", "restore/other", `{"backup":%q,"force":true}`, backups[1])
	m.rejects("another key", "restore", `{"backup":%q,"force":true}`, backups[0]) // no version in common
	for _, backup := range []string{backups[1], trimmed} {
		m.write("restore", `{"backup":%q,"force":true}`, backup)
		m.write("keys/k/config", `{"min_decryption_version":1}`)
		for _, ciphertext := range ciphertexts {
			m.write("decrypt/k", `{"ciphertext":%q}`, ciphertext)
		}
		if latest := m.read("keys/k").Latest; latest != 4 {
			t.Errorf("the latest version is %d, want 4", latest)
		}
	}
}

// No value in a backup makes restore, or the use of the restored key, panic or fail with an internal error.
func TestDamagedBackups(t *testing.T) {
	value := regexp.MustCompile(`:("[^"]*"|-?\d+|true|false|null)`)
	for _, kind := range []string{defaultKind, hmacKind, "ed25519", "ecdsa-p256", "rsa-2048", "ml-dsa-44"} {
		m := newMount(t)
		m.create("k", kind)
		whole, err := base64.StdEncoding.DecodeString(m.read("backup/k").Backup)
		if err != nil {
			t.Fatal(err)
		}
		m.rejects("not a whole backup", "restore/cut", `{"backup":%q}`, b64(whole[:len(whole)-1]))
		for _, at := range value.FindAllSubmatchIndex(whole[:bytes.Index(whole, []byte("archived_keys"))], -1) {
			for _, bad := range []string{"null", "-1", "3", "9223372036854775807", `"aGk="`, "true"} {
				damaged, m := fmt.Appendf(nil, "%s%s%s", whole[:at[2]], bad, whole[at[3]:]), newMount(t)
				for _, q := range [][2]string{{"restore/k", fmt.Sprintf(`{"backup":%q}`, b64(damaged))}, {"keys/k/config", ""}, {"hmac/k", `{"input":""}`},
					{"verify/k", `{"input":"","signature":"vault:v1:"}`}, {"datakey/wrapped/k", ""}} {
					if _, err := m.try(engine.VerbWrite, q[0], q[1]); err != nil && !errors.As(err, new(*engine.InvalidError)) {
						t.Errorf("%s with %s after %s: %s: %v", kind, bad, whole[max(0, at[2]-20):at[2]], q[0], err)
					}
				}
			}
		}
	}
}

func TestImport(t *testing.T) {
	m := &mount{t, newStore(t)}
	wrap := func(raw []byte) string {
		private, _ := generatedRSA() // stock has checked the error
		ephemeral := bytes.Repeat([]byte{7}, 32)
		head, err := rsa.EncryptOAEP(sha256.New(), rand.Reader, &private.PublicKey, ephemeral, nil)
		wrapper, err2 := kwp.NewKWP(ephemeral)
		tail, err3 := wrapper.Wrap(raw)
		if err := errors.Join(err, err2, err3); err != nil {
			t.Fatal(err)
		}
		return b64(append(head, tail...))
	}
	material, err := base64.StdEncoding.DecodeString(ofVault[0].material)
	if err != nil {
		t.Fatal(err)
	}
	m.rejects("does not fit", "keys/k/import", `{"ciphertext":%q}`, wrap(material[:16]))
	m.rejects("cannot be unwrapped", "keys/k/import", `{"ciphertext":%q}`, wrap(material)[:380])
	m.rejects("allow_rotation", "keys/k/import", `{"ciphertext":%q,"auto_rotate_period":"1h"}`, wrap(material))
	m.write("keys/k/import", `{"ciphertext":%q}`, wrap(material))
	m.write("decrypt/k", `{"ciphertext":%q,"associated_data":"cm93IDc="}`, ofVault[0].ciphertext)
	m.rejects("already exists", "keys/k/import", `{"ciphertext":%q}`, wrap(material))
	m.rejects("allow_rotation", "keys/k/rotate", "")
	m.rejects("takes no imported version", "keys/old/import_version", `{"ciphertext":%q}`, wrap(material))

	// A public key as an editor on Windows saves it, and later its private key.
	pair := rsaKey(t)
	pasted := "\ufeff" + strings.ReplaceAll(pair.kind().publicText(pair.at(1).Public), "\n", "\r\n")
	m.rejects("does not fit", "keys/pair/import", `{"type":"rsa-4096","public_key":%q}`, pasted)
	m.write("keys/pair/import", `{"type":"rsa-2048","public_key":%q}`, pasted)
	ciphertext := m.write("encrypt/pair", `{"plaintext":"aGk="}`).Ciphertext
	m.write("keys/pair/import_version", `{"ciphertext":%q}`, wrap(pair.at(1).Material))
	m.write("decrypt/pair", `{"ciphertext":%q}`, ciphertext)
}

// The count is exact at the lowest limit. At a higher one it is close, and takes few commits.
func TestRotationByEncryptions(t *testing.T) {
	m := newMount(t)
	m.write("keys/k", `{"auto_rotate_encryptions":1000}`)
	items := func(n int) string {
		return `{"batch_input":[` + strings.Repeat(`{"plaintext":""},`, n-1) + `{"plaintext":""}]}`
	}
	m.write("encrypt/k", "%s", items(999))
	if last, next := m.write("datakey/wrapped/k", "").KeyVersion, m.write("encrypt/k", `{"plaintext":""}`).KeyVersion; last != 1 || next != 2 {
		t.Errorf("encryption 1000 has version %d, and the next %d", last, next)
	}

	m.write("keys/large", `{"auto_rotate_encryptions":20000}`)
	requests, commits := 0, 0
	for version := int64(1); version == 1 && requests < 10000; requests++ {
		r := m.write("encrypt/large", "%s", items(5))
		version, commits = r.Batch[0].KeyVersion, commits+r.commits
	}
	if requests < 3200 || requests > 4800 || commits != samples+1 { // seven standard errors
		t.Errorf("rotated after %d encryptions and %d commits", 5*requests, commits)
	}
}

// Requests share a decoded key until it changes, and the cache alone does not keep it in memory.
func TestCache(t *testing.T) {
	m := newMount(t)
	m.create("k", "ecdsa-p256")
	find := func() *key {
		k, err := named{"k"}.find(&engine.Call{Tx: m.store.Begin(enginetest.Mount)})
		if err != nil {
			t.Fatal(err)
		}
		return k
	}
	first := find()
	if find() != first {
		t.Error("the key was decoded twice")
	}
	m.write("keys/k/rotate", "")
	if find().latest() != 2 || first.latest() != 1 {
		t.Error("a rotation is not seen, or has changed the shared key")
	}
	digest := first.cache.digest
	for cached := true; cached; _, cached = decoded.Load(digest) {
		runtime.GC() // cleanups run some time after a collection; the test's timeout ends a failure
	}
}
