package workspace

import (
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file keeps the comparison of a change for the history, which otherwise shows only what its versions show.

// pastEffects are what a change has done to the readers of its environment, beyond the variables that it has edited.
type pastEffects struct {
	Notes []string `json:"notes"`
	// Sources are the secrets of the variables in Notes. Only those who may read all of them see the notes.
	Sources []link `json:"sources,omitempty"`
}

const (
	maxPastEffects = 20 // versions of one secret
	maxPastSources = 100
)

// pastEffectsOn returns nil if the differences say everything about an environment.
func (c *change) pastEffectsOn(name environments.Name) *pastEffects {
	if c.c.View.FeatureLevel() < levels.VariableHistory {
		return nil
	}
	var edited []string
	for _, d := range c.out.Differences {
		if (environments.Name{Project: name.Project, Environment: d.Environment}).For("") == name {
			edited = append(edited, d.Name)
		}
	}
	past := &pastEffects{}
	for _, v := range c.compared.verdicts {
		if v.name.For("") != name || v.Hidden {
			continue
		}
		whole := c.compared.whole(v)
		switch {
		case v.Stops != nil && whole.Stops == nil:
			past.Notes = append(past.Notes, fmt.Sprintf("%s could no longer be read.", v.name))
		case v.Resumes && v.name.Service() == "": // a new service has not been broken
			past.Notes = append(past.Notes, fmt.Sprintf("%s could be read again.", v.name))
		}
		if v.Resumes {
			continue
		}
		past.add(v, "%s lost %s.", without(without(v.Lost, whole.Lost), edited))
		past.add(v, "%s gained %s.", without(without(v.Added, whole.Added), edited))
		past.add(v, "%s got other values of %s.", without(without(v.Changed, whole.Changed), edited))
	}
	switch {
	case past.Notes == nil:
		return nil
	case len(past.Notes) > maxNotes || len(past.Sources) > maxPastSources:
		return &pastEffects{Notes: []string{"This changed many more variables through parents or references."}}
	}
	return past
}

func (p *pastEffects) add(v verdict, format string, variables []string) {
	if len(variables) == 0 {
		return
	}
	p.Notes = append(p.Notes, fmt.Sprintf(format, v.name, needs.List(variables)))
	for _, variable := range variables {
		for _, s := range v.sources[variable] {
			if source := (link{s.mount.ID, s.name}); !slices.Contains(p.Sources, source) {
				p.Sources = append(p.Sources, source)
			}
		}
	}
}

// addReason appends a reason, and drops the oldest reasons and effects.
func (n *notes) addReason(why reason) {
	n.Reasons = lastOf(append(n.Reasons, why), maxFormer)
	for i := range sliceops.First(n.Reasons, max(0, len(n.Reasons)-maxPastEffects)) {
		n.Reasons[i].Effects = nil
	}
}

// visibleNotes returns the notes of past effects, if the caller may read their sources.
func (r *reader) visibleNotes(past *pastEffects) []string {
	if past == nil {
		return nil
	}
	for _, source := range past.Sources {
		at := place{r.table.ByID[source.Mount], source.Secret}
		if at.mount == nil || !r.c.MayAt(at.dataPath(), engine.VerbRead) {
			return []string{"This changed more variables, from secrets that you may not read."}
		}
	}
	return past.Notes
}
