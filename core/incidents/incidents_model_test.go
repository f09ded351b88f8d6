package incidents_test

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/incident"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// leakModel changes secrets at random during an incident. Its oracle reads them as a user does, and searches the plaintext.
type leakModel struct {
	*coretest.Responder
	dice    *rand.Rand
	mount   string
	serial  int
	history []string
}

var (
	leakPaths = []string{"env", "copy", "later/copy"}
	// leakForms are ways to store a credential.
	leakForms = []string{`"password": "%s"`, `"STRIPE_KEY": "%s"`, `"DATABASE_URL": "postgres://app:%s@db/shop"`, `"config": {"mail": {"token": "%s"}}`,
		`"file": "# settings\nAPI_TOKEN=%s\n"`}
)

func (m *leakModel) field(value string) string {
	return fmt.Sprintf(leakForms[m.dice.IntN(len(leakForms))], value)
}

func (m *leakModel) fresh() string { m.serial++; return fmt.Sprint("fresh-value-", m.serial) }

// send tolerates a secret that is missing or deleted.
func (m *leakModel) send(verb engine.Verb, path, body string) {
	m.history = append(m.history, fmt.Sprint(verb, " ", path, " ", body))
	if _, err := m.Send(m.Root, verb, path, body); err != nil && !m.Missing(err) && verb != engine.VerbPatch {
		m.T.Fatal(path, err)
	}
}

func (m *leakModel) put(name, fields string) {
	m.send(engine.VerbWrite, m.mount+"/data/"+name, `{"data": {`+fields+`}}`)
}

func (m *leakModel) leaking() bool {
	for _, name := range leakPaths {
		reply, err := m.Send(m.Root, engine.VerbRead, m.mount+"/data/"+name, "")
		if m.Missing(err) {
			continue
		} else if err != nil {
			m.T.Fatal(err)
		}
		if raw, err := engine.MarshalJSON(reply.Data); err != nil {
			m.T.Fatal(err)
		} else if strings.Contains(string(raw), "leaked-value") {
			return true
		}
	}
	return false
}

func (m *leakModel) change(image []byte) {
	name := leakPaths[max(m.dice.IntN(5)-2, 0)]
	switch m.dice.IntN(13) {
	case 0:
		m.send(engine.VerbPatch, m.mount+"/data/"+name, `{"data": {"LOG_LEVEL": "`+m.fresh()+`"}}`)
	case 1:
		m.send(engine.VerbPatch, m.mount+"/data/"+name, `{"data": {`+m.field(m.fresh())+`}}`)
	case 2, 3:
		m.put(name, m.field(fmt.Sprint("leaked-value-", m.dice.IntN(3))))
	case 4:
		m.send(engine.VerbDelete, m.mount+[]string{"/data/", "/metadata/"}[m.dice.IntN(2)]+name, "")
	case 5:
		m.send(engine.VerbWrite, m.mount+"/undelete/"+name, `{"versions": [1, 2, 3, 4, 5]}`)
	case 6:
		to := m.fresh()
		m.send(engine.VerbWrite, "sys/remount", fmt.Sprintf(`{"from": %q, "to": %q}`, m.mount, to))
		m.mount = to
	case 7:
		m.Restore(image)
		m.mount, m.history = "secret", append(m.history, "restore")
	case 8:
		m.put(name, `"note": "leaked-value-1"`)
	case 9:
		m.put("env", `"STRIPE_SK": "leaked-value-3", `+m.field(m.fresh()))
	default:
		m.put(name, m.field(m.fresh()))
	}
}

// check lets a client or a new leader continue. The incident must then be finished exactly if no leaked value is left.
func (m *leakModel) check(id int) {
	leaking := m.leaking()
	if leaking {
		if _, err := m.Send(m.Root, engine.VerbWrite, fmt.Sprint(incident.Mount, "/", id, "/close"), `{}`); err == nil {
			m.T.Fatalf("closed with a leaked value:\n%s", strings.Join(m.history, "\n"))
		}
	}
	if m.dice.IntN(2) == 0 {
		driveIncidents(m.Responder)
	} else {
		m.Elapse(time.Minute)
		m.Run(id)
	}
	if i := m.Load(id); (i.Left() == 0) == leaking {
		m.T.Fatalf("a leaked value is stored: %v, but the steps are %+v\n%s", leaking, i.Steps, strings.Join(m.history, "\n"))
	}
}

// A finished incident has no leaked value in any current version, and an incident without one finishes.
func TestModelFinishedIncidentHasNoLeakedValue(t *testing.T) {
	t.Parallel()
	for seed := range testenv.Seeds(t, 60) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			f := coretest.NewUsage(t)
			m := &leakModel{Responder: &coretest.Responder{Usage: f, Caller: f.Root}, dice: rand.New(rand.NewPCG(uint64(seed), 3)), mount: "secret"}
			m.put("env", m.field("leaked-value-0"))
			m.put("env", `"LOG_LEVEL": "info", "secret": "leaked-value-1", "STRIPE_SK": "leaked-value-3", `+m.field("leaked-value-2"))
			if m.dice.IntN(3) == 0 {
				m.put("copy", m.field("leaked-value-2"))
			}
			image := m.Snapshot()
			id := confirmIncident(m.Responder, m.Open(incident.Wish{Secret: "env"}))
			for range 8 {
				m.change(image)
				if m.dice.IntN(3) > 0 {
					m.check(id)
				}
			}
			for _, name := range leakPaths {
				m.put(name, m.field(m.fresh()))
			}
			m.check(id)
		})
	}
}
