package environments

import "testing"

func TestParseSelection(t *testing.T) {
	for text, want := range map[string]string{
		"shop/staging":      "sys/environments/shop/staging",
		"/shop/staging/":    "sys/environments/shop/staging",
		"shop/staging/api":  "sys/environments/shop/staging/services/api",
		"shop":              "",
		"shop//api":         "",
		"shop/staging/..":   "",
		"shop/staging/a/b":  "",
		"shop/staging/a?b=": "",
	} {
		if name, err := ParseSelection(text); (err != nil) != (want == "") || err == nil && name.Path() != want {
			t.Errorf("%q gives %s (%v), want %q", text, name.Path(), err, want)
		}
	}
}

func TestApprovals(t *testing.T) {
	for needs, want := range map[string]string{
		"1 of leads":                "1 approval from leads",
		"11 of leads, and 1 of ops": "11 approvals from leads, and 1 approval from ops",
	} {
		if got := Approvals(needs); got != want {
			t.Errorf("%q gives %q, want %q", needs, got, want)
		}
	}
}
