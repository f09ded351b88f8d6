package rotation

import (
	"testing"
	"time"
)

// A normal rotation request does not downgrade a pending urgent one.
func TestUrgentRotationsStayUrgent(t *testing.T) {
	now := at(t, "2026-05-01 10:00")
	for name, c := range map[string]struct {
		asked []bool // urgent or not, one after the other
		want  bool
	}{
		"plain":              {[]bool{false}, false},
		"plain twice":        {[]bool{false, false}, false},
		"urgent":             {[]bool{true}, true},
		"urgent, then plain": {[]bool{true, false}, true},
		"plain, then urgent": {[]bool{false, true}, true},
	} {
		r := Rotation[string]{Due: now.Add(time.Hour)}
		for _, urgent := range c.asked {
			if err := r.Begin(now, urgent); err != nil {
				t.Errorf("%s: %v", name, err)
			}
		}
		if r.Urgent != c.want || !r.Due.Equal(now) {
			t.Errorf("%s: urgent %v, due %v", name, r.Urgent, r.Due)
		}
	}
	r := Rotation[string]{Previous: new("old"), Until: now.Add(time.Hour), Due: now.Add(time.Hour)}
	if err := r.Begin(now, false); err == nil || !r.Due.Equal(now.Add(time.Hour)) {
		t.Errorf("while an old credential is valid: %v, due %v", err, r.Due)
	}
}
