package workspace

import (
	"cmp"
	"strings"

	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/core/internal/revoke"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// This file tells scans and incidents about the values that are in no secret.

// ProposedValues declares the new values of change requests.
func ProposedValues() manifest.Credential {
	return manifest.Disclosed("value in a change request", visitProposed)
}

// Overrides declares personal overrides.
func Overrides() manifest.Credential { return manifest.Disclosed("personal override", visitOverrides) }

// disclose records that the caller knows such values. It must precede any response that has them.
func (r *reader) disclose(c manifest.Credential, at place, variables ...string) error {
	return r.guarded(func() error { return revoke.NoteDisclosure(&r.c.Tokens, at.mount.Mount, c, at.name, variables...) })
}

func (r *reader) discloseProposed(m *mounts.Mount, p *patch) error {
	var variables []string
	for _, f := range p.Fields {
		if f.Value != nil {
			variables = append(variables, f.Variable)
		}
	}
	return r.disclose(ProposedValues(), place{m, p.Secret}, variables...)
}

// matched reports whether scans match the values of a mount, which may be nil.
func matched(m *mounts.Mount) bool {
	return m == nil || m.Manifest.Keeper == nil || m.Manifest.Keeper.Matched(m.Options)
}

func visitProposed(c *engine.Call, visit func(path, field, value string)) error {
	t := feature.Tx(c)
	table, errTable := t.Mounts.Table()
	requests, err := approvals.All(t.Tx)
	if err := cmp.Or(errTable, err); err != nil {
		return err
	}
	for _, request := range requests {
		p, err := pendings.Peek(t.Tx, request.ID)
		if err != nil {
			return err
		} else if p == nil || !matched(table.ByID[p.Mount]) {
			continue
		}
		for _, patch := range p.Patches {
			for _, f := range patch.Fields {
				value, err := f.value()
				if err != nil {
					return err
				}
				visit("change-requests/"+request.ID, f.Variable, string(bytesOf(value)))
			}
		}
	}
	return nil
}

func visitOverrides(c *engine.Call, visit func(path, field, value string)) error {
	t := feature.Tx(c)
	table, errTable := t.Mounts.Table()
	entities, err := engine.RecordNames(c, engine.Path{OverridesDir})
	if err := cmp.Or(errTable, err); err != nil {
		return err
	}
	for _, id := range entities {
		var stored overrides
		if _, err := engine.GetJSON(c, engine.Path{OverridesDir, id}, &stored); err != nil {
			return err
		}
		for environment, values := range stored.Values {
			project, _, err := t.Rights.Project(strings.Split(environment, "/")[0])
			if err != nil {
				return err
			} else if m, _ := table.Find(project.Mount); !matched(m) {
				continue
			}
			for name, o := range values {
				visit("environments/"+environment+"/overrides/"+id, name, string(o.Value))
			}
		}
	}
	return nil
}
