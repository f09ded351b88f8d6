package workspace

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/internal/access/environments"
)

// This file puts a comparison into sentences.

// maxNotes limits the sentences of one response.
const maxNotes = 10

// notes describes the harm of a change, and adds the advice. It omits the removals that the differences show.
func (c *comparison) notes(project string, differences []environments.Difference) (notes []string) {
	for _, v := range c.verdicts {
		shown := func(variable string) bool {
			return v.name.Project == project && showsRemoval(differences, v.name, variable)
		}
		v.Lost = slices.DeleteFunc(slices.Clone(v.Lost), shown)
		v.dropped = slices.DeleteFunc(slices.Clone(v.dropped), shown)
		notes = append(notes, v.harm(c.whole(v))...)
	}
	for _, v := range c.verdicts {
		notes = append(notes, v.advice...)
	}
	if notes = slices.Compact(notes); len(notes) > maxNotes {
		notes = append(notes[:maxNotes], fmt.Sprintf("There are %d more such effects.", len(notes)-maxNotes))
	}
	if c.unchecked > 0 {
		notes = append(notes, fmt.Sprintf("The effects on %d more environments and services were not examined, because there are too many.", c.unchecked))
	}
	return notes
}

func showsRemoval(shown []environments.Difference, in environments.Name, variable string) bool {
	return slices.ContainsFunc(shown, func(d environments.Difference) bool {
		edited := environments.Name{Project: in.Project, Environment: d.Environment}
		return d.Action == environments.Removed && !d.Personal && d.Name == variable && edited.For("") == in.For("")
	})
}

// harm describes what readers lose. For a service, it omits what the verdict on the whole environment says already.
func (v verdict) harm(whole verdict) (notes []string) {
	switch {
	case v.Hidden:
		return []string{fmt.Sprintf("This may stop or misconfigure the readers of %s, which you may not read: ask somebody who may for a dry run.",
			cmp.Or(v.Environment, "an environment"))}
	case v.splits:
		return []string{fmt.Sprintf("%s can then be read only with --service, because several folders set the same variable.", v.name)}
	case v.Stops != nil && (whole.Stops == nil || whole.Stops.Message != v.Stops.Message):
		return []string{fmt.Sprintf("This stops the readers of %s: %s.", v.name, v.Stops.Message)}
	}
	if lost := without(v.Lost, whole.Lost); len(lost) > 0 {
		notes = append(notes, fmt.Sprintf("%s loses the variables %s.", v.name, needs.List(lost)))
	}
	if dropped := without(v.dropped, whole.dropped); len(dropped) > 0 {
		notes = append(notes, fmt.Sprintf("%s cannot be read now, and will lack the variables %s once it can.", v.name, needs.List(dropped)))
	}
	locked := without(v.LockedOut, whole.LockedOut)
	if v.hiddenLocked > whole.hiddenLocked {
		locked = append(locked, hiddenMachines(v.hiddenLocked))
	}
	if len(locked) > 0 {
		notes = append(notes, fmt.Sprintf("These machines can then no longer read %s, because they lack the permission for some of its secrets: %s.",
			v.name, needs.List(locked)))
	}
	return notes
}

func hiddenMachines(count int) string { return fmt.Sprintf("%d that you may not see", count) }

func without(all, some []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(name string) bool { return slices.Contains(some, name) })
}
