package transit

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
)

const (
	sourceURL = "https://vault.example/v1/transit/"
	reserving = `{"source":"` + sourceURL + `","latest_version":1}`
)

// Nothing creates a key under a reserved name by accident.
func TestReservedName(t *testing.T) {
	m, source := newMount(t), newMount(t)
	source.create("k", defaultKind)
	m.write("reservations/k", reserving)
	for path, body := range map[string]string{"keys/k": "", "encrypt/k": `{"plaintext":"aGk="}`, "keys/k/import": publicOnly, "keys/k/rotate": "",
		"decrypt/k": `{"ciphertext":"vault:v1:aGk="}`} {
		m.rejects("reservations/k'", path, "%s", body)
	}
	backup := source.read("backup/k").Backup
	m.rejects(sourceURL, "restore/k", `{"backup":%q}`, backup)
	m.write("restore/k", `{"backup":%q,"force":true}`, backup)
	if _, err := m.try(engine.VerbRead, "reservations/k", ""); !errors.As(err, new(*engine.NotFoundError)) {
		t.Errorf("the reservation after a restore: %v", err)
	}
	m.rejects("the same version numbers", "reservations/k", reserving)

	m.write("reservations/released", reserving)
	m.must(engine.VerbDelete, "reservations/released", "")
	m.write("encrypt/released", `{"plaintext":"aGk="}`)
}

// A replacement uses no version number of the source's key, nor of an earlier replacement.
func TestReplacementHasOtherVersions(t *testing.T) {
	m := newMount(t)
	m.write("reservations/k", reserving)
	m.rejects("must be above 1", "reservations/k/replace", `{"first_version":1}`)
	for _, want := range []int64{1001, 2001} {
		m.write("reservations/k/replace", `{"exportable":true,"allow_plaintext_backup":true}`)
		m.rejects("replaced already", "reservations/k/replace", "")
		m.rejects("the same version numbers", "reservations/k", `{"source":%q,"latest_version":%d}`, sourceURL, want)
		made, backup := m.write("encrypt/k", `{"plaintext":"aGk="}`), m.read("backup/k").Backup
		if made.KeyVersion != want {
			t.Errorf("version %d, want %d", made.KeyVersion, want)
		}
		for restored := range 2 {
			m.rejects(sourceURL, "decrypt/k", `{"ciphertext":"vault:v1:aGk="}`)
			m.write("decrypt/k", `{"ciphertext":%q}`, made.Ciphertext)
			m.write("keys/k/config", `{"deletion_allowed":true}`)
			m.must(engine.VerbDelete, "keys/k", "")
			m.rejects("is reserved", "keys/k", "")
			if restored == 0 {
				m.write("restore/k", `{"backup":%q}`, backup)
			}
		}
	}
}

// A faultySource gives each request for a key the same response. The differential suite uses the real Vault.
type faultySource struct {
	address string

	mu       sync.Mutex // guards what follows
	status   int
	body     string
	requests int
}

func (s *faultySource) respond(status int, body string) (requests int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	requests, s.status, s.body, s.requests = s.requests, status, body, 0
	return requests
}

func (s *faultySource) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !strings.HasPrefix(r.URL.Path, "/v1/transit/") {
		fmt.Fprint(w, "{}")
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests++
	w.Header().Set("Retry-After", "3600") // too long to wait for after status 429
	w.WriteHeader(s.status)
	_, _ = io.WriteString(w, s.body) // the client hangs up on a body that is too large
}

func forwardingMount(t *testing.T) (*mount, *faultySource) {
	m, source := newMount(t), &faultySource{}
	server := httptest.NewServer(source)
	t.Cleanup(server.Close)
	source.address = server.URL
	m.write("reservations/k", reserving)
	m.write("cutover", `{"address":%q,"mount":"transit","token":"canary","ttl":"1h"}`, server.URL)
	return m, source
}

// Whatever the source sends, the caller gets a well-formed result or an error that does not quote it.
func TestFaultySource(t *testing.T) {
	m, source := forwardingMount(t)
	requests := map[string]string{"encrypt/k": `{"plaintext":"aGk="}`, "decrypt/k": `{"batch_input":[{"ciphertext":"vault:v1:aGk="}]}`,
		"rewrap/k": `{"ciphertext":"vault:v1:aGk="}`, "datakey/wrapped/k": "", "hmac/k": `{"input":"aGk="}`, "verify/k": `{"input":"aGk=","hmac":"vault:v1:aGk="}`}
	for _, status := range []int{200, 204, 307, 400, 403, 404, 429, 500} {
		for _, body := range []string{"", "canary", `{"data":null}`, `{"data":{}}`, `{"data":[]}`, `{"errors":["canary"]}`, strings.Repeat(" ", 2<<20),
			`{"data":{"ciphertext":"canary","plaintext":"canary","hmac":"vault:v0:canary","valid":"canary"}}`} {
			source.respond(status, body)
			rejected := (status == 400 || status == 404) && strings.HasPrefix(body, `{"errors"`)
			if _, err := m.try(engine.VerbRead, "keys/k", ""); errors.As(err, new(*auth.UnavailableError)) == rejected {
				t.Errorf("a read with %d %.40q: %v", status, body, err)
			}
			for path, request := range requests {
				_, err := m.try(engine.VerbWrite, path, request)
				if err == nil || errors.As(err, new(*auth.UnavailableError)) == rejected || strings.Contains(err.Error(), "canary") {
					t.Errorf("%s with %d %.40q: %v", path, status, body, err)
				}
			}
		}
	}
}

// Only the source's versions are forwarded, and only during the period.
func TestWhatIsForwarded(t *testing.T) {
	m, source := forwardingMount(t)
	m.write("reservations/k/replace", "")
	own := m.write("encrypt/k", `{"plaintext":"b3du"}`).Ciphertext
	source.respond(200, `{"data":{"plaintext":"b2xk","ciphertext":"vault:v1001:aGk="}}`)
	batch, _ := json.Marshal(map[string]any{"batch_input": []map[string]string{{"ciphertext": own}, {"ciphertext": "vault:v1:aGk="}, {"ciphertext": own}}})
	for i, made := range m.write("rewrap/k", "%s", batch).Batch {
		if got, want := m.write("decrypt/k", `{"ciphertext":%q}`, made.Ciphertext).Plaintext, []string{"b3du", "b2xk", "b3du"}[i]; got != want {
			t.Errorf("item %d: %q, want %q", i, got, want)
		}
	}
	if _, err := m.try(engine.VerbWrite, "encrypt/k", `{"plaintext":"aGk=","key_version":1}`); !errors.As(err, new(*auth.UnavailableError)) {
		t.Errorf("the source returns a version of the replacement: %v", err)
	}
	m.write("keys/k/rotate", "")
	m.write("keys/k/config", `{"min_decryption_version":1002}`)
	m.rejects("too old", "decrypt/k", `{"ciphertext":"vault:v1:aGk="}`)
	m.write("keys/k/config", `{"min_decryption_version":1001}`)
	m.store.Advance(time.Hour)
	m.rejects("cutover start", "decrypt/k", `{"ciphertext":"vault:v1:aGk="}`)
	if n := source.respond(0, ""); n != 2 {
		t.Errorf("the source got %d requests, want 2", n)
	}
}

// A replacement's minimum versions apply to those at the source, or else the caller is warned.
func TestMinimumsOfAReplacement(t *testing.T) {
	m, source := forwardingMount(t)
	m.write("reservations/k/replace", "")
	source.respond(200, `{"data":{"plaintext":"aGk=","ciphertext":"vault:v1:aGk="}}`)
	const hello = `{"plaintext":"aGk=","key_version":1}`
	m.write("keys/k/config", `{"min_encryption_version":1001}`)
	for path, body := range map[string]string{"encrypt/k": hello, "datakey/wrapped/k": `{"key_version":1}`, "hmac/k": `{"input":"aGk=","key_version":1}`} {
		m.rejects("key_version is below 1001", path, "%s", body)
	}
	m.write("decrypt/k", `{"ciphertext":"vault:v1:aGk="}`)
	m.write("keys/k/config", `{"min_encryption_version":0}`)
	m.write("encrypt/k", hello)

	m.write("keys/k/rotate", "")
	for version, warns := range map[int]bool{1001: true, 1002: false} {
		if got := m.write("keys/k/config", `{"min_decryption_version":%d}`, version).warnings; strings.Contains(fmt.Sprint(got), "still decrypt") != warns {
			t.Errorf("min_decryption_version %d: the warnings are %q", version, got)
		}
	}
}

// During a cut-over, errors name its address instead of the migration's.
func TestErrorsNameTheCutover(t *testing.T) {
	m, source := forwardingMount(t)
	source.respond(400, `{"errors":["invalid"]}`)
	m.write("keys/other", `{"exportable":true,"allow_plaintext_backup":true}`)
	backup := fmt.Sprintf(`{"backup":%q}`, m.read("backup/other").Backup)
	for path, body := range map[string]string{"decrypt/k": `{"ciphertext":"vault:v1:aGk="}`, "keys/k": "", "restore/k": backup} {
		m.rejects(source.address+"/v1/transit/", path, "%s", body)
	}
}

// first_version must be above the version that the source has now. If that is unknown, the caller is told.
func TestFirstVersionAfterRotations(t *testing.T) {
	m, source := forwardingMount(t)
	source.respond(500, "")
	if _, err := m.try(engine.VerbWrite, "reservations/k/replace", `{"first_version":5}`); !errors.As(err, new(*auth.UnavailableError)) {
		t.Errorf("while the source is down: %v", err)
	}
	source.respond(200, `{"data":{"name":"k","latest_version":4}}`)
	m.rejects("must be above 4", "reservations/k/replace", `{"first_version":4}`)
	if got := m.write("reservations/k/replace", `{"first_version":5}`).warnings; len(got) > 0 {
		t.Errorf("during the cut-over, the warnings are %q", got)
	}
	m.must(engine.VerbDelete, "cutover", "")
	m.write("reservations/late", reserving)
	if got := m.write("reservations/late/replace", `{"first_version":2}`).warnings; !strings.Contains(fmt.Sprint(got), "only with version 1") {
		t.Errorf("without a cut-over, the warnings are %q", got)
	}
}

// Deleting the reservation of a replaced key shows a command that undoes it.
func TestReleaseCanBeUndone(t *testing.T) {
	m, source := forwardingMount(t)
	source.respond(200, `{"data":{"plaintext":"aGk="}}`)
	m.write("reservations/k/replace", "")
	warning := fmt.Sprint(m.must(engine.VerbDelete, "reservations/k", "").warnings)
	m.rejects("too old", "decrypt/k", `{"ciphertext":"vault:v1:aGk="}`)
	_, arguments, _ := strings.Cut(warning, "reservations/k ")
	arguments, _, _ = strings.Cut(arguments, "'")
	request := map[string]string{}
	for argument := range strings.FieldsSeq(arguments) {
		name, value, _ := strings.Cut(argument, "=")
		request[name] = value
	}
	body, _ := json.Marshal(request)
	m.write("reservations/k", "%s", body)
	m.write("decrypt/k", `{"ciphertext":"vault:v1:aGk="}`)
}
