package envcmd

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// The script environments.txt in cmd/conclave tests these commands with a real node. These tests cover terminals, and each guard alone.

func names(t *testing.T, texts string) (all []environments.Name) {
	for text := range strings.FieldsSeq(texts) {
		name, err := environments.ParseName(text)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, name)
	}
	return all
}

func TestOnlyDevelopmentIsObvious(t *testing.T) {
	for texts, want := range map[string]bool{
		"shop/development shop/production": true, "shop/dev": true, "shop/staging": true,
		"shop/production": false, "shop/devops shop/qa": false, "shop/dev shop/local": false, "shop/dev web/staging": false,
	} {
		all := names(t, texts)
		if got, ok := obvious(all); ok != want || ok && got != all[0] {
			t.Errorf("%s: %v, %v", texts, got, ok)
		}
	}
}

func TestInitAsksOnATerminal(t *testing.T) {
	all := names(t, "shop/qa web/qa")
	for typed, want := range map[string]environments.Name{"2\n": all[1], "shop/qa\r\n": all[0], "3\n": {}, "\n": {}, "": {}} {
		inv, _, said := clitest.World(t, typed, nil)
		inv.InIsTerminal = true
		if got, err := ask(inv, all); got != want || (err != nil) != (want.Project == "") || !strings.Contains(said.String(), "2  web/qa") {
			t.Errorf("%q: %v, %v after %q", typed, got, err, said)
		}
	}
}

func TestAValueIsTakenAsTyped(t *testing.T) {
	for _, typed := range []string{"@file", "-", `\@a`, " a=b ", "{{conclave:a/b#c}}"} {
		inv, _, said := clitest.World(t, "", nil)
		inv.InIsTerminal, inv.ReadHidden = true, func(context.Context) ([]byte, error) { return []byte(typed), nil }
		edits, err := setRequest{}.edits(inv, []string{"KEY"})
		if err != nil || edits[0].Value.Text != typed || edits[0].Literal || said.String() != "Value of KEY (not shown): \n" {
			t.Errorf("%q: %v, %v after %q", typed, edits, err, said)
		}
	}
}

func TestReferencesFromInputNeedAFlag(t *testing.T) {
	for _, references := range []bool{false, true} {
		inv, _, said := clitest.World(t, "KEY={{conclave:a/b#c}}\n", nil)
		edits, err := setRequest{file: "-", references: references}.edits(inv, nil)
		if err != nil || edits[0].Literal == references || strings.Contains(said.String(), "--references") == references {
			t.Errorf("--references=%v: %v, %v after %q", references, edits, err, said)
		}
	}
}

func TestAChangeRequestIsNoSuccess(t *testing.T) {
	inv, _, _ := clitest.World(t, "", nil)
	inv.Format = show.FormatJSON
	r := environments.Result{Request: "abc", Needs: "1 of leads"}
	if err := report(inv, r, r, false, true); exit.Code(err) != exit.Waiting || !strings.Contains(exit.Hint(err), "conclave env apply abc") {
		t.Errorf("%v, with the hint %q", err, exit.Hint(err))
	}
}

func TestAnEditSendsOnlyWhatHasChanged(t *testing.T) {
	const looks = "{{conclave:a/b#c}}"
	e := environments.Environment{Variables: []environments.Variable{
		{Name: "A", Secret: "s", Stored: &environments.Value{Text: "one\r\ntwo"}},
		{Name: "BINARY", Secret: "s", Stored: &environments.Value{Text: "/w==", Base64: true}},
		{Name: "INHERITED", Secret: "p", Inherited: "shop/shared", Stored: &environments.Value{Text: "1"}},
		{Name: "TEXT", Secret: "s", Inactive: true, Stored: &environments.Value{Text: looks}},
	}}
	for _, c := range []struct{ old, new, want string }{
		{"\n", "\r\n", ""},
		{"TEXT=", "RENAMED=", "RENAMED literal, TEXT unset"},
		{"#c", "#d", "TEXT literal"},
		{"TEXT=", "NEW={{conclave:x/y#z}}\nTEXT=", "NEW"},
		{"TEXT='" + looks + "'", "TEXT", "error"},
		{"TEXT=", "A=again\nTEXT=", "error"},
	} {
		d, err := newDraft(t.TempDir(), environments.Name{Project: "shop", Environment: "qa"}, e)
		if err != nil {
			t.Fatal(err)
		}
		text, err := os.ReadFile(d.file())
		if err == nil {
			err = os.WriteFile(d.file(), []byte(strings.ReplaceAll(string(text), c.old, c.new)), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		edits, err := d.edits()
		if err != nil {
			got = []string{"error"}
		}
		for _, e := range edits {
			got = append(got, e.Name+map[bool]string{true: " literal"}[e.Literal]+map[bool]string{true: " unset"}[e.Unset])
		}
		if strings.Join(got, ", ") != c.want {
			t.Errorf("%q for %q: %q, %v; want %q", c.new, c.old, got, err, c.want)
		}
	}
}

// A finished edit removes its folder, so --resume must not take any other.
func TestResumeTakesOnlyADraft(t *testing.T) {
	dir := t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, baseFile), []byte("{}"), 0o600); err != nil {
		t.Fatal(err)
	}
	if _, err := openDraft(dir); err == nil {
		t.Error("another folder was taken for a draft")
	}
}

func TestADraftIsInMemory(t *testing.T) {
	inv, _, _ := clitest.World(t, "", map[string]string{"XDG_RUNTIME_DIR": "/proc"})
	if dir, err := draftParent(inv, ""); err == nil && (dir == "/proc" || !inMemory(dir)) || err != nil && !strings.Contains(exit.Hint(err), "--dir") {
		t.Errorf("%q, %v", dir, err)
	}
}
