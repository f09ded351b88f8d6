// Package syncplan collects the plan of a sync, for the command and the web UI.
package syncplan

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
)

// A Plan is all pages of a plan, sorted by path.
type Plan struct {
	syncapi.Plan
	oneSecret bool // the settings name a source without a trailing slash
}

// Of returns what a sync would do with these settings. progress, if not nil, gets the number of steps so far.
func Of(api steps.API, name string, settings map[string]any, progress func(int)) (*Plan, error) {
	source, named := settings["source"].(string)
	all, body := &Plan{syncapi.Plan{Steps: []syncapi.Step{}}, named && !strings.HasSuffix(source, "/")}, map[string]any{}
	maps.Copy(body, settings)
	for more := true; more; {
		var page syncapi.Plan
		if err := api.Write(syncapi.Path+"/"+name+"/plan", body, &page); err != nil {
			return nil, err
		}
		all.Place, all.Steps, all.Hidden = page.Place, append(all.Steps, page.Steps...), all.Hidden+page.Hidden
		body["after"], more = page.Next, page.Next != ""
		if progress != nil {
			progress(len(all.Steps))
		}
	}
	slices.SortStableFunc(all.Steps, func(a, b syncapi.Step) int { return strings.Compare(a.Path, b.Path) })
	all.refuseSharedNames()
	return all, nil
}

// refuseSharedNames finds secrets that would get the same name. The server sees that only when the first of them is delivered.
func (p *Plan) refuseSharedNames() {
	first := map[string]int{}
	for i, step := range p.Steps {
		if step.Action != syncapi.Create && step.Action != syncapi.Update {
			continue
		}
		n, taken := first[step.Name]
		if !taken {
			first[step.Name] = i
			continue
		}
		why := fmt.Sprintf("%s and %s would both be %s: rename one", p.Steps[n].Path, step.Path, step.Name)
		p.Steps[n].Action, p.Steps[n].Why, p.Steps[i].Action, p.Steps[i].Why = syncapi.Refuse, why, syncapi.Refuse, why
	}
}

// Problems returns the steps that cannot be taken.
func (p *Plan) Problems() []syncapi.Step {
	return slices.DeleteFunc(slices.Clone(p.Steps), func(s syncapi.Step) bool { return s.Why == "" })
}

// Summary counts the steps in a sentence.
func (p *Plan) Summary() string {
	counts := map[syncapi.Action]int{}
	for _, step := range p.Steps {
		counts[step.Action]++
	}
	text := fmt.Sprintf("At %s: %d to create, %d to update, %d to delete, %d unchanged, %d blocked.", p.Place,
		counts[syncapi.Create], counts[syncapi.Update], counts[syncapi.Delete], counts[syncapi.Unchanged], len(p.Problems()))
	if n := counts[syncapi.Skip]; n > 0 {
		text += fmt.Sprintf(" %d skipped, with none of the selected fields.", n)
	}
	if p.Hidden > 0 {
		text += fmt.Sprintf(" %d more are not shown and will not be delivered, because you may not read them.", p.Hidden)
	} else if len(p.Steps) == 0 {
		text += " The source has no secret yet."
		if p.oneSecret {
			text += " A directory needs a trailing slash."
		}
	}
	return text
}
