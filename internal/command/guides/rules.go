package guides

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/rule"
)

// rulePresets are the requirements of a rule, by the field "preset".
var rulePresets = map[string]string{
	"baseline":   "max_age = \"365d\"\nmin_length = 16\n",
	"production": "max_age = \"90d\"\nmin_length = 20\nmin_strength = 80\nunique = true\nmust_have_owner = true\n",
}

var ownRule = when("preset", "custom")

var rules = &Guide{Name: "rules", Title: "Compliance rule", Task: taskProtect, Page: "/ui/insight/bounds", PageLabel: "See the violations",
	Summary: "Require secrets to be strong, fresh, unique and owned",
	Example: "--folder secret/ --preset production --on-write refuse",
	Fields: []Field{
		{Name: "folder", Label: "Secrets", Kind: Choice, from: folderOptions},
		{Name: "preset", Label: "Requirements", Kind: Choice, Default: "baseline", options: options(
			"baseline", "Baseline: 16 characters, changed every year",
			"production", "Production: 20 characters, 80 bits, unique, owned, changed every 90 days", "custom", "Your own")},
		{Name: "min-length", Label: "Minimum length", Default: "20", When: ownRule, format: aNumber},
		{Name: "max-age", Label: "Maximum age in days", Optional: true, When: ownRule, format: aNumber},
		{Name: "require", Label: "Each secret must", Kind: Choices, Optional: true, When: ownRule,
			options: options("unique", "be unique", "no_reuse", "not reuse its earlier values", "must_have_owner", "have an owner",
				"must_rotate", "rotate automatically")},
		{Name: "on-write", Label: "When a weak value is written", Kind: Choice, Default: "warn", options: options("warn", "Warn", "refuse", "Reject it")},
		{Name: "name", Label: "Name of the rule", Help: "By default, that of the requirements.", Optional: true, format: aName},
	},
	Configured: func(api steps.API) (names []string, _ error) {
		var all insight.Rules
		err := api.Read(rule.Mount, &all)
		for _, r := range all.Rules {
			names = append(names, r.Name)
		}
		return names, err
	},
	open: openRule,
	check: func(r *run) error {
		name, text := ruleText(r)
		if err := r.unused(rule.Mount + "/rule/" + name); err != nil {
			return err
		}
		return testRule(r, text)
	},
	apply: func(r *run) error {
		name, text := ruleText(r)
		r.changed("Created the rule %s.", name)
		return r.Change(rule.Mount, object{"text": text}, nil, func(api steps.API) error { return api.Delete(rule.Mount + "/rule/" + name) })
	},
}

func testRule(r *run, text string) error {
	var found struct {
		Rules      []insight.Tally
		Violations []rule.Verdict
		Partial    bool
	}
	if err := r.Write(rule.Mount, object{"text": text, "dry_run": true}, &found); err != nil {
		return err
	}
	for _, t := range found.Rules {
		r.passed("Secrets that the rule covers: %d. In violation: %d. They stay readable.", t.Secrets, t.Broken)
	}
	for _, v := range found.Violations {
		r.warn("%s: %s.", v.Path, v.Why)
	}
	if found.Partial {
		r.warn("Not all secrets were checked. The next inventory scan checks the rest.")
	}
	return nil
}

// ruleLine matches the line of a rule's text that sets a key. Its groups are the start of the line, and the value.
func ruleLine(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^([ \t]*` + key + `[ \t]*=[ \t]*)("[^"\n]*"|\w+)`)
}

// withLine changes one line of a rule's text, and keeps its other keys and its comments. An empty value removes the key.
func withLine(text, key, value string) string {
	at := ruleLine(key).FindStringSubmatchIndex(text)
	switch end := strings.LastIndex(text, "}"); {
	case at != nil && value == "":
		return text[:at[0]] + strings.TrimPrefix(text[at[1]:], "\n")
	case at != nil:
		return text[:at[4]] + value + text[at[5]:]
	case value != "" && end >= 0:
		return text[:end] + "  " + key + " = " + value + "\n" + text[end:]
	}
	return text
}

func openRule(e *edit) {
	var stored struct{ Text string }
	if e.failed(e.Read(rule.Mount+"/rule/"+e.Name, &stored)) {
		return
	}
	if !strings.Contains(strings.TrimSpace(stored.Text), "\n") {
		e.failed(reject("Change it with 'conclave audit rule write'.", "the rule %s is written on one line", e.Name))
		return
	}
	text, rec := stored.Text, e.recordOf(rule.Mount, partial, object{"text": stored.Text})
	value := func(key string) string {
		if found := ruleLine(key).FindStringSubmatch(stored.Text); found != nil {
			return strings.Trim(found[2], `"`)
		}
		return ""
	}
	set := func(body object, key, value string) error {
		text = withLine(text, key, value)
		body["text"] = text
		return nil
	}
	rec.custom("min-length", []string{value("min_length")}, func(r *run, body object) error { return set(body, "min_length", r.get("min-length")) })
	rec.custom("max-age", []string{strings.TrimSuffix(value("max_age"), "d")}, func(r *run, body object) error {
		if !r.in.Has("max-age") {
			return set(body, "max_age", "")
		}
		return set(body, "max_age", strconv.Quote(r.get("max-age")+"d"))
	})
	rec.custom("on-write", []string{value("on_write")}, func(r *run, body object) error { return set(body, "on_write", strconv.Quote(r.get("on-write"))) })
	keys := valuesOf(e.guide.Fields[e.guide.index("require")].options)
	required := slices.DeleteFunc(keys, func(key string) bool { return value(key) != "true" })
	rec.custom("require", required, func(r *run, body object) error {
		for _, key := range without(required, r.in["require"]) {
			text = withLine(text, key, "")
		}
		for _, key := range without(r.in["require"], required) {
			text = withLine(text, key, "true")
		}
		body["text"] = text
		return nil
	})
	e.previews, e.try = true, func(r *run) error { return testRule(r, text) }
}

func ruleText(r *run) (name, text string) {
	name, demands := cmp.Or(r.get("name"), r.get("preset")), rulePresets[r.get("preset")]
	if demands == "" {
		demands = "min_length = " + r.get("min-length") + "\n"
		if r.in.Has("max-age") {
			demands += "max_age = \"" + r.get("max-age") + "d\"\n"
		}
		for _, key := range r.in["require"] {
			demands += key + " = true\n"
		}
	}
	body := fmt.Sprintf("paths = [%q]\n%son_write = %q", r.get("folder")+"*", demands, r.get("on-write"))
	return name, fmt.Sprintf("rule %q {\n  %s\n}\n", name, strings.ReplaceAll(body, "\n", "\n  "))
}
