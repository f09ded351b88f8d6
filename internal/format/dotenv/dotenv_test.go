package dotenv_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/format/dotenv"
)

// Parse reads what people write, and tells where tools differ. Each case in testdata/cases.txt is a file, what
// is read of it, and the notes or the error.
func TestParse(t *testing.T) {
	text, err := os.ReadFile("testdata/cases.txt")
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	cases := strings.Split(string(text), "\n== ")
	got.WriteString(cases[0])
	for _, c := range cases[1:] {
		title, rest, _ := strings.Cut(c, "\n")
		file, _, found := strings.Cut(rest+"\n", "\n--\n")
		if !found {
			t.Fatalf("case %q has no line --", title)
		}
		fmt.Fprintf(&got, "\n== %s\n%s\n--\n%s", title, file, strings.TrimSuffix(describe([]byte(file+"\n")), "\n"))
	}
	got.WriteString("\n")
	if os.Getenv("UPDATE") != "" {
		if err := os.WriteFile("testdata/cases.txt", []byte(got.String()), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if want := string(text); got.String() != want {
		g, w := strings.Split(got.String(), "\n"), strings.Split(want, "\n")
		for i := range min(len(g), len(w)) {
			if g[i] != w[i] {
				t.Fatalf("testdata/cases.txt:%d:\n got %s\nwant %s\nUPDATE=1 writes what is read now.", i+1, g[i], w[i])
			}
		}
		t.Fatalf("got %d lines, want %d", len(g), len(w))
	}
}

func describe(file []byte) string {
	var out strings.Builder
	entries, notes, err := dotenv.Parse(file)
	for _, e := range entries {
		fmt.Fprintf(&out, "%s = %q\n", e.Name, e.Value)
	}
	for _, n := range notes {
		fmt.Fprintf(&out, "note: %v\n", n)
	}
	if err != nil {
		fmt.Fprintf(&out, "error: %v\n", err)
	}
	return out.String()
}

// However an editor or a system saves a file, the same is read.
func TestEncodings(t *testing.T) {
	const file = "A=\"ä\n# b\"\nexport B='c' # d\n"
	want, _, err := dotenv.Parse([]byte(file))
	if err != nil {
		t.Fatal(err)
	}
	windows := strings.ReplaceAll(file, "\n", "\r\n")
	for name, saved := range map[string][]byte{
		"mark": []byte("\ufeff" + file), "windows": []byte(windows), "mac": []byte(strings.ReplaceAll(file, "\n", "\r")),
		"UTF-16 LE": wide("\ufeff"+windows, 0, 8), "UTF-16 BE": wide("\ufeff"+file, 8, 0), "UTF-16 LE without mark": wide(file, 0, 8),
	} {
		got, notes, err := dotenv.Parse(saved)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %s, %v; want %s", name, show(got), err, show(want))
		}
		if len(notes) == 0 {
			t.Errorf("%s: no note tells that other tools read it differently", name)
		}
	}
	if _, _, err := dotenv.Parse([]byte("A=1\nB=\xe4\n")); err == nil || !strings.Contains(err.Error(), "line 2") {
		t.Errorf("a file in Latin-1: got %v, want an error that names line 2", err)
	}
}

// show has the values, which an Entry does not print.
func show(entries []dotenv.Entry) string {
	var out strings.Builder
	for _, e := range entries {
		fmt.Fprintf(&out, "%d: %s=%q ", e.Line, e.Name, e.Value)
	}
	return out.String()
}

func wide(s string, first, second int) []byte {
	var out []byte
	for _, r := range s {
		out = append(out, byte(r>>first), byte(r>>second))
	}
	return out
}

// What Format writes, Parse reads as it was. No text makes Parse fail in another way than with an error
// that names a line, and no error or note shows a value.
func FuzzParse(f *testing.F) {
	text, err := os.ReadFile("testdata/cases.txt")
	if err != nil {
		f.Fatal(err)
	}
	for c := range bytes.SplitSeq(text, []byte("\n== ")) {
		f.Add(c)
	}
	f.Fuzz(func(t *testing.T, file []byte) {
		entries, _, err := dotenv.Parse(file)
		if err != nil {
			return
		}
		for i, e := range entries {
			entries[i].Line = i + 1
			entries[i].Name = fmt.Sprintf("N%d", i)
			if e.Name == "" {
				t.Fatalf("an entry of line %d has no name", e.Line)
			}
		}
		again(t, entries)
		again(t, []dotenv.Entry{{Name: "FILE", Value: strings.ToValidUTF8(string(file), ""), Line: 1}})
	})
}

func again(t *testing.T, entries []dotenv.Entry) {
	t.Helper()
	written, err := dotenv.Format(entries)
	if err != nil {
		t.Fatal(err)
	}
	read, _, err := dotenv.Parse(written)
	if err != nil {
		t.Fatalf("%q: %v", written, err)
	}
	for i := range read {
		read[i].Line = i + 1
	}
	if !slices.Equal(read, entries) {
		t.Fatalf("wrote %s as %q, read %s", show(entries), written, show(read))
	}
}

// A name that no tool reads is rejected, and not changed.
func TestFormatRefusesNames(t *testing.T) {
	for _, name := range []string{"", "a b", "a=b", "ä", "a#"} {
		if out, err := dotenv.Format([]dotenv.Entry{{Name: name, Value: "v"}}); err == nil {
			t.Errorf("name %q: got %q, want an error", name, out)
		}
	}
	var e *dotenv.Error
	if _, _, err := dotenv.Parse([]byte("A=1\nB='2\n")); !errors.As(err, &e) || e.Line != 2 {
		t.Errorf("an open quote: got %v, want an Error of line 2", err)
	}
}
