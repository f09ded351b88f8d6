package testmanual

import (
	"slices"
	"testing"
)

func TestSteps(t *testing.T) {
	got := Steps("$ a \\\n  b\n1\n2\n$ c 'x\n$ y'   # it's exit code 3\n$ d <<'EOF'\nit's\nEOF\n3\n$ e |\n  f <<<g\n4\n")
	want := []Step{{"a \\\n  b", "1\n2\n"}, {"c 'x\n$ y'   # it's exit code 3", ""}, {"d <<'EOF'\nit's\nEOF", "3\n"}, {"e |\n  f <<<g", "4\n"}}
	if !slices.Equal(got, want) {
		t.Fatalf("got %q, want %q", got, want)
	}
	if got[0].ExitCode() != 0 || got[1].ExitCode() != 3 {
		t.Errorf("exit codes %d and %d, want 0 and 3", got[0].ExitCode(), got[1].ExitCode())
	}
}

func TestMatches(t *testing.T) {
	for _, c := range []struct {
		printed, output string
		want            bool
	}{
		{"a  b\n", "a b\n\n", true},
		{"a\n", "a", true},
		{"a\n", "a\nb\n", false},
		{"b\n", "a\nb\n", false},
		{"a.c\n", "abc\n", false},
		{"token hvs.…\n", "token hvs.123\n", true},
		{"token hvs.…\n", "token hvs.123\nmore\n", false},
		{"…\nb\n…\n", "a\na\nb\n", true},
		{"…\nb\n…\n", "a\nab\n", false},
		{"at 2026-01-02 03:04:05Z\n", "at 2031-11-12 13:14:15Z\n", true},
		{"at 2026-01-02 03:04:05Z\n", "at never\n", false},
	} {
		if got := Matches(c.printed, c.output); got != c.want {
			t.Errorf("Matches(%q, %q) = %v", c.printed, c.output, got)
		}
	}
}
