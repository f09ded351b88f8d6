package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/sites/epoch"
	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/model"
)

// A forced promotion forks the history, so the other checks apply to each epoch separately. An epoch's history has the ops that it
// served, and the earlier writes that the promoted node had. So a kept write that is missing, or a lost one that is read, makes it
// fail them.
//
// Example: the standby has applied index 40 when the link fails. The old site acknowledges a put at 41 that was sent before that,
// and one at 42 that was sent later. The next epoch's history has the writes up to 40, the put at 41 with an unknown outcome, and
// not the put at 42.

// Epochs returns the history of each epoch. Without promotions, that is just ops.
func Epochs(ops []*history.Op, promotions []history.Promotion) (all [][]*history.Op) {
	if len(promotions) == 0 {
		return [][]*history.Op{ops}
	}
	created := createdKeys(ops)
	var inherited []*history.Op
	var from uint64 // the epoch that p ended
	for _, p := range promotions {
		var own, copies []*history.Op
		own, copies, ops = split(withoutEpochs(ops, from, p.Epoch), p)
		from = p.Epoch
		all = append(all, continued(inherited, slices.Concat(own, copies), created))
		inherited = survivors(slices.Concat(inherited, own), p)
	}
	return append(all, continued(inherited, ops, created))
}

// Promotions checks that each promotion kept the writes from before the time that it stated, and that no node served an earlier
// epoch after it was fenced.
func Promotions(ops []*history.Op, promotions []history.Promotion) (found []string) {
	var from uint64 // the epoch that p ended
	for _, p := range promotions {
		for _, o := range answered(ops) {
			in := epoch.Of(o.Index)
			if from <= in && in < p.Epoch && o.Kind.Writes() && o.Index > p.Kept && o.LogTime.Before(p.Replicated) {
				found = append(found, fmt.Sprintf("acknowledged %v before the stated time, and not among the %d entries that epoch %d kept: %v",
					p.Replicated.Sub(o.LogTime), p.Kept, p.Epoch, o))
			}
			if from <= in && in < p.Epoch && o.Called > p.Fenced {
				found = append(found, fmt.Sprintf("served by an epoch that had ended at %v: %v", p.Fenced, o))
			}
		}
		from = p.Epoch
	}
	return found
}

// withoutEpochs leaves out what the epochs between two others have served. They begin with a promotion that crashed and was repeated at
// another node, so it is not known which of their writes are kept.
func withoutEpochs(ops []*history.Op, from, to uint64) (rest []*history.Op) {
	for _, o := range ops {
		if in := epoch.Of(o.Index); in <= from || in >= to {
			rest = append(rest, o)
		} else if mayChange(o) {
			rest = append(rest, unknown(o))
		}
	}
	return rest
}

// split divides ops into those that the epochs before p served, and the later ones. A write that may have reached the other side
// too is there with an unknown outcome; copies has those of the later ones.
func split(ops []*history.Op, p history.Promotion) (before, copies, after []*history.Op) {
	for _, o := range ops {
		early, late := servedBy(o, p)
		twice := o.Sent > 1 && o.Returned >= p.Cut && o.Called <= p.Fenced
		switch {
		case early:
			before = append(before, o)
			// survivors has the other writes. A second execution of a creation would have another key.
			if twice && mayChange(o) && !creates(o.Kind) && o.Outcome == history.Done && o.Called > p.Cut {
				after = append(after, unknown(o))
			}
		case late:
			after = append(after, o)
			if twice && mayChange(o) {
				copies = append(copies, unknown(o))
			}
		case mayChange(o):
			before = append(before, unknown(o))
		}
	}
	return before, copies, after
}

// servedBy reports whether the response to o came from before p or after it. Both are false if that is not known.
func servedBy(o *history.Op, p history.Promotion) (early, late bool) {
	switch {
	case o.Index > 0:
		return epoch.Of(o.Index) < p.Epoch, epoch.Of(o.Index) >= p.Epoch
	case o.Epoch != nil && o.Sent <= 1:
		return *o.Epoch < p.Epoch, *o.Epoch >= p.Epoch
	case o.Returned < p.Began || o.Called > p.Fenced:
		return o.Returned < p.Began, o.Called > p.Fenced
	case o.Sent > 1:
		return false, false
	case slices.Contains(p.Nodes, o.Node):
		return false, o.Called > p.Began
	}
	return o.Returned < p.Contact, false
}

// survivors returns the writes of an epoch that p has kept, and with an unknown outcome those that it may have kept.
func survivors(ops []*history.Op, p history.Promotion) (kept []*history.Op) {
	var safe time.Duration // what returned before this is kept, because a later request got a kept index
	for _, o := range answered(ops) {
		if o.Index <= p.Kept && o.Linearizable() {
			safe = max(safe, o.Called)
		}
	}
	for _, o := range ops {
		switch {
		case !mayChange(o):
		case o.Outcome == history.Unknown, o.Index > 0 && o.Index <= p.Kept, o.Index == 0 && o.Returned < safe:
			kept = append(kept, o)
		case o.Called <= p.Cut, slices.Contains(p.Nodes, o.Node): // after an interrupted switch, the promoted site may have committed it
			kept = append(kept, unknown(o))
		}
	}
	return kept
}

// continued returns an epoch's own ops, and the inherited ones for the same keys. It omits the leases and tokens that were
// created only in another epoch, because the models begin with the creation.
func continued(inherited, own []*history.Op, created map[string]bool) []*history.Op {
	used := map[string]bool{}
	for _, o := range own {
		used[o.Key] = true
	}
	all := slices.Concat(inherited, own)
	here := createdKeys(all)
	return slices.DeleteFunc(all, func(o *history.Op) bool { return !used[o.Key] || created[o.Key] && !here[o.Key] })
}

func createdKeys(ops []*history.Op) map[string]bool {
	keys := map[string]bool{}
	for _, o := range ops {
		if creates(o.Kind) && o.Outcome == history.Done {
			keys[o.Key] = true
		}
	}
	return keys
}

func creates(k history.Kind) bool {
	return k == history.Grant || k == model.MakeToken || k == model.MakeLimited || k == model.MakeGate || k == model.MakeWrapped
}

// mayChange reports whether o has or may have changed the state.
func mayChange(o *history.Op) bool {
	return (o.Outcome == history.Done || o.Outcome == history.Unknown) && (changes(o.Kind) || creates(o.Kind))
}

// unknown returns a copy of o without its response.
func unknown(o *history.Op) *history.Op {
	c := *o
	c.Outcome, c.Reason, c.Number, c.Index = history.Unknown, 0, 0, 0
	return &c
}
