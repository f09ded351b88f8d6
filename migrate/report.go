package migrate

import (
	"cmp"
	"encoding/json"
	"errors"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/client"
)

// A Kind is a type of item.
type Kind string

// The kinds.
const (
	Mounts   Kind = "mounts"
	Policies Kind = "policies"
	Secrets  Kind = "secrets"
	Roles    Kind = "roles"
	Settings Kind = "settings"
	Entities Kind = "entities"
	Groups   Kind = "groups"
)

// Kinds lists them in report order.
var Kinds = []Kind{Mounts, Policies, Secrets, Roles, Settings, Entities, Groups}

// A State is the type of problem with an item.
type State string

// The states.
const (
	Denied   State = "denied"   // a token lacks permission for it
	Failed   State = "failed"   // it could not be read, or the cluster rejects it
	Differs  State = "differs"  // the two sides are not equal
	Wider    State = "wider"    // the cluster would allow more than the source does
	Extra    State = "extra"    // only the cluster has it, and it gives access
	Replaced State = "replaced" // Options.Overwrite has replaced it, or would in a dry run
	Pruned   State = "pruned"   // it was deleted through Options.Prune
	Left     State = "left"     // the source does not export it, or Conclave does not support it
)

var stateOrder = []State{Wider, Extra, Denied, Differs, Failed, Replaced, Pruned, Left}

// A Finding is an item that needs manual attention. It contains no secret.
type Finding struct {
	Path  string `json:"path"`
	State State  `json:"state"`
	Why   string `json:"why"`
	Next  string `json:"next"`
}

func (f *Finding) Error() string { return f.Why }

// A Count counts the items of a kind. Copied are those that were written, or would be in a dry run. After a whole
// run they are among the equal ones.
type Count struct {
	Found  int `json:"found"`
	Copied int `json:"copied"`
	Equal  int `json:"equal"`
}

// A Report is the result of a run.
type Report struct {
	Counts   map[Kind]*Count `json:"counts"`
	Findings []Finding       `json:"findings"`
	// Assessment says what a dry run has examined; other runs have none. It is an encoded assessment.Summary, so that the type stays
	// internal.
	Assessment json.RawMessage `json:"assessment,omitempty"`

	selected map[string]bool // the paths of Options.Only that contain an item
	items    map[string]item // by path; only of a dry run and its rehearsal
}

// An item is what a rehearsal knows about a path of the plan.
type item struct {
	kind     Kind
	written  bool  // the real run would write it
	mount    mount // of a secret
	existing bool  // it is a secret of which the cluster has versions
}

func newReport() *Report {
	return &Report{Counts: map[Kind]*Count{}, Findings: []Finding{}, selected: map[string]bool{}, items: map[string]item{}}
}

// Has reports whether there is a finding in a state.
func (r *Report) Has(s State) bool {
	return slices.ContainsFunc(r.Findings, func(f Finding) bool { return f.State == s })
}

func (r *Report) count(kind Kind) *Count {
	if r.Counts[kind] == nil {
		r.Counts[kind] = &Count{}
	}
	return r.Counts[kind]
}

func (r *Report) add(kind Kind, path string, changed bool, found *Finding) {
	c := r.count(kind)
	c.Found++
	switch {
	case found != nil:
		r.Findings = append(r.Findings, Finding{path, found.State, found.Why, found.Next})
	case changed:
		c.Copied++
	default:
		c.Equal++
	}
}

// after adds the results of the preceding copy pass to a comparison's report: how much it wrote, and why it failed.
func (r *Report) after(copying *Report) {
	for kind, c := range copying.Counts {
		r.count(kind).Copied = c.Copied
	}
	causes := map[string]Finding{}
	for _, f := range copying.Findings {
		if f.State == Failed || f.State == Denied || f.State == Wider {
			causes[f.Path] = f
		} else if f.State == Replaced {
			r.Findings = append(r.Findings, f)
		}
	}
	for i, f := range r.Findings {
		if cause, known := causes[f.Path]; known && f.State == Differs {
			r.Findings[i] = cause
		}
	}
}

// include merges another report, and groups findings with the same cause.
func (r *Report) include(other *Report) {
	for kind, c := range other.Counts {
		sum := r.count(kind)
		*sum = Count{sum.Found + c.Found, sum.Copied + c.Copied, sum.Equal + c.Equal}
	}
	maps.Copy(r.selected, other.selected)
	maps.Copy(r.items, other.items)
	r.Findings = append(r.Findings, other.Findings...)
	slices.SortFunc(r.Findings, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(slices.Index(stateOrder, a.State), slices.Index(stateOrder, b.State)), cmp.Compare(a.Why, b.Why),
			cmp.Compare(a.Next, b.Next), cmp.Compare(a.Path, b.Path))
	})
	r.Findings = slices.Compact(r.Findings)
}

// findingOf describes an error that affects one item. It returns nil for one that affects all, such as a sealed cluster.
func findingOf(err error) *Finding {
	var own *Finding
	e := client.AsError(err)
	switch {
	case errors.As(err, &own):
		return own
	case e == nil, errors.Is(err, client.ErrUnauthenticated):
		return nil
	case errors.Is(err, client.ErrDenied):
		return &Finding{State: Denied, Why: "the cluster's token lacks permission for it", Next: "Use a token with that permission, or exclude it with --only."}
	case errors.Is(err, client.ErrConflict), errors.Is(err, client.ErrUnknownOutcome) && e.Reason == client.ReasonUnknownOutcome:
		return &Finding{State: Failed, Why: "the write conflicted with another one, or with a leader change", Next: "Run the migration again."}
	case errors.Is(err, client.ErrInvalid), errors.Is(err, client.ErrNotFound), errors.Is(err, client.ErrQuota), e.Reason == client.ReasonOutside:
		return refusal(e.Message)
	}
	return nil
}

func refusal(why string) *Finding {
	return &Finding{State: Failed, Why: "the cluster rejects it: " + why,
		Next: "Change it at the source and run the migration again, or write it manually."}
}
