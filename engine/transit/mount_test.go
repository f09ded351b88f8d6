package transit

import (
	"context"
	"crypto/rand"
	"crypto/rsa"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

var generatedRSA = sync.OnceValues(func() (*rsa.PrivateKey, error) { return rsa.GenerateKey(rand.Reader, 2048) })

// rsaKey returns the same RSA key each time, because generating one is slow.
func rsaKey(t testing.TB) *key {
	t.Helper()
	private, err := generatedRSA()
	if err != nil {
		t.Fatal(err)
	}
	v, err := kinds["rsa-2048"].fromPrivate(private)
	if err != nil {
		t.Fatal(err)
	}
	v.HMAC = make(secret, 32)
	return &key{Type: "rsa-2048", MinDecryption: 1, Versions: []version{v}, Exportable: true, PlaintextBackup: true}
}

// A mount serves requests as core does, with real randomness.
type mount struct {
	t     testing.TB
	store *enginetest.Store
}

func newMount(t testing.TB) *mount { return &mount{t, enginetest.NewStore(time.Unix(0, 0))} }

// response has the fields of all responses.
type response struct {
	Ciphertext, Plaintext, Signature, HMAC, Backup, Error string
	Valid                                                 bool
	Keys                                                  map[string]any
	Latest                                                int64      `json:"latest_version"`
	KeyVersion                                            int64      `json:"key_version"`
	Batch                                                 []response `json:"batch_results"`

	commits, questions int
	warnings           []string
}

var testRoutes = sync.OnceValue(func() *engine.Routes {
	routes, _ := Backend{}.Routes(nil) // it has no options to reject
	return engine.CompileRoutes(routes)
})

func (m *mount) try(verb engine.Verb, path, body string) (response, error) {
	return m.tryIn(m.t.Context(), verb, path, body)
}

func (m *mount) tryIn(ctx context.Context, verb engine.Verb, path, body string) (r response, err error) {
	match, _ := testRoutes().Find(verb, path)
	object, err := engine.ParseBody([]byte(body))
	if err != nil {
		return r, err
	}
	request, err := match.Bind(engine.Input{Body: object})
	if err != nil {
		return r, err
	}
	for answers := new(engine.Answers); ; {
		tx := m.store.Begin(enginetest.Mount)
		answer, err := match.Serve(&engine.Call{Tx: tx, Context: ctx, Rand: rand.Reader, Answers: answers, Continued: r.commits > 0}, request)
		if question := new(engine.Question); errors.As(err, &question) {
			r.questions++
			_ = question.Put(ctx) // the handler gets the error
			continue
		}
		if err != nil {
			return r, err
		}
		if err := tx.Commit(); err != nil {
			return r, err
		}
		if answer.Again {
			r.commits++
			continue
		}
		r.warnings = answer.Warnings
		encoded, err := json.Marshal(answer.Data)
		return r, errors.Join(err, json.Unmarshal(encoded, &r))
	}
}

func (m *mount) must(verb engine.Verb, path, body string) response {
	m.t.Helper()
	r, err := m.try(verb, path, body)
	if err != nil {
		m.t.Fatalf("%v %s: %v", verb, path, err)
	}
	return r
}

func (m *mount) read(path string) response {
	m.t.Helper()
	return m.must(engine.VerbRead, path, "")
}

func (m *mount) write(path, format string, args ...any) response {
	m.t.Helper()
	return m.must(engine.VerbWrite, path, fmt.Sprintf(format, args...))
}

// rejects sends a write that must fail with these words.
func (m *mount) rejects(words, path, format string, args ...any) {
	m.t.Helper()
	_, err := m.try(engine.VerbWrite, path, fmt.Sprintf(format, args...))
	if !errors.As(err, new(*engine.InvalidError)) && !errors.As(err, new(*engine.DeniedError)) || !strings.Contains(err.Error(), words) {
		m.t.Errorf("%s: got %v, want %q", path, err, words)
	}
}

// create makes a key that can be backed up.
func (m *mount) create(name, kind string) {
	m.t.Helper()
	if kind == "rsa-2048" {
		saveAt(m.t, m.store, keys.At(name), rsaKey(m.t))
		return
	}
	m.write("keys/"+name, `{"type":%q,"exportable":true,"allow_plaintext_backup":true}`, kind)
}
