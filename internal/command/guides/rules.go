package guides

import (
	"cmp"
	"fmt"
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
	check: func(r *run) error {
		name, text := ruleText(r)
		if err := r.unused(rule.Mount + "/rule/" + name); err != nil {
			return err
		}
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
	},
	apply: func(r *run) error {
		name, text := ruleText(r)
		r.changed("Created the rule %s.", name)
		return r.Change(rule.Mount, object{"text": text}, nil, func(api steps.API) error { return api.Delete(rule.Mount + "/rule/" + name) })
	},
}

func ruleText(r *run) (name, text string) {
	name, demands := cmp.Or(r.get("name"), r.get("preset")), rulePresets[r.get("preset")]
	if demands == "" {
		if demands = "min_length = " + r.get("min-length") + "\n"; r.in.Has("max-age") {
			demands += "max_age = \"" + r.get("max-age") + "d\"\n"
		}
		for _, key := range r.in["require"] {
			demands += key + " = true\n"
		}
	}
	body := fmt.Sprintf("paths = [%q]\n%son_write = %q", r.get("folder")+"*", demands, r.get("on-write"))
	return name, fmt.Sprintf("rule %q {\n  %s\n}\n", name, strings.ReplaceAll(body, "\n", "\n  "))
}
