package cli_test

import (
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/show"
)

// YAML output quotes strings that would parse as another type.
func TestYAMLKeepsTypes(t *testing.T) {
	var shown strings.Builder
	inv := &cli.Invocation{Out: &shown, Format: show.FormatYAML}
	view := map[string]any{"a": "12", "b": 12, "c": "true", "d": "x: y", "e": "line\nline", "f": "", "g": nil}
	if err := inv.Render(view, nil); err != nil {
		t.Fatal(err)
	}
	want := "a: \"12\"\nb: 12\nc: \"true\"\nd: \"x: y\"\ne: |-\n  line\n  line\nf: \"\"\ng: null\n"
	if shown.String() != want {
		t.Errorf("got\n%s\nwant\n%s", shown.String(), want)
	}
}
