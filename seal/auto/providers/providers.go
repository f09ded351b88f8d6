// Package providers lists the kinds of providers, and creates providers from settings. A new kind needs a package, a test that
// calls autotest.Test, and an entry in kinds; its flags, environment variables, configuration block and validation are derived
// from that.
package providers

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/seal/auto"
	"github.com/conclave-secrets/conclave/seal/auto/clouds"
	"github.com/conclave-secrets/conclave/seal/auto/keyfile"
	"github.com/conclave-secrets/conclave/seal/auto/pkcs11"
	"github.com/conclave-secrets/conclave/seal/auto/program"
	"github.com/conclave-secrets/conclave/seal/auto/tpm"
	"github.com/conclave-secrets/conclave/seal/auto/transit"
)

var kinds = []auto.Kind{keyfile.Kind, tpm.Kind, transit.Kind, pkcs11.Kind, clouds.AWS, clouds.Google, clouds.Azure, program.Kind}

// Second is the prefix for the name and settings of a second provider of the same kind.
const Second = "second."

// Settings returns the settings of all kinds by their full names, such as "transit.address". Each can also be set with the prefix
// Second.
func Settings() (all []auto.Setting) {
	for _, kind := range kinds {
		for _, s := range kind.Settings {
			s.Name = fullName(kind.Name, s.Name)
			all = append(all, s)
		}
	}
	return all
}

func fullName(provider, setting string) string { return strings.TrimSuffix(provider+"."+setting, ".") }

// New creates a provider for each kind that has values, which are keyed by full setting name. It returns the valid providers and
// the errors of the others. A name such as "tpm." enables the provider even if it has no values.
func New(values map[string]string) (made []*auto.Provider, wrong []*auto.SettingError) {
	unknown := maps.Clone(values)
	for _, prefix := range []string{"", Second} {
		for _, kind := range kinds {
			name, own := prefix+kind.Name, map[string]string{}
			for _, s := range kind.Settings {
				delete(unknown, fullName(name, s.Name))
				if v := values[fullName(name, s.Name)]; v != "" {
					own[s.Name] = v
				}
			}
			_, block := values[name+"."]
			delete(unknown, name+".")
			if len(own) == 0 && !block {
				continue
			}
			keeper, mistakes := newKeeper(kind, own)
			for _, m := range mistakes {
				wrong = append(wrong, &auto.SettingError{Name: fullName(name, m.Name), Problem: m.Problem})
			}
			if mistakes == nil {
				made = append(made, auto.NewProvider(name, keeper))
			}
		}
	}
	for _, name := range slices.Sorted(maps.Keys(unknown)) {
		wrong = append(wrong, &auto.SettingError{Name: name, Problem: "is not a setting of any provider"})
	}
	return made, wrong
}

func newKeeper(kind auto.Kind, values map[string]string) (keeper auto.Keeper, wrong []*auto.SettingError) {
	for _, s := range kind.Settings {
		if s.Required && values[s.Name] == "" {
			wrong = append(wrong, &auto.SettingError{Name: s.Name, Problem: "must be set, too"})
		}
	}
	if wrong != nil {
		return nil, wrong
	}
	keeper, err := kind.New(values)
	if err != nil {
		mistake := &auto.SettingError{Problem: err.Error()}
		errors.As(err, &mistake)
		return nil, []*auto.SettingError{mistake}
	}
	return keeper, nil
}
