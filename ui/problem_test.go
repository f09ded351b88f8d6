package ui

import (
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

func TestASentenceKeepsANameAsItIs(t *testing.T) {
	for text, want := range map[string]string{"": "", "sealed": "Sealed.", "the path is a/b": "The path is a/b.",
		"shop/staging has changed": "shop/staging has changed.", "db_password: too long": "db_password: too long."} {
		if got := sentence(text); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestADenialSaysSoOnce(t *testing.T) {
	for want, e := range map[string]*core.Error{
		"|Ask an administrator for access.":                      {Message: "permission denied"},
		"You may not read a/b.|Ask an administrator for access.": {Message: "permission denied: you may not read a/b"},
		"It is protected.|Make a change request.":                {Message: "permission denied: it is protected", Hint: "make a change request"},
	} {
		e.Reason = conclavev1.Reason_REASON_DENIED
		if p := explainRefusal(e); p.Text+"|"+p.Hint != want {
			t.Errorf("got %q and %q, want %q", p.Text, p.Hint, want)
		}
	}
}

func TestWarningsAfterARedirectStayWhole(t *testing.T) {
	got := fitting([]string{"line 1 is odd", "Line 2 too.", strings.Repeat("long ", 10), "last"}, 40)
	if want := []string{"line 1 is odd.", "Line 2 too.", "This page has no room for 2 more warnings."}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestWhitespaceIsLabelledAndTheValueEscaped(t *testing.T) {
	const want = `<span data-whitespace="2 spaces">  </span>&lt;a b<span data-whitespace="1 tab, 1 line break">` + "\t\n</span>"
	if got := markedValue("  <a b\t\n"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}
