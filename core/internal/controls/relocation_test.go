package controls

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/policy"
)

func TestBelowReturnsWhatAPatternMatchesInAMount(t *testing.T) {
	const none = "no match"
	for pattern, want := range map[string]string{
		"team/kv": "", "team/kv/a/*": "/a/*", "+/+/a": "/a", "*": "/*", "te*": "/*", "team/kv*": "/*", "team/k{{identity.entity.name}}/a": "/a",
		"t{{identity.entity.name}}*": "/*",
		"team":                       none, "team/k": none, "team/kv2/*": none, "x*": none, "te*/kv": none, "team/x{{identity.entity.name}}/a": none,
	} {
		if got, matches := below(pattern, "team/kv"); matches != (want != none) || matches && got != want {
			t.Errorf("%s: got %q, %v; want %q", pattern, got, matches, want)
		}
	}
	for pattern, want := range map[string]bool{"kv": true, "kv*": true, "kv/a": true, "k*": false, "kv2/a": false, "+/a": false} {
		if names(pattern, "kv") != want {
			t.Errorf("%s names the mount: %v", pattern, !want)
		}
	}
}

func TestEachBlockIsCopiedOnlyIfItKeepsItsMeaning(t *testing.T) {
	bodies := map[string]string{"read": `["read"]`, "list": `["list"]`, "write": `["read", "update"]`, "deny": `["deny"]`,
		"reason": `["read"], required_reason = true`,
		"fields": `["read"], required_parameters = ["x"]`}
	outcomes := map[blockOutcome]string{unaffected: "unaffected", leftBehind: "left", copied: "copied", copiedAsDeny: "denied"}
	for _, c := range []struct {
		to       string // of a move from team/kv; "": a conversion
		policies string // "PATTERN BODY" with commas, and semicolons between policies
		want     string
	}{
		{"new", "other/* deny, team/kv/a read, team/kv/a deny, team/kv/a reason, team/kv/a fields, new/a deny, * reason",
			"left copied copied copied unaffected unaffected"},
		{"new", "+/kv/a deny, +/kv/a reason, team/* deny", "copied left copied"},
		{"new", "team/{{identity.entity.name}}/a deny, team/kv/{{identity.entity.name}} deny", "left copied"},
		{"team/new", "team/{{identity.entity.name}}/a deny, team/+/a deny", "left unaffected"},
		{"team/new", "team/* read; team/kv/a list, team/kv/b write, +/kv/c list, team/kv/d/* reason", "unaffected copied left left copied"},
		{"team/new", "team/* read; team/kv/a/* list; team/kv/a/b read", "unaffected copied copied"},
		{"new", "team/kv/* reason; team/kv/a list", "copied copied"},
		{"new", "team/kv/* read; team/kv/a list", "left left"},
		{"new", "new/* read; team/kv/a list", "unaffected left"},
		{"new", "* read, team/kv/a list; team/kv/b list", "unaffected copied left"},
		{"", "team/kv/a read, team/kv/data/a read, team/kv/data/a deny, team/kv/a reason, team/kv/a fields", "left unaffected copied copied denied"},
		{"", "team/kv/* fields, team/kv/* reason", "left unaffected"},
		{"", "team/kv/+/a/* reason, team/kv/+/a reason, team/kv/a/* reason", "left copied copied"},
		{"new", "team/kv/+/a/* reason", "copied"},
		{"", "team/{{identity.entity.name}}/* deny", "unaffected"},
	} {
		var policies []storedPolicy
		for i, list := range strings.Split(c.policies, "; ") {
			text := ""
			for block := range strings.SplitSeq(list, ", ") {
				pattern, body, _ := strings.Cut(block, " ")
				text += fmt.Sprintf("path %q { capabilities = %s }\n", pattern, bodies[body])
			}
			blocks, err := policy.Blocks(text)
			if err != nil {
				t.Fatal(err)
			}
			policies = append(policies, storedPolicy{fmt.Sprint(i), text, blocks})
		}
		r := converted("team/kv/")
		if c.to != "" {
			r = moved("team/kv/", c.to)[0]
		}
		var got []string
		for _, b := range r.place(policies, c.to == "") {
			got = append(got, outcomes[b.outcome])
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s, to %q: got %s, want %s", c.policies, c.to, got, c.want)
		}
	}
}
