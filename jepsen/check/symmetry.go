package check

import (
	"cmp"
	"slices"

	"github.com/anishathalye/porcupine"

	"github.com/conclave-secrets/conclave/jepsen/history"
)

// withoutSymmetry returns a model that accepts the same history as m, with a much shorter search.
//
// Unconditional puts of unknown outcome whose values nobody has read are interchangeable: in a valid order, the one that was called
// earlier can take the earlier place. So the model accepts them only in the order of their calls, instead of in all n! orders.
func withoutSymmetry(m porcupine.Model, all []porcupine.Operation) porcupine.Model {
	type state struct {
		inner any
		next  int // the position of the next put
	}
	positions := map[*history.Op]int{}
	for i, o := range interchangeable(all) {
		positions[o] = i
	}
	if len(positions) < 2 {
		return m
	}
	return porcupine.Model{
		Init: func() any { return state{inner: m.Init()} },
		Step: func(before, input, output any) (ok bool, _ any) {
			s := before.(state)
			if position, ordered := positions[input.(*history.Op)]; ordered {
				if position != s.next {
					return false, s
				}
				s.next++
			}
			ok, s.inner = m.Step(s.inner, input, output)
			return ok, s
		},
		Equal: func(a, b any) bool {
			return a.(state).next == b.(state).next && m.Equal(a.(state).inner, b.(state).inner)
		},
	}
}

// interchangeable returns those puts in the order of their calls.
func interchangeable(all []porcupine.Operation) (puts []*history.Op) {
	read := map[string]bool{}
	for _, each := range all {
		o := each.Input.(*history.Op)
		read[o.Read] = true
		if o.Kind == history.Put && o.Outcome == history.Unknown && o.CAS == nil {
			puts = append(puts, o)
		}
	}
	slices.SortFunc(puts, func(a, b *history.Op) int { return cmp.Compare(a.Called, b.Called) })
	return slices.DeleteFunc(puts, func(o *history.Op) bool { return read[o.Value] })
}
