// Package rules is the feature of compliance rules. Its routes below sys/rules write them and their exceptions.
// core/ruling stores them, and enforces them on requests.
package rules

import (
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/rule"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{Routes},
		Manifest: manifest.Manifest{
			Name:        "compliance rules",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{feature.Spaces("rules and exceptions", manifest.Access, txn.SpaceRule)},
			Routes:      manifest.Routes{manifest.Configures: {"rules"}},
			Jobs:        []manifest.Job{},
			Paths: []manifest.Path{
				{Name: "the paths of compliance rules", OnMove: manifest.Rewritten, OnDisable: manifest.Named, Control: true,
					Moved: controls.Hook(moveRules), Disabled: controls.Hook(rulesOfMount)},
				{Name: "exceptions", OnMove: manifest.Named, OnDisable: manifest.Named, Control: true,
					Moved: controls.Hook(nameExceptions), Disabled: controls.Hook(nameExceptions)},
			},
			Shortcuts: []manifest.Shortcut{feature.Reports("rules")},
		},
	}
}

func moveRules(k *controls.Check, c controls.MountChange) error {
	stored, err := ruling.Load(k.Call.Tokens.Tx)
	if err != nil {
		return err
	}
	for _, r := range stored.Rules {
		var more []string
		for _, path := range r.Paths {
			more = append(more, c.Patterns(string(path))...)
		}
		more = slices.DeleteFunc(more, func(p string) bool { return slices.Contains(r.Paths, rule.Pattern(p)) })
		if len(more) == 0 {
			continue
		}
		extended, err := r.WithPaths(more)
		if err != nil {
			return controls.NotCarried("rule", r.Name, err)
		}
		by, err := k.Call.Tokens.CallerName()
		if err != nil {
			return err
		}
		k.Carry(func() error { return ruling.Put(k.Call.Tokens.Tx, extended, by) }, "rule", r.Name,
			"extended to %s; update your own copy of the rule, too", strings.Join(more, ", "))
	}
	return nil
}

// nameExceptions edits none, because an exception is evidence of someone's decision.
func nameExceptions(k *controls.Check, c controls.MountChange) error {
	stored, err := ruling.Load(k.Call.Tokens.Tx)
	if err != nil {
		return err
	}
	for _, r := range stored.Rules {
		for _, e := range stored.Exceptions[r.Name] {
			if !e.Holds(k.Call.Now()) {
				continue
			}
			if c.To == "" {
				if c.NamedBy(string(e.Path)) {
					k.Name("rule", r.Name, controls.Stays, fmt.Sprint("the exception ", e.ID))
				}
			} else if paths := c.Patterns(string(e.Path)); len(paths) > 0 {
				k.Name("rule", r.Name, "the exception %d does not extend to %s: add another one if it is still needed", e.ID, paths[0])
			}
		}
	}
	return nil
}

func rulesOfMount(k *controls.Check, c controls.MountChange) error {
	stored, err := ruling.Load(k.Call.Tokens.Tx)
	if err != nil {
		return err
	}
	for _, r := range stored.Rules {
		if i := slices.IndexFunc(r.Paths, func(p rule.Pattern) bool { return c.NamedBy(string(p)) }); i >= 0 {
			k.Name("rule", r.Name, controls.Stays, r.Paths[i])
		}
	}
	return nil
}
