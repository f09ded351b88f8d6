package workspace

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// An environment without secrets is either new or has lost them. So the changes after which they can be missing record that it had some.

// PopulatedRecord is where the system mount lists those environments.
const PopulatedRecord = "populated-environments"

// populated has the last such change of each environment.
type populated map[string]string

const (
	mountDisabled = "disabled"
	renamed       = "renamed"
)

var lossAdvice = map[string]string{
	mountDisabled: "they were deleted with its earlier mount: restore that from a backup",
	renamed:       "they may be at its former name, as after a restore: ask an administrator to run 'conclave operator diagnose'",
}

func readPopulated(c *core.Call) (populated, error) {
	all := populated{}
	_, err := engine.GetJSON(c, engine.Path{PopulatedRecord}, &all)
	return all, err
}

// recordPopulated stages entries of the record. An empty change removes one.
func recordPopulated(c *core.Call, changes populated) error {
	before, err := readPopulated(c)
	if err != nil || c.View.FeatureLevel() < levels.Services {
		return err
	}
	all := maps.Clone(before)
	maps.Copy(all, changes)
	maps.DeleteFunc(all, func(_, change string) bool { return change == "" })
	if maps.Equal(all, before) {
		return nil
	}
	return engine.PutJSON(c, engine.Path{PopulatedRecord}, all)
}

// Add lets environments that a project does not have yet begin empty, whatever happened to earlier ones with their names.
func Add(c *core.Call, p projects.Project, names []string) error {
	added := populated{}
	for _, name := range names {
		if !slices.Contains(p.Environments, name) {
			added[p.Name+"/"+name] = ""
		}
	}
	return recordPopulated(c, added)
}

// Disabled records the environments that lose their secrets with a mount.
var Disabled = core.References(handler(func(r *reader, change *manifest.Change) (*[]manifest.Reference, error) {
	m, lost := r.table.ByID[change.MountID], populated{}
	all, err := r.c.Rights.Projects()
	for _, p := range all {
		for i := 0; err == nil && m != nil && p.Mount == m.Path && i < len(p.Environments); i++ {
			var secrets []string
			name := p.Name + "/" + p.Environments[i]
			if secrets, err = r.children(place{m, name}, 1); len(secrets) > 0 {
				lost[name] = mountDisabled
			}
		}
	}
	if len(lost) == 0 {
		return nil, err
	}
	return &[]manifest.Reference{{Kind: "variables", Path: "environments",
		Detail: "each environment that has some in this mount cannot be read until you restore them or set new ones",
		Write:  func() error { return recordPopulated(r.c, lost) }}}, err
}))

// emptied returns a problem if an environment has lost all its secrets.
func (r *reader) emptied(e *environment) (*problem, error) {
	if len(e.secrets) > 0 {
		return nil, nil
	} else if names, err := r.children(e.root(), 1); err != nil || len(names) > 0 {
		return nil, err
	}
	name := e.name.For("").String()
	all, err := readPopulated(r.c)
	if all[name] == "" {
		return nil, err
	}
	return problemf(environments.Invalid, "%s has no variables, and %s, or set the first one with 'conclave env set'", name, lossAdvice[all[name]]), nil
}
