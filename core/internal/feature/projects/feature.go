// Package projects is the feature of projects and their roles.
package projects

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/feature"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

func Feature() feature.Feature {
	return feature.Feature{
		Routes: feature.Tables{projectRoutes},
		Manifest: manifest.Manifest{
			Name:        "projects",
			Credentials: []manifest.Credential{},
			Data:        []manifest.Data{}, // a project consists of the policies of its roles
			Routes:      manifest.Routes{manifest.Configures: {"projects"}},
			Jobs:        []manifest.Job{},
			Paths: []manifest.Path{
				{Name: "the projects in a mount", OnMove: manifest.Rewritten, OnDisable: manifest.Named,
					Moved: core.References(inMount), Disabled: core.References(inMount)},
			},
		},
	}
}

// maxMovedRoles leaves room in the batch of a move for the controls.
const maxMovedRoles = 144

func inMount(c *core.Call, change *manifest.Change) (*[]manifest.Reference, error) {
	var found []manifest.Reference
	room := maxMovedRoles
	all, err := c.Rights.Projects()
	for _, p := range all {
		if p.Mount != change.From {
			continue
		}
		p.Mount = change.To
		if change.To != "" && p.Check() == nil && len(p.Roles()) <= room {
			room -= len(p.Roles())
			texts, err := movedRoles(c, p)
			if err != nil {
				return nil, err
			}
			found = append(found, manifest.Reference{Kind: "project", Path: "projects/" + p.Name, Detail: "follows the mount, with its roles", Carried: true,
				Write: func() error { return extendPolicies(c, texts) }, Policies: texts})
			continue
		}
		detail := "its roles stay, and apply to the next mount there: remove them with 'conclave project delete " + p.Name + "'"
		if change.To != "" {
			detail = "its roles and environments work again after 'conclave api write sys/projects/" + p.Name + " mount=" + humanize.ShellWord(change.To) + "'"
		}
		found = append(found, manifest.Reference{Kind: "project", Path: "projects/" + p.Name, Detail: detail})
	}
	return &found, err
}

// movedRoles returns the new texts of a project's policies. It leaves out one that is not generated.
func movedRoles(c *core.Call, p projects.Project) (map[string]string, error) {
	texts := p.Policies()
	for name := range texts {
		old, _, err := c.Rights.PolicyText(name)
		if err != nil {
			return nil, err
		}
		if !strings.HasPrefix(old, projects.Heading) {
			delete(texts, name)
		}
	}
	return texts, nil
}

// extendPolicies needs no permission for the policies, because they grant the same secrets as before.
func extendPolicies(c *core.Call, texts map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(texts)) {
		if err := c.Rights.ExtendPolicy(name, texts[name]); err != nil {
			return err
		}
	}
	return nil
}

// none is an empty response.
type none struct{}
