package database

import (
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

const (
	letters = "length = 20\nrule \"charset\" {\n  charset = \"abcdefghijklmnopqrstuvwxyz\"\n}\n"
	digits  = "length = 20\nrule \"charset\" {\n  charset = \"0123456789\"\n}\n"
)

// rotating is a hall whose config pg has the password that its database has, and that database.
func rotating(t *testing.T) (*hall, *place) {
	at := &place{password: "old", users: map[string]bool{}}
	h := newHall(t, places{"a": at})
	h.policy = letters
	h.puts(map[string]any{"config/pg": config{Plugin: "places", URL: "a", Username: "root", Password: "old", PasswordPolicy: "p"}})
	return h, at
}

func (h *hall) rotateRoot(c *engine.Call) error {
	_, err := h.b.rotateRoot(c, &configName{"pg"})
	return err
}

// However a rotation fails, the engine can still log in, and the next attempt finishes it with the stored password.
func TestRootPasswordIsNeverLost(t *testing.T) {
	refused := &engine.OutsideError{System: "places", Why: "no"}
	for name, c := range map[string]struct {
		rotates func(set func()) error
		err     bool
	}{
		"it succeeds":              {nil, false},
		"the database refuses":     {func(func()) error { return refused }, true},
		"the answer is lost":       {func(set func()) error { set(); return refused }, true},
		"the node dies on its way": {nil, true},
	} {
		h, at := rotating(t)
		at.rotates = c.rotates
		var err error
		if name == "the node dies on its way" {
			_, err = h.once(false, h.rotateRoot)
			err = errors.Join(err, errDown)
		} else {
			err = h.do(h.rotateRoot)
		}
		found := h.config("config/pg")
		if (err != nil) != c.err || c.err != (found.Password == "old" && found.Next != "") || len(found.Former) > 0 {
			t.Errorf("%s: %v, and it has %s", name, err, shown(found))
		}
		if err := h.logsIn(found); err != nil {
			t.Errorf("%s: the engine is locked out: %v", name, err)
		}
		next := found.Next
		if next == "" {
			next = found.Password
		}
		at.rotates = nil
		if c.err {
			h.must(h.rotateRoot)
		}
		if found = h.config("config/pg"); found.Password != next || found.Next != "" || at.password != string(next) || next == "old" {
			t.Errorf("%s, and again: it has %s, the database %s, want %s", name, shown(found), at.password, next)
		}
	}
}

// If the database rejects a password because of its policy, the next attempt uses the new password policy. A late request may
// still set the earlier password, so that is tried too until a rotation succeeds.
func TestRotationUnderAnotherPolicy(t *testing.T) {
	h, at := rotating(t)
	refuses := func(func()) error { return &engine.OutsideError{System: "places", Why: "no letters"} }
	at.rotates = refuses
	var drawn []engine.Secret
	for i := range maxFormer + 3 {
		if err := h.do(h.rotateRoot); err == nil {
			t.Fatal("a refusal is no error")
		}
		found := h.config("config/pg")
		if want := drawn[max(0, len(drawn)-maxFormer):]; !slices.Equal(found.Former, want) || slices.Contains(drawn, found.Next) {
			t.Fatalf("after attempt %d it has %s, want former %q", i+1, shown(found), want)
		}
		drawn = append(drawn, found.Next)
		h.policy = digits
		if i%2 == 1 {
			h.policy = letters
		}
	}
	at.password = string(drawn[len(drawn)-2])
	if err := h.logsIn(h.config("config/pg")); err != nil {
		t.Errorf("a late request has set an earlier password: %v", err)
	}
	at.rotates = nil
	h.must(h.rotateRoot)
	if found := h.config("config/pg"); string(found.Password) != at.password || found.Next != "" || len(found.Former) > 0 ||
		strings.Trim(string(found.Password), "0123456789") != "" && h.policy == digits {
		t.Errorf("in the end it has %s, and the database %s", shown(found), at.password)
	}
}

// What has no password, or does not exist, is not rotated.
func TestNothingToRotate(t *testing.T) {
	h, at := rotating(t)
	h.puts(map[string]any{"config/open": config{Plugin: "places", URL: "a"}})
	for _, name := range []string{"open", "none"} {
		var invalid *engine.InvalidError
		err := h.do(func(c *engine.Call) error { _, err := h.b.rotateRoot(c, &configName{name}); return err })
		if !errors.As(err, &invalid) || at.password != "old" {
			t.Errorf("%s: %v, and the database has %s", name, err, at.password)
		}
	}
}
