package workspace

import (
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
)

// A past version of a secret, as the caller may read it.
type past struct {
	*engine.Version
	number uint64
	fields fields
	gone   string // why it cannot be read; "": it can
}

const (
	trimmed = "removed by the limit of versions"
	// maxHistory limits the versions that a history reads of one secret, and maxHistoryBytes their size for all secrets.
	maxHistory      = 2 * mainVersions
	maxHistoryBytes = 64 << 20
)

// version reads a past version as the caller, without counting it as read. Its Version is nil if it is trimmed.
func (r *reader) version(s *secret, n uint64) (p past, err error) {
	p.number = n
	switch p.Version, err = r.mounted(s.mount).Version(s.path(), n); {
	case err != nil:
	case p.Version == nil:
		p.gone = trimmed
	case p.Destroyed:
		p.gone = "destroyed"
	case p.Deleted:
		p.gone = "deleted"
	default:
		if p.fields, err = r.get(s.place, n, true); denialIn(err) != nil {
			p.gone, err = "denied", nil
		}
	}
	return p, err
}

func gone(s *secret, from, to uint64, why string) environments.Gone {
	versions := fmt.Sprint(from)
	if to > from {
		versions += fmt.Sprint("-", to)
	}
	return environments.Gone{Secret: s.place.String(), Versions: versions, Why: why}
}

type historyRequest struct {
	environmentName
	Variable engine.Text `json:"variable" doc:"only the events of this variable"`
}

func readHistory(r *reader, q *historyRequest) (*environments.History, error) {
	e, err := q.open(r, "/history", policy.CapabilityRead)
	if err != nil {
		return nil, err
	}
	out, room := &environments.History{Events: []environments.Event{}}, maxHistoryBytes
	in, err := r.scope(e)
	if err != nil {
		return nil, err
	}
	for _, p := range in.problems {
		if p.Kind != environments.Invalid {
			r.c.Warn("The history is incomplete: %s.", p.Message)
		}
	}
	for n, layer := range in.layers {
		found := out
		if n > 0 {
			found = &environments.History{}
		}
		for _, s := range layer.secrets {
			if err := r.history(found, layer, s, &room); err != nil {
				return nil, err
			}
		}
		if n > 0 {
			addInherited(out, found.Events, in.layers[:n+1])
		}
	}
	var logins []string
	for i := range out.Events {
		event := &out.Events[i]
		logins = append(append(logins, event.Author), event.Approvers...)
		event.Differences = slices.DeleteFunc(event.Differences, func(d environments.Difference) bool { return q.Variable != "" && d.Name != string(q.Variable) })
	}
	out.Events = slices.DeleteFunc(out.Events, func(e environments.Event) bool { return len(e.Differences) == 0 && !e.Incomplete })
	slices.SortStableFunc(out.Events, func(a, b environments.Event) int { return b.Time.Compare(a.Time) })
	out.People, err = r.people(logins...)
	return out, err
}

// addInherited adds the events of the last layer since it has been inherited, without the variables that an earlier layer replaces.
func addInherited(out *environments.History, events []environments.Event, layers []*environment) {
	var since time.Time
	for _, e := range out.Events {
		if e.Time.After(since) && slices.ContainsFunc(e.Differences, func(d environments.Difference) bool { return d.Action == environments.Inherits }) {
			since = e.Time
		}
	}
	last := len(layers) - 1
	for _, e := range events {
		e.Differences = slices.DeleteFunc(e.Differences, func(d environments.Difference) bool {
			return slices.ContainsFunc(layers[:last], func(own *environment) bool { return own.own[d.Name] != nil })
		})
		e.Inherited = layers[last].name.String()
		if e.Time.After(since) {
			out.Events = append(out.Events, e)
		}
	}
}

// history adds the events of a secret, the newest first.
func (r *reader) history(out *environments.History, e *environment, s *secret, room *int) error {
	if s.Version == 0 {
		return nil
	}
	newer, err := r.version(s, s.Version)
	if err != nil {
		return err
	}
	if newer.Version != nil && newer.Deleted {
		out.Events = append(out.Events, environments.Event{Time: newer.DeletedAt, Secret: s.place.String(), Version: s.Version, Incomplete: true,
			Differences: []environments.Difference{}})
	}
	for n := s.Version; n > 0; n-- {
		if newer.gone == trimmed {
			out.Gone = append(out.Gone, gone(s, 1, n, trimmed))
			return nil
		} else if *room -= len(newer.Value); *room < 0 || s.Version-n == maxHistory {
			r.c.Warn("The history omits the versions of %s up to %d.", s.place, n)
			return nil
		}
		older := past{fields: fields{}}
		if n > 1 {
			if older, err = r.version(s, n-1); err != nil {
				return err
			}
		}
		event := environments.Event{Time: newer.Created, Secret: s.place.String(), Version: n, Incomplete: newer.gone != "" || older.gone != "",
			Differences: []environments.Difference{}}
		_, event.Author = kvapi.CutAuthor(newer.Value)
		if newer.gone != "" {
			event.Author, out.Gone = "", append(out.Gone, gone(s, n, n, newer.gone))
		} else if older.gone == "" {
			event.Differences = changesBetween(e, s, older.fields, newer.fields)
		}
		if i := slices.IndexFunc(s.notes.Reasons, func(why reason) bool { return why.Version == n }); i >= 0 {
			event.Reason, event.Approvers = s.notes.Reasons[i].Text, s.notes.Reasons[i].Approvers
			event.Effects = r.visibleNotes(s.notes.Reasons[i].Effects)
		}
		if before, after := s.notes.parentAt(n-1), s.notes.parentAt(n); before != after {
			event.Differences = append(event.Differences, inherits(e.name.Environment, before, after))
		}
		out.Events, newer = append(out.Events, event), older
	}
	return nil
}

func changesBetween(e *environment, s *secret, before, after fields) []environments.Difference {
	all := []environments.Difference{}
	for _, field := range sliceops.KeysOfEither(before, after) {
		d := environments.Difference{Environment: e.name.Environment, Name: s.nameOf(field), Action: environments.Changed}
		switch {
		case before[field] == nil:
			d.Action = environments.Added
		case after[field] == nil:
			d.Action = environments.Removed
		case proto.Equal(before[field], after[field]):
			continue
		}
		all = append(all, d)
	}
	return all
}
