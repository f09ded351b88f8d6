package pki

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
)

type object = map[string]any

// A testMount serves requests as core does, on a store with a virtual clock.
type testMount struct {
	testing.TB
	store   *enginetest.Store
	backend *Backend
	routes  *engine.Routes
	caller  string
	wakes   []engine.Wake
	// serve, if set, runs the handlers instead of run.
	serve func(handle func(*engine.Call) (engine.Answer, error)) (engine.Answer, error)
}

func mountOn(t testing.TB, store *enginetest.Store) *testMount {
	m := &testMount{TB: t, store: store, backend: New(), caller: "ann"}
	routes, _ := m.backend.Routes(nil)
	m.routes = engine.CompileRoutes(routes)
	return m
}

// newMount returns a mount with the root "root", and the role "web" for the subdomains of example.com.
func newMount(t testing.TB) *testMount {
	m := mountOn(t, enginetest.NewStore(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))
	m.stock()
	return m
}

func (m *testMount) stock() {
	m.write("root/generate/internal", object{"common_name": "Test Root", "issuer_name": "root", "key_name": "root", "key_type": "ec", "ttl": "3650d"})
	m.write("roles/web", object{"allowed_domains": "example.com", "allow_subdomains": true, "key_type": "any", "ttl": "72h", "require_cn": false})
}

func (m *testMount) now() time.Time { return m.store.Begin(enginetest.Mount).Now() }

func (m *testMount) call(tx engine.Tx, answers *engine.Answers) *engine.Call {
	return &engine.Call{Tx: tx, Context: context.Background(), Rand: rand.Reader, Answers: answers,
		Mount:  engine.Mount{ID: enginetest.Mount, Path: "pki/", DefaultTTL: 768 * time.Hour, MaxTTL: 3650 * 24 * time.Hour},
		Caller: engine.Caller{DisplayName: m.caller, Address: netip.MustParseAddr("192.0.2.1")}}
}

func (m *testMount) run(handle func(*engine.Call) (engine.Answer, error)) (engine.Answer, error) {
	if m.serve != nil {
		return m.serve(handle)
	}
	for answers := new(engine.Answers); ; {
		tx := m.store.Begin(enginetest.Mount)
		answer, err := handle(m.call(tx, answers))
		if question, asks := errors.AsType[*engine.Question](err); asks {
			_ = question.Put(context.Background()) // the handler gets the error
			continue
		}
		if err == nil {
			err = tx.Commit()
		}
		m.wakes = append(m.wakes, answer.Wakes...)
		if err != nil || !answer.Again {
			return answer, errors.Join(err, answer.Refusal)
		}
	}
}

// wake runs the wake-ups that are due within d, and those that they schedule.
func (m *testMount) wake(d time.Duration) {
	m.Helper()
	var later []engine.Wake
	for len(m.wakes) > 0 {
		w := m.wakes[0]
		m.wakes = m.wakes[1:]
		if w.In > d {
			later = append(later, w)
			continue
		}
		if _, err := m.run(func(c *engine.Call) (engine.Answer, error) {
			return c.Run(func() (any, error) { return nil, m.backend.Wake(c, w.For) })
		}); err != nil {
			m.Fatal(err)
		}
	}
	m.wakes = later
}

// A result is the data of a response.
type result struct {
	object
	raw      *engine.Raw
	warnings []string
}

func (r result) text(field string) string { return fmt.Sprint(r.object[field]) }

func (m *testMount) try(verb engine.Verb, path string, body any) (r result, err error) {
	m.Helper()
	match, _ := m.routes.Find(verb, path)
	if match.Route == nil {
		m.Fatalf("no route for %v %s", verb, path)
	}
	var in engine.Input
	convert(m, body, &in.Body)
	request, err := match.Bind(in)
	if err != nil {
		return r, err
	}
	answer, err := m.run(func(c *engine.Call) (engine.Answer, error) { return match.Serve(c, request) })
	r.raw, _ = answer.Data.(*engine.Raw)
	convert(m, answer.Data, &r.object)
	r.warnings = answer.Warnings
	return r, err
}

func convert(t testing.TB, from, to any) {
	t.Helper()
	text, err := json.Marshal(from)
	if err := errors.Join(err, json.Unmarshal(text, to)); err != nil {
		t.Fatal(err)
	}
}

func (m *testMount) must(verb engine.Verb, path string, body object) result {
	m.Helper()
	r, err := m.try(verb, path, body)
	if err != nil {
		m.Fatalf("%v %s: %v", verb, path, err)
	}
	return r
}

func (m *testMount) write(path string, body object) result {
	m.Helper()
	return m.must(engine.VerbWrite, path, body)
}

func (m *testMount) read(path string, query object) result {
	m.Helper()
	return m.must(engine.VerbRead, path, query)
}

// rejects checks that a write is invalid, with an error that has the text.
func (m *testMount) rejects(path string, body object, text string) {
	m.Helper()
	_, err := m.try(engine.VerbWrite, path, body)
	if _, isInvalid := errors.AsType[*engine.InvalidError](err); !isInvalid || !strings.Contains(err.Error(), text) {
		m.Errorf("%s %.200v: got %v, want an error with %q", path, body, err, text)
	}
}

func (m *testMount) parse(text string) *x509.Certificate {
	m.Helper()
	c, err := parseCertificate("certificate", engine.Text(text))
	if err != nil {
		m.Fatal(err)
	}
	return c
}

func (m *testMount) issue(role string, body object) *x509.Certificate {
	m.Helper()
	return m.parse(m.write("issue/"+role, body).text("certificate"))
}

func (m *testMount) issuer(ref string) *x509.Certificate {
	m.Helper()
	return m.parse(m.read("issuer/"+ref, nil).text("certificate"))
}

// crl returns an issuer's CRL, which must be signed by it and valid now.
func (m *testMount) crl(ref string) *x509.RevocationList {
	m.Helper()
	list, err := x509.ParseRevocationList(m.read("issuer/"+ref+"/crl/der", nil).raw.Body)
	if err != nil {
		m.Fatal(err)
	}
	if err := list.CheckSignatureFrom(m.issuer(ref)); err != nil || list.ThisUpdate.After(m.now()) || !list.NextUpdate.After(m.now()) {
		m.Fatalf("the CRL is for %v to %v, at %v: %v", list.ThisUpdate, list.NextUpdate, m.now(), err)
	}
	return list
}

func numberOf(c *x509.Certificate) string { return serialOf(c.SerialNumber).colons() }

func newKey(t testing.TB) *ecdsa.PrivateKey {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

func csrDER(t testing.TB, key crypto.Signer, template *x509.CertificateRequest) []byte {
	t.Helper()
	der, err := x509.CreateCertificateRequest(rand.Reader, template, key)
	if err != nil {
		t.Fatal(err)
	}
	return der
}

func csrPEM(t testing.TB, template *x509.CertificateRequest) string {
	return toPEM(csrBlock, csrDER(t, newKey(t), template))
}
