package varfile

import (
	"fmt"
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
