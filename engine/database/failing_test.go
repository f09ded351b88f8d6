package database

import (
	"crypto/rand"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/enginetest"
	"github.com/conclave-secrets/conclave/rotation"
)

// A node can be sealed or lose its leader at any point of a background task. The task then fails, instead of continuing with
// partial data.
func TestTasksOnAFailingStore(t *testing.T) {
	rule := rotation.Rule{Period: engine.Duration(time.Hour)}
	by := config{Plugin: "places", URL: "places://a", Username: "root", Password: "p", AllowedRoles: engine.Strings{"*"}}
	undo := []byte(`{"config": "pg", "role": "app", "name": "u"}`)
	h := newHall(t, places{})
	h.puts(map[string]any{
		"config/pg": by, "retired/pg": by, "role/app": role{Config: "pg"},
		"static-role/back":  staticRole{Config: "pg", Username: "v", Second: "w", Overlap: overlapAccounts, Rule: rule},
		"static-role/due":   staticRole{Config: "pg", Username: "x", Overlap: overlapNone, Rule: rule},
		"static-state/due":  rotation.Rotation[account]{Due: h.store.Begin("m").Now(), Since: time.Unix(1, 0), Current: &account{"x", "p"}},
		"static-role/rival": staticRole{Config: "pg", Username: "v", Overlap: overlapNone, Rule: rule},
	})
	for name, task := range map[string]func(*engine.Call) error{
		"what has come back": h.b.afterRestore,
		"a rotation":         func(c *engine.Call) error { return h.b.Wake(c, "rotation/due") },
		"a failed rotation":  func(c *engine.Call) error { return h.b.WakeFailed(c, "rotation/due", "why") },
		"removing a user":    func(c *engine.Call) error { _, err := h.b.Undo(c, undo); return err },
		"renewing a user":    func(c *engine.Call) error { _, err := h.b.Renew(c, undo, c.Now()); return err },
	} {
		run := func(failAt int) (*enginetest.Probe, error) {
			p := &enginetest.Probe{Tx: h.store.Begin("m"), FailAt: failAt, Err: errDown}
			c := &engine.Call{Tx: p, Answers: &engine.Answers{}, Rand: rand.Reader, Mount: engine.Mount{ID: "m"}}
			_, err := c.Run(func() (any, error) { return nil, task(c) })
			return p, err
		}
		whole, err := run(0)
		if err != nil || whole.Calls == 0 {
			t.Errorf("%s: %v, with %d calls", name, err, whole.Calls)
		}
		for at := 1; at <= whole.Calls; at++ {
			if p, err := run(at); !errors.Is(err, errDown) || p.Calls != at {
				t.Errorf("%s: call %d of %d failed, about %s: it ends with %v after %d", name, at, whole.Calls,
					strings.Join(whole.Touched[at-1], "/"), err, p.Calls)
			}
		}
	}
}
