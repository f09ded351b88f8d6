// Package partners is the feature of third-party access. Its routes below sys/partners create, update, review, end and report on
// partners. core/partners stores the terms, because each request of a partner is checked against them.
package partners

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/controls"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/partners"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{Routes},
		Manifest: manifest.Manifest{
			Name: "partners",
			Credentials: []manifest.Credential{
				{Name: "partner token", Routes: []string{"partners/+/token"},
					Cause: manifest.Service, Expiry: manifest.AfterTTL, Revocation: manifest.ByCore, Storage: manifest.NotStored},
			},
			Data:   []manifest.Data{feature.Spaces("partners", manifest.External, txn.SpacePartner)},
			Routes: manifest.Routes{manifest.Configures: {"partners"}, manifest.Issues: {"partners/+/token"}},
			Jobs:   []manifest.Job{},
			Paths: []manifest.Path{
				{Name: "the paths of partners", OnMove: manifest.Named, OnDisable: manifest.Named, Control: true,
					Moved: controls.Hook(namePaths), Disabled: controls.Hook(pathsOfMount), Converted: controls.Hook(namePaths)},
				{Name: "the logins of partners", OnMove: manifest.Follows, OnDisable: manifest.Named, Control: true,
					Disabled: controls.Hook(nameLogins)},
			},
			Shortcuts: append(Shortcuts(), feature.Reports("partners")),
		},
	}
}

func namePaths(k *controls.Check, c controls.MountChange) error {
	all, err := partners.InForce(k.Call.Tokens.Tx)
	for _, p := range all {
		left := slices.DeleteFunc(slices.Clone(p.Paths), func(path string) bool { return len(c.Patterns(path)) == 0 })
		if len(left) > 0 {
			k.Name("partner", p.Name, "%s does not extend to %s/: change the partner's paths", strings.Join(left, ", "), c.Target())
		}
	}
	return err
}

func pathsOfMount(k *controls.Check, c controls.MountChange) error {
	all, err := partners.InForce(k.Call.Tokens.Tx)
	for _, p := range all {
		if i := slices.IndexFunc(p.Paths, c.NamedBy); i >= 0 {
			k.Name("partner", p.Name, controls.Stays, p.Paths[i])
		}
	}
	return err
}

func nameLogins(k *controls.Check, c controls.MountChange) error {
	all, err := partners.InForce(k.Call.Tokens.Tx)
	for _, p := range all {
		if p.Login.Accessor == c.Mount.Accessor {
			k.Name("partner", p.Name, "its terms do not apply to the users of a new auth method at %s", c.Mount.Path)
		}
	}
	return err
}
