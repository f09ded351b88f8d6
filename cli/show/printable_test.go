package show_test

import (
	"testing"

	"github.com/conclave-secrets/conclave/cli/show"
)

// Control characters in a table cannot move the terminal's cursor.
func TestPrintableQuotesControls(t *testing.T) {
	for in, want := range map[string]string{"a ": `"a "`, "Bu\u0308ro": `"Bu\u0308ro"`, "B\u00fcro": "B\u00fcro",
		"plain é": "plain é", "a\x1b[2J": `"a\x1b[2J"`, "a\nb": `"a\nb"`, "\u009b": `"\u009b"`} {
		if got := show.Printable(in); got != want {
			t.Errorf("printable(%q) = %s, want %s", in, got, want)
		}
	}
}
