package incident

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file accounts for the suspects' writes whose events do not say what they have changed.
//
// Invariant: each such write is harmless by its route's class, is no longer in effect, or gets a step.

// hasOwnChanges reports whether a record's events say what has changed. Those of variables only name the secrets' writes, which have
// records of their own.
func hasOwnChanges(r audit.Brief) bool {
	return slices.ContainsFunc(r.Events, func(e auditevent.Event) bool {
		if e.Action == auditevent.VariableChange {
			return slices.ContainsFunc(e.Changes, func(c auditevent.Change) bool { return c.Field == string(environments.Inherits) })
		}
		return e.Match(auditevent.Changing, "")
	})
}

// isDerived reports whether the cluster has added a record for what follows from a request, such as the names of changed variables.
func isDerived(r audit.Brief) bool {
	return slices.Contains([]string{"match", "revoke", "events"}, r.Operation) ||
		r.Type == string(audit.TypeAccess) && strings.HasPrefix(r.Path, "sys/environments/")
}

// A write is all requests of the suspects with one operation and path.
type write struct {
	first, last audit.Brief
	direct      bool // one of them was no part of another request
}

func (w *write) key() string { return w.first.Operation + " " + w.first.Path }

// otherWrites returns a subject for each write that may still be in effect.
func (v *investigation) otherWrites(moved moves) ([]*subject, error) {
	if !v.cluster.Decides {
		v.omit(subjectWrites, "%sonly changes of settings and access are covered until all nodes have feature level 11.", incomplete)
		return nil, nil
	}
	writes, authors := v.readWrites(moved)
	var all []*subject
	seen := map[[2]string]bool{}
	for batch := range slices.Chunk(writes, undoapi.MaxClassified) {
		leftovers, err := v.classify(batch, authors)
		if err != nil {
			return nil, err
		}
		for n, left := range leftovers {
			found, err := v.subjectsOf(batch[n], left)
			if err != nil {
				return nil, err
			}
			for _, s := range found { // all writes of a secret have the same reversals
				if key := [2]string{s.Path, s.What}; !seen[key] {
					seen[key] = true
					all = append(all, s)
				}
			}
		}
	}
	return all, nil
}

// readWrites returns the writes in the order of their first requests, and the names under which those were made.
func (v *investigation) readWrites(moved moves) (writes []*write, authors []string) {
	names := slices.Sorted(maps.Keys(v.suspects))
	for _, name := range slices.Clone(names) {
		names = append(names, moved.former(name)...)
	}
	f := filter{"writes": true}
	if !strings.Contains(strings.Join(names, ""), ",") { // a comma would split a name
		f["callers"] = strings.Join(names, ",")
	}
	h := v.history(v.Since, f)
	for node, last := range h.last {
		v.Scope.Examined[node] = max(v.Scope.Examined[node], last)
	}
	byKey := map[string]*write{}
	for _, r := range h.records {
		author := r.Caller()
		r.User = moved.current(r.User, r.Time)
		r.Path = moved.currentPath(r.Path, r.Time)
		if _, is := v.suspects.made(r); !is || hasOwnChanges(r) || isDerived(r) {
			continue
		}
		authors = sliceops.AppendNew(authors, author)
		w := &write{first: r}
		if known := byKey[w.key()]; known != nil {
			w = known
		} else {
			byKey[w.key()] = w
			writes = append(writes, w)
		}
		w.last = r
		w.direct = w.direct || r.Type != string(audit.TypeAccess)
	}
	return writes, authors
}

func (v *investigation) classify(writes []*write, authors []string) ([]undoapi.Leftover, error) {
	var keys, callers []string
	for _, w := range writes {
		keys = append(keys, w.key())
		callers = append(callers, w.first.Caller())
	}
	fields := map[string]any{"writes": keys, "callers": callers, "authors": authors, "since": v.Since.Format(time.RFC3339)}
	var got undoapi.Leftovers
	if err := v.api.Do(v.ctx, engine.VerbWrite, undoapi.WritesPath, fields, &got); err != nil {
		return nil, err
	}
	if len(got.Leftovers) != len(writes) {
		return nil, errors.New("the cluster has not answered for each write")
	}
	return got.Leftovers, nil
}

// subjectsOf returns nil if a write needs no step.
func (v *investigation) subjectsOf(w *write, left undoapi.Leftover) ([]*subject, error) {
	r := w.first
	switch {
	case left.Class == undoapi.Harmless, left.Class == undoapi.Metadata && !w.direct:
		return nil, nil
	case left.Class == undoapi.Events && r.User != "": // it has no event, so it has changed nothing. Releases before 0.5.0 recorded neither.
		return nil, nil
	case left.Class == undoapi.Secret && len(left.Reversals) > 0:
		return v.subjectsOfSecret(w, left.Reversals)
	}
	what := "wrote " + r.Path
	if r.Operation == "delete" {
		what = "deleted " + r.Path
	}
	review := undoapi.Reversal{Path: r.Path, What: what, Pending: true, Manual: "its earlier state is not recorded", Command: left.Command}
	return []*subject{w.subject(review)}, nil
}

func (w *write) subject(r undoapi.Reversal) *subject {
	return &subject{Change: Change{Path: r.Path, By: w.first.Caller(), At: w.first.Time, What: r.What}, last: w.last, reversal: r}
}

func (v *investigation) subjectsOfSecret(w *write, all []undoapi.Reversal) (found []*subject, _ error) {
	for _, r := range all {
		if r.Pending || r.Afterwards != "" {
			found = append(found, w.subject(r))
		}
	}
	old := all[0].Path
	successors, err := v.successorsOf(old)
	if err != nil || successors == nil {
		return found, err
	}
	found = nil
	for _, d := range successors {
		found = append(found, w.subject(undoapi.Reversal{Path: d.Secret.Path, What: "wrote " + old + ", which is now " + d.Secret.Path, Pending: true,
			Manual:  "its versions do not show who wrote them before that, so check each value",
			Command: "conclave api read " + humanize.ShellWord(cmp.Or(d.Secret.Read, d.Secret.Path))}))
	}
	return found, nil
}
