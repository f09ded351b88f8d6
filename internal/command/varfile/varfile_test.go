package varfile

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/command/varfile/varfiletest"
)

func TestExpandConvertsOnlyWhatAShellWould(t *testing.T) {
	f, err := Read(".env", []byte("A=${X}/${Y:-y}\nB='${X}'\nC=\"\\${X}\"\nD=${X}{{conclave:a/b#c}}\n"), Options{Expand: true})
	got := fmt.Sprint(err)
	for _, e := range f.Edits {
		got += fmt.Sprintf(" %s:%t", e.Value.Text, e.Literal)
	}
	if got != "<nil> {{conclave:X}}/${Y:-y}:false ${X}:true ${X}:true ${X}{{conclave:a/b#c}}:true" {
		t.Error(got)
	}
}

func FuzzRead(f *testing.F) {
	for _, file := range varfiletest.Files {
		f.Add(file.File, file.Text)
	}
	f.Fuzz(func(t *testing.T, name, text string) {
		if got, err := Read(name, []byte(text), Options{Expand: true}); (err == nil) == (got.Edits == nil) {
			t.Errorf("%d edits, and the error %v", len(got.Edits), err)
		}
	})
}

func TestEveryLayoutNotesAKeyThatIsStoredAsOneLine(t *testing.T) {
	const key = `-----BEGIN KEY-----\nAAAA\n-----END KEY-----`
	for name, text := range map[string]string{
		".env":         "KEY='" + key + "'\n",
		"a.yaml":       "KEY: '" + key + "'\n",
		"a.csv":        "Key,Value\nKEY," + key + "\n",
		"a.json":       fmt.Sprintf(`{"KEY": %q}`, key),
		"list.json":    fmt.Sprintf(`[{"key": "KEY", "value": %q}]`, key),
		"doppler.json": fmt.Sprintf(`{"KEY": {"computed": %q}}`, key),
	} {
		f, err := Read(name, []byte(text), Options{})
		if err != nil || f.Edits[0].Value.Text != key || !slices.Contains(f.Notes, `the value of KEY has \n, which is stored as two characters`) {
			t.Errorf("%s: got the notes %q, and %v", name, f.Notes, err)
		}
	}
}

func TestApostrophesAndEmptyRows(t *testing.T) {
	for text, want := range map[string]string{
		"A='it's'\nB='x'\n":                 "A=it's B=x",
		"A='rock 'n' roll' \r\n":            "A=rock 'n' roll",
		"A='it'\\''s'\n":                    "no closing quote",
		"A='x' B='y'\n":                     "no closing quote",
		"A='x'; echo 'y'\n":                 "no closing quote",
		"Key,Value\nA,1\n,\n  \nB,\n,,\n\n": "A=1 B=",
		"Key,Value\nA,1,2\n":                "entry 1 does not have two columns",
		"Key,Value\n,1\n":                   "lacks key or value",
	} {
		f, err := Read("", []byte(text), Options{})
		var got []string
		for _, e := range f.Edits {
			got = append(got, e.Name+"="+e.Value.Text)
		}
		if strings.Join(got, " ") != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%q: got %q and %v, want %s", text, got, err, want)
		}
	}
}
