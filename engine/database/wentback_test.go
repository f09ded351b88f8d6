package database

import (
	"fmt"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/rotation"
)

// A snapshot restores a deleted config. If its password was rotated meanwhile, the retired config has the current one, which is
// used only for the same user and server. Servers that may still have users stay reachable.
func TestReturnedConfigs(t *testing.T) {
	old := config{Plugin: "places", URL: "places://a", Username: "root", Password: "of the snapshot"}
	newer := config{Plugin: "places", URL: "places://a", Username: "root", Password: "rotated", Next: "next", Former: []engine.Secret{"former"}}
	for name, c := range map[string]struct {
		change func(retired *config)
		want   string
		before int // servers that it has left
	}{
		"the password was rotated": {func(*config) {}, `rotated, next "next", former ["former"]`, 0},
		"another user":             {func(r *config) { r.Username = "admin" }, `of the snapshot, next "", former []`, 0},
		"another server":           {func(r *config) { r.URL = "places://b" }, `of the snapshot, next "", former []`, 1},
		"another kind of server":   {func(r *config) { r.Plugin = "others" }, `of the snapshot, next "", former []`, 1},
	} {
		h, retired := newHall(t, nil), newer
		c.change(&retired)
		h.puts(map[string]any{"config/pg": old, "retired/pg": retired, "retired/gone": newer, "config/other": old})
		h.must(h.b.afterRestore)
		back := h.config("config/pg")
		if shown(back) != c.want || len(back.Before) != c.before || c.before > 0 && (back.Before[0].Password != "rotated" || back.Server != 1) {
			t.Errorf("%s: it has %s and %d servers before, want %s and %d", name, shown(back), len(back.Before), c.want, c.before)
		}
		if h.config("retired/pg") != nil || h.config("retired/gone") == nil || shown(h.config("config/other")) != shown(&old) {
			t.Errorf("%s: the retired one is still there, or another config was changed", name)
		}
	}
}

// Restored static roles are paused, in bounded batches. Roles that were never deleted stay unchanged. A role whose
// user now belongs to another role is not restored.
func TestReturnedStaticRoles(t *testing.T) {
	h := newHall(t, nil)
	rule := rotation.Rule{Period: engine.Duration(time.Hour)}
	later := h.store.Begin("m").Now().Add(30 * time.Minute)
	lives := &staticRole{Config: "pg", Username: "u", Overlap: overlapNone, Rule: rule}
	h.must(func(c *engine.Call) error { return lives.own(c, "lives") })
	records := map[string]any{
		"static-role/lives":  lives,
		"static-state/lives": rotation.Rotation[account]{Current: &account{"u", "p"}, Due: later},
		"static-role/rival":  staticRole{Config: "pg", Username: "u", Overlap: overlapNone, Rule: rule},
		"static-role/two":    staticRole{Config: "pg", Username: "v", Second: "w", Overlap: overlapAccounts, Rule: rule},
	}
	for i := range restoredBatchSize {
		records[fmt.Sprintf("static-role/back%02d", i)] = staticRole{Config: "pg", Username: fmt.Sprint("user", i), Overlap: overlapNone, Rule: rule}
	}
	h.puts(records)
	commits := 0
	for again := true; again; commits++ {
		answer, err := h.once(commits > 0, h.b.afterRestore)
		if err != nil {
			t.Fatal(err)
		}
		again = answer.Again
		if len(answer.Wakes) > 0 {
			t.Errorf("%d rotations begin in one commit", len(answer.Wakes))
		}
	}
	if commits != 2 {
		t.Errorf("%d commits, want 2", commits)
	}
	h.must(func(c *engine.Call) error {
		now := c.Now()
		for name, due := range map[string]time.Time{"lives": later, "two": now, "back00": now} {
			r, s, err := New().statics().Load(c, name)
			if err != nil || r == nil || !s.Due.Equal(due) {
				t.Errorf("%s is due at %v, %v, want %v", name, s, err, due)
			}
			if s.Paused != (name != "lives") {
				t.Errorf("%s is paused: %v", name, s.Paused)
			}
			if both := s.Previous != nil && s.Previous.Name == "w"; both != (name == "two") {
				t.Errorf("%s: the second user gets a new password: %v", name, both)
			}
		}
		if r, _, err := New().statics().Load(c, "rival"); r != nil || err != nil {
			t.Errorf("two roles have the same user: %v, %v", r, err)
		}
		return nil
	})
}
