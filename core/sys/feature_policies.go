package sys

import (
	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func policyFeature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{policyRoutes, capabilityRoutes, policyExplainRoutes, controlRoutes},
		Manifest: manifest.Manifest{
			Name:        "policies",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{feature.CountedSpace("policies", "policy", manifest.Access, txn.SpacePolicy)},
			Routes: manifest.Routes{
				manifest.Configures: {"policies/acl", "policies/role-overrides", "policy"},
				manifest.Other:      {"capabilities", "capabilities-accessor", "capabilities-self", "controls", "policies/explain"},
			},
			Changes:    manifest.Changes{Texts: []string{"policies/acl/+", "policy/+"}},
			Safeguards: policySafeguards(),
			Jobs:       []manifest.Job{},
			Paths: []manifest.Path{
				{Name: "policy rules that would grant a built-in mount", OnMove: manifest.Named, OnDisable: manifest.Named, Control: true,
					Moved: controls.Hook(controls.Uncovered), Disabled: controls.Hook(controls.Uncovered)},
				{Name: "policy rules that deny or set conditions (a move only names those that grant)", OnMove: manifest.Rewritten, OnDisable: manifest.Named, Control: true,
					Moved: controls.Hook(controls.MovePolicies), Disabled: controls.Hook(controls.PoliciesOfMount), Converted: controls.Hook(controls.ConvertPolicies)},
			},
			Shortcuts: []manifest.Shortcut{
				{Routes: []string{"policies/explain/+"}, Operations: []manifest.Operation{{Verb: engine.VerbWrite, Path: "policies/explain"}}},
				feature.Reports("controls")},
		},
	}
}
