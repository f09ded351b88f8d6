package workspace

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// An environment without secrets is either new or has lost them. A change that takes all its secrets records that (states.go), and reading
// the environment then fails until it has some again.

// PopulatedRecord is where the system mount lists those environments.
const PopulatedRecord = "populated-environments"

// losses has the cause for each environment.
type losses map[string]lossCause

type lossCause string

const (
	mountDisabled lossCause = "disabled"
	restored      lossCause = "restored"
	renamed       lossCause = "renamed" // only 0.6.0 records it
)

var lossAdvice = map[lossCause]string{
	mountDisabled: "they were deleted with its earlier mount: restore that from a backup",
	restored:      "a restore has removed them: restore a later snapshot (after a rename, 'conclave operator diagnose' finds them at the former name)",
	renamed:       "they may be at its former name, as after a restore: ask an administrator to run 'conclave operator diagnose'",
}

func readLosses(c *core.Call) (losses, error) {
	all := losses{}
	_, err := engine.GetJSON(c, engine.Path{PopulatedRecord}, &all)
	return all, err
}

func putLosses(c *core.Call, all losses) error {
	if c.View.FeatureLevel() < levels.Services {
		return nil
	}
	return engine.PutJSON(c, engine.Path{PopulatedRecord}, all)
}

// Add lets environments that a project does not have yet begin empty, whatever happened to earlier ones with their names.
func Add(c *core.Call, p projects.Project, names []string) error {
	before, err := readLosses(c)
	if err != nil {
		return err
	}
	after := maps.Clone(before)
	for _, name := range names {
		if !slices.Contains(p.Environments, name) {
			delete(after, p.Name+"/"+name)
		}
	}
	if len(after) == len(before) {
		return nil
	}
	return putLosses(c, after)
}

// emptied returns a problem if an environment has lost all its secrets.
func (r *reader) emptied(e *environment) (*problem, error) {
	if len(e.secrets) > 0 {
		return nil, nil
	}
	names, err := r.children(e.root(), 1)
	if err != nil || len(names) > 0 {
		return nil, err
	}
	all, err := readLosses(r.c)
	if err != nil {
		return nil, err
	}
	name := e.name.For("").String()
	if all[name] == "" {
		return nil, nil
	}
	return problemf(environments.Invalid, "%s has no variables, and %s, or set the first one with 'conclave env set'", name, lossAdvice[all[name]]), nil
}
