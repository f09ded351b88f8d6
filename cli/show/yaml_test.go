package show_test

import (
	"bytes"
	"encoding/json"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/cli/show"
)

func readYAML(t *testing.T, view any) any {
	t.Helper()
	var text bytes.Buffer
	if err := show.WriteYAML(&text, view); err != nil {
		t.Fatal(err)
	}
	var got any
	if err := yaml.Unmarshal(text.Bytes(), &got); err != nil {
		t.Fatalf("%v in\n%s", err, text.Bytes())
	}
	for _, r := range text.String() {
		if r != '\n' && show.Unshown(r) && r != '\t' {
			t.Errorf("%U stands in\n%s", r, text.Bytes())
		}
	}
	return got
}

// Every string round-trips, as a value, as a key and in lists.
func TestYAMLKeepsTexts(t *testing.T) {
	all := map[string]any{}
	for _, s := range clitest.TrickyTexts {
		if got := readYAML(t, s); got != s {
			t.Errorf("%q comes back as %#v", s, got)
		}
		all[s] = map[string]any{"list": []any{s, []any{s, s}, map[string]any{s: s, "and": s}}, "empty": []any{}, "none": map[string]any{}}
	}
	if got := readYAML(t, all); !reflect.DeepEqual(got, any(all)) {
		t.Errorf("together they come back as %v", got)
	}
	for _, s := range clitest.TrickyTexts[:27] {
		if line := show.YamlLine(s); line[0] != '"' {
			t.Errorf("%q stands without quotation marks", s)
		}
	}
}

// Documents of any shape round-trip.
func TestYAMLKeepsShapes(t *testing.T) {
	dice := rand.New(rand.NewPCG(1, 2))
	var make func(depth int) any
	make = func(depth int) any {
		switch n := dice.IntN(8); {
		case n < 2 && depth < 5:
			list := []any{}
			for range dice.IntN(4) {
				list = append(list, make(depth+1))
			}
			return list
		case n < 5 && depth < 5:
			object := map[string]any{}
			for range dice.IntN(4) {
				object[clitest.TrickyTexts[dice.IntN(len(clitest.TrickyTexts))]] = make(depth + 1)
			}
			return object
		case n == 5:
			return []any{true, false, nil, 7, -1, 1.5}[dice.IntN(6)]
		}
		return clitest.TrickyTexts[dice.IntN(len(clitest.TrickyTexts))]
	}
	for range 2000 {
		want := make(0)
		if got := readYAML(t, want); !reflect.DeepEqual(got, want) {
			t.Fatalf("%#v comes back as %#v", want, got)
		}
	}
}

func TestYAMLNumbers(t *testing.T) {
	for sent, want := range map[string]string{"7": "7", "1e5": "1.0e+5", "1.5E-7": "1.5e-7", "-2e+3": "-2.0e+3",
		"12345678901234567890123": "12345678901234567890123"} {
		var text bytes.Buffer
		if err := show.WriteYAML(&text, json.RawMessage(sent)); err != nil || strings.TrimSpace(text.String()) != want {
			t.Errorf("%s becomes %s, %v", sent, text.String(), err)
		}
	}
}

// JSON output escapes terminal control characters without changing the value.
func TestJSONShowsWhatIsHidden(t *testing.T) {
	for _, s := range clitest.TrickyTexts {
		text, err := json.Marshal(s)
		if err != nil {
			t.Fatal(err)
		}
		spelled := show.SpellOut(text, show.EscapeJSON)
		var got string
		if err := json.Unmarshal(spelled, &got); err != nil || got != s {
			t.Errorf("%q comes back as %q, %v", s, got, err)
		}
		if bytes.ContainsFunc(spelled, show.Unshown) {
			t.Errorf("%q is shown as %s", s, spelled)
		}
	}
}
