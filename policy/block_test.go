package policy

import (
	"strings"
	"testing"
)

// A copy decides at its new pattern as the original does at the old one, and is added only once.
func TestAppendCopies(t *testing.T) {
	for _, text := range []string{
		`path "old/a" { capabilities = ["deny"] } # no line end`,
		"\ufeffpath \"/old/a\" {\r\n capabilities = [\"read\"]\r\n comment = \"x\"\r\n mfa_methods = [\"app\"]\r\n}\r\n",
		`path "old/{{identity.entity.name}}" { capabilities = ["read"], required_reason_pattern = "T-\\d+" }`,
		`path "old/*" { capabilities = ["read"], control_group = { factor "x" { identity { group_names = ["g"], approvals = 2 } } } }`,
		`{"name": "n", "path": {"old/a": [{"capabilities": ["read"]}, {"capabilities": ["list"], "required_reason": true, "min_wrapping_ttl": 5}]}}`,
	} {
		blocks, err := Blocks(text)
		if err != nil {
			t.Fatal(err)
		}
		var copies []Block
		for _, b := range blocks {
			copies = append(copies, b.CopyTo(strings.Replace(b.Pattern, "old", "new", 1), false))
		}
		longer, err := Append(text, copies)
		if err != nil {
			t.Fatalf("%s: %v", longer, err)
		}
		verdict := func(text, path string) Verdict {
			p, err := Parse("p", text)
			if err != nil {
				t.Fatal(err)
			}
			return Compile(p.Expand(func(string) (string, bool) { return "a", true })).Decide(Request{Path: path, Capability: CapabilityRead}).Why
		}
		for _, path := range []string{"old/a", "new/a"} {
			if got, want := verdict(longer, path), verdict(text, "old/a"); got != want || want == NoRule {
				t.Errorf("%s: got %v, want %v:\n%s", path, got, want, longer)
			}
		}
		if again, err := Append(longer, copies); err != nil || again != longer {
			t.Errorf("a second Append changes the text (%v):\n%s", err, again)
		}
	}
}
