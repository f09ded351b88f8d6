// Package check checks histories. Linearizable passes them to porcupine, key by key, with the models of jepsen/model. The other
// checks are cheap, and use the index and cluster time in each response, which porcupine cannot see. Each returns its violations
// as sentences. Start reading at Run.
package check

import (
	"cmp"
	"fmt"
	"io"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/conclave-secrets/conclave/jepsen/history"
	"github.com/conclave-secrets/conclave/jepsen/model"
)

// searchTimeout is the timeout of the search for one key. A timeout is a violation, never a pass.
const searchTimeout = 20 * time.Second

// Linearizable checks that the ops on each key have a sequential order in which each takes effect between its call and its
// return. It skips ops with weaker consistency, and those that certainly had no effect.
func Linearizable(ops []*history.Op) []string { return Search(ops).Found }

// A Verdict is porcupine's result.
type Verdict struct {
	Keys, Ops int      // that were checked completely
	Undecided int      // keys whose search timed out
	Bad       []string // keys that are not linearizable
	Found     []string
}

// Search is like Linearizable, but also returns statistics.
func Search(ops []*history.Op) Verdict { return search(ops, searchTimeout) }

func search(ops []*history.Op, timeout time.Duration) (v Verdict) {
	for key, all := range byKey(ops) {
		v.Keys++
		v.Ops += len(all)
		switch decide(all, timeout) {
		case porcupine.Illegal:
			v.Bad = append(v.Bad, key)
			v.Found = append(v.Found, fmt.Sprintf("%s is not linearizable:\n%s", key, listing(all)))
		case porcupine.Unknown:
			v.Keys, v.Ops, v.Undecided = v.Keys-1, v.Ops-len(all), v.Undecided+1
			v.Found = append(v.Found, fmt.Sprintf("%s: the search among %d ops did not end in %v", key, len(all), timeout))
		}
	}
	slices.Sort(v.Found)
	slices.Sort(v.Bad)
	return v
}

// decide checks one key. Each op of unknown outcome enlarges the search, because it may take effect at any later time, or never.
// So after a timeout it retries assuming that none took effect, and then only the earliest ones, because a promotion keeps a prefix
// of the log. A valid order for those is valid for all.
func decide(all []porcupine.Operation, timeout time.Duration) porcupine.CheckResult {
	m := modelOf(all)
	found := porcupine.CheckOperationsTimeout(withoutSymmetry(m, all), all, timeout)
	if found != porcupine.Unknown {
		return found
	}
	var chosen, unknown []porcupine.Operation
	for _, o := range all {
		if o.Input.(*history.Op).Outcome == history.Unknown {
			unknown = append(unknown, o)
		} else {
			chosen = append(chosen, o)
		}
	}
	slices.SortFunc(unknown, func(a, b porcupine.Operation) int { return cmp.Compare(a.Call, b.Call) })
	for i, o := range unknown {
		if porcupine.CheckOperationsTimeout(withoutSymmetry(m, chosen), chosen, timeout/time.Duration(i+1)) == porcupine.Ok {
			return porcupine.Ok
		}
		chosen = append(chosen, o)
	}
	return porcupine.Unknown // an op assumed not to have happened may have
}

// An Account explains porcupine's verdict on one key.
type Account struct {
	// Stuck is the earliest-returning op that is not in the longest linearizable prefix, or nil.
	Stuck *history.Op
	model porcupine.Model
	info  porcupine.LinearizationInfo
}

// Explain checks one key again, to explain the result. ok is false if the key has no linearizable ops.
func Explain(ops []*history.Op, key string) (a *Account, ok bool) {
	all := byKey(ops)[key]
	if len(all) == 0 {
		return nil, false
	}
	a = &Account{model: modelOf(all)}
	a.model.DescribeOperation = func(input, _ any) string { return brief(input.(*history.Op)) }
	_, a.info = porcupine.CheckOperationsVerbose(a.model, all, searchTimeout)
	var longest []porcupine.Operation
	for _, orders := range a.info.PartialLinearizationsOperations() {
		for _, order := range orders {
			if len(order) > len(longest) {
				longest = order
			}
		}
	}
	placed := map[any]bool{}
	for _, o := range longest {
		placed[o.Input] = true
	}
	for _, o := range all {
		op := o.Input.(*history.Op)
		if !placed[op] && op.Outcome != history.Unknown && (a.Stuck == nil || op.Returned < a.Stuck.Returned) {
			a.Stuck = op
		}
	}
	return a, true
}

// ExplainRun is like Explain, for the first epoch in which the key is not linearizable, or else the last that has it.
func ExplainRun(run *history.Run, key string) (a *Account, ok bool) {
	for _, ops := range Epochs(run.Ops, run.Promotions) {
		if next, has := Explain(ops, key); has && (!ok || a.Stuck == nil) {
			a, ok = next, true
		}
	}
	return a, ok
}

// Draw writes porcupine's visualization as a self-contained HTML page.
func (a *Account) Draw(w io.Writer) error { return porcupine.Visualize(a.model, a.info, w) }

// brief describes an op without what its key's visualization already shows.
func brief(o *history.Op) string {
	_, rest, _ := strings.Cut(o.String(), string(o.Kind)+" "+o.Key)
	return string(o.Kind) + rest
}

// byKey groups the linearizable ops by key, in porcupine's format.
func byKey(ops []*history.Op) map[string][]porcupine.Operation {
	all := map[string][]porcupine.Operation{}
	for _, o := range ops {
		if o.Outcome == history.NotDone || !o.Linearizable() || o.Outcome == history.Unknown && !changes(o.Kind) || o.Key == "" {
			continue
		}
		returned := int64(o.Returned)
		if o.Outcome == history.Unknown {
			returned = math.MaxInt64
		}
		all[o.Key] = append(all[o.Key], porcupine.Operation{ClientId: o.Client, Input: o, Call: int64(o.Called), Return: returned})
	}
	return all
}

// changes reports whether an op of unknown outcome can affect others.
func changes(k history.Kind) bool {
	if model.IsAccess(k) {
		return model.ChangesAccess(k)
	}
	return k.Writes() && k != history.RenewCredential // a renewal never shortens a lease
}

func modelOf(ops []porcupine.Operation) porcupine.Model {
	kind := ops[0].Input.(*history.Op).Kind
	switch kind {
	case history.Grant, history.Renew, history.Revoke, history.Lookup:
		return model.Leases()
	case history.Transfer, history.Balances:
		return model.Banks()
	}
	if model.IsAccess(kind) {
		return model.Access()
	}
	if kind.OfCredentials() {
		return model.Credentials()
	}
	return model.Secrets()
}

func listing(ops []porcupine.Operation) string {
	slices.SortFunc(ops, func(a, b porcupine.Operation) int { return int(a.Call - b.Call) })
	var b strings.Builder
	for _, o := range ops {
		fmt.Fprintf(&b, "\t%v\n", o.Input)
	}
	return b.String()
}
