package pki

import (
	"crypto/x509"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/internal/testkit/testmount"
)

// A checkedMount is a testMount whose handlers also run with each storage call failing.
type checkedMount struct {
	*testMount
	core *testmount.Mount
}

func emptyCheckedMount(t *testing.T) checkedMount {
	m := checkedMount{testMount: mountOn(t, enginetest.NewStore(time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)))}
	m.core = testmount.New(t, m.backend)
	usual := m.call(nil, nil)
	m.core.Store, m.core.Info, m.core.Caller = m.store, usual.Mount, usual.Caller
	m.serve = func(handle func(*engine.Call) (engine.Answer, error)) (last engine.Answer, _ error) {
		m.core.Caller.DisplayName = m.caller
		r := m.core.Call(func(c *engine.Call) (err error) { last, err = handle(c); return err })
		m.wakes = append(m.wakes, r.Wakes...)
		return last, r.Err
	}
	return m
}

// newCheckedMount has what newMount has.
func newCheckedMount(t *testing.T) checkedMount {
	m := emptyCheckedMount(t)
	m.stock()
	return m
}

// A check is a request's fields, and the text of its error, or "" if it is accepted.
type check struct {
	fields object
	want   string
}

func with(base, changes object) object {
	all := maps.Clone(base)
	maps.Copy(all, changes)
	return all
}

// checks writes base with the fields of each check.
func (m *testMount) checks(path string, base object, all ...check) {
	m.Helper()
	for _, c := range all {
		if c.want != "" {
			m.rejects(path, with(base, c.fields), c.want)
		} else if _, err := m.try(engine.VerbWrite, path, with(base, c.fields)); err != nil {
			m.Errorf("%s %.200v: %v", path, c.fields, err)
		}
	}
}

// fails checks that a request without a body fails with a text.
func (m *testMount) fails(verb engine.Verb, path, text string) {
	m.Helper()
	if _, err := m.try(verb, path, nil); err == nil || !strings.Contains(err.Error(), text) {
		m.Errorf("%v %s: got %v, want an error with %q", verb, path, err, text)
	}
}

// has checks fields of a response, each given as FIELD=VALUE.
func (m *testMount) has(r result, want ...string) result {
	m.Helper()
	for _, pair := range want {
		if field, value, _ := strings.Cut(pair, "="); r.text(field) != value {
			m.Errorf("got %s=%s, want %s", field, r.text(field), pair)
		}
	}
	return r
}

// warns checks that a response has exactly one warning for each text.
func (m *testMount) warns(r result, want ...string) result {
	m.Helper()
	if !slices.EqualFunc(r.warnings, want, strings.Contains) {
		m.Errorf("got the warnings %q, want %q", r.warnings, want)
	}
	return r
}

// equal compares the printed form of some values.
func (m *testMount) equal(want string, got ...any) {
	m.Helper()
	if text := strings.TrimSuffix(fmt.Sprintln(got...), "\n"); text != want {
		m.Errorf("got %s, want %s", text, want)
	}
}

func (m *testMount) patch(path string, body object) result {
	m.Helper()
	return m.must(engine.VerbPatch, path, body)
}

func (m *testMount) idOf(issuer string) string {
	return m.read("issuer/"+issuer, nil).text("issuer_id")
}

func (m *testMount) leaf(name, ttl string) *x509.Certificate {
	m.Helper()
	return m.issue("web", object{"common_name": name + ".example.com", "ttl": ttl})
}

func padded(text string, size int) string { return text + strings.Repeat("x", size-len(text)) }

func numbered(format string, n int) (all []string) {
	for i := range n {
		all = append(all, fmt.Sprintf(format, i))
	}
	return all
}
