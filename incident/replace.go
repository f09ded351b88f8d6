package incident

import (
	"fmt"
	"slices"

	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file gives a leaked secret, and each copy of its values, the steps of whatever manages it: a rotation, or a person.

// A holder is a secret that has a leaked value.
type holder struct {
	*insight.Detail
	path    string
	of      string // the leaked secret, if this is a copy
	rotated bool   // the cluster can replace the value
}

func (p *planner) addReplacements(d *insight.Detail) error {
	all, err := p.holdersOf(d)
	if err != nil {
		return err
	}
	revokes := slices.ContainsFunc(all, func(h holder) bool { return h.rotated })
	for _, h := range all {
		step := Step{Target: h.path, Of: h.of}
		switch {
		case !h.rotated:
			step.Kind = Replace
		case p.Now || h.Secret.NoOverlap:
			step.Kind = RotateNow
		default:
			step.Kind = Rotate
			p.add(Step{Kind: EndGrace, Target: h.path, Of: h.of})
		}
		step.Asks = p.stoppedBy(h, all)
		p.add(step)
		if h.of == "" || revokes && !p.Now { // revoking the old value would cut off the consumers of each copy
			p.add(Step{Kind: Await, Target: h.path, Of: h.of})
		}
	}
	return nil
}

// holdersOf returns a secret, followed by its copies.
func (p *planner) holdersOf(d *insight.Detail) ([]holder, error) {
	s := d.Secret
	all := []holder{{Detail: d, path: s.Path, rotated: s.Rotate != ""}}
	if d.Copies.More || d.Copies.Total > len(d.Copies.Rows) {
		p.gap("%s may have more copies than are listed. The incident adds steps for those when it searches the stored values.", s.Path)
	}
	const stepsEach, spare = 3, 100
	room := (MaxSteps-len(p.Steps)-spare)/stepsEach - (MaxSecrets - len(p.Scope.Secrets))
	for _, c := range sliceops.First(d.Copies.Rows, max(room, 0)) {
		other, err := detailOf(p.ctx, p.api, c.Path)
		if p.api.Passing(err) {
			return nil, err
		}
		manual := slices.ContainsFunc(other.Credentials, func(f insight.Credential) bool { return f.Field == c.Field && !f.Rotated })
		all = append(all, holder{Detail: other, path: c.Path, of: s.Path, rotated: err == nil && other.Secret.Rotate != "" && !manual})
	}
	return all, nil
}

// stoppedBy says which applications the rotation of a holder may stop, or returns "". Its grace period protects its own consumers.
// It protects those of the others only if the rotated secret is what has leaked, because then the operator expects the rotation.
func (p *planner) stoppedBy(h holder, all []holder) string {
	if !h.rotated || p.request.Force || p.Now || !p.cluster.Decides || h.of == "" && !h.Secret.NoOverlap {
		return ""
	}
	var names, paths []string
	for _, other := range all {
		if other.rotated && (other.path != h.path || !h.Secret.NoOverlap) {
			continue
		}
		for _, r := range other.Readers.Rows {
			if !r.Person && !p.suspends(r.Who) {
				names = append(names, r.Who)
				paths = append(paths, other.path)
			}
		}
	}
	if names == nil {
		return ""
	}
	users := someOf(sliceops.SortedSet(names))
	if h.Secret.NoOverlap {
		return fmt.Sprintf("it cannot have two valid values, so %s will fail from then until it has the new one", users)
	}
	return fmt.Sprintf("its value is in use by %s, which gets the new one only when you write it to %s", users, someOf(sliceops.SortedSet(paths)))
}
