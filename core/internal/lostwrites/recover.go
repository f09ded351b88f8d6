package lostwrites

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The values of conclavev1.LostWrite.Status, in the order of the list.
const (
	statusFailed   = "failed"
	statusExplicit = "explicit"
	statusLost     = "lost"
	statusManual   = "manual"
	statusRepeated = "repeated"
)

var statuses = []string{statusFailed, statusExplicit, statusLost, statusManual, statusRepeated}

// maxListBytes keeps the list within one response.
const maxListBytes = 2 << 20

// An identity is the same for a write in each comparison.
type identity struct{ kind, name, detail string }

func (w *Write) identity() identity { return identity{w.Kind, w.Name, w.Detail} }

// status is that of a write that was not repeated.
func (w *Write) status() string {
	switch {
	case w.Repeat == nil && w.Stage == nil:
		return statusManual
	case w.Explicit || w.Conflict && !w.Revocation:
		return statusExplicit
	}
	return statusLost
}

// selectedBy reports whether a name of the request selects w. One that ends in a slash is a folder.
func (w *Write) selectedBy(name string) bool {
	if strings.HasSuffix(name, "/") {
		return w.status() == statusLost && strings.HasPrefix(w.Name, name)
	}
	return w.status() != statusManual && w.Name == name
}

// Recover repeats the lost writes that r selects. A write counts as repeated only if a second call of find no longer returns it.
func Recover(r *conclavev1.RecoverLostWritesRequest, find func() ([]*Write, error),
	repeat func(*Write) error) (*conclavev1.RecoverLostWritesResponse, error) {
	all, err := find()
	if err != nil {
		return nil, err
	}
	out, results := &conclavev1.RecoverLostWritesResponse{}, map[identity]error{}
	for _, name := range r.Names {
		if !slices.ContainsFunc(all, func(w *Write) bool { return w.selectedBy(name) }) {
			out.UnmatchedNames = append(out.UnmatchedNames, name)
		}
	}
	for _, w := range all {
		if r.Revoke && w.Revocation && w.status() == statusLost || slices.ContainsFunc(r.Names, w.selectedBy) {
			results[w.identity()] = repeat(w)
		}
	}
	left := all
	if len(results) > 0 {
		if left, err = find(); err != nil {
			return nil, &fault.Error{Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
				Message: "the writes were sent, but could not be verified: " + fault.Explain(err, false).Message, Hint: "run the command again"}
		}
	}
	out.Writes, out.Omitted = limited(report(all, left, results))
	return out, nil
}

// report lists the writes that are left, and those that were sent and are gone. It consumes results.
func report(all, left []*Write, results map[identity]error) (list []*conclavev1.LostWrite) {
	for _, w := range left {
		item := w.message(w.status())
		if err, sent := results[w.identity()]; sent {
			item.Status, item.Error = statusFailed, "the request has succeeded, but the data still differs"
			if err != nil {
				item.Error = fault.Explain(err, true).Message
			}
		}
		delete(results, w.identity())
		list = append(list, item)
	}
	for _, w := range all {
		if _, sent := results[w.identity()]; sent {
			list = append(list, w.message(statusRepeated))
		}
	}
	return list
}

func (w *Write) message(status string) *conclavev1.LostWrite {
	out := &conclavev1.LostWrite{Kind: strings.ReplaceAll(strings.ToLower(w.Kind), " ", "-"), Name: w.Name, Detail: w.Detail,
		Revocation: w.Revocation, Status: status}
	if w.Kind == "" {
		out.Kind, out.Detail = "other", fmt.Sprintf("%s: %d changed", w.Detail, w.count)
	}
	if w.Conflict {
		out.Detail += " (also changed or deleted here)"
	}
	return out
}

// limited sorts a list so that failures and pending revocations come first, and cuts it at maxListBytes.
func limited(list []*conclavev1.LostWrite) (_ []*conclavev1.LostWrite, omitted uint64) {
	rank := func(w *conclavev1.LostWrite) int {
		if w.Status == statusFailed || w.Revocation && w.Status != statusRepeated {
			return slices.Index(statuses, w.Status)
		}
		return len(statuses) + slices.Index(statuses, w.Status)
	}
	slices.SortFunc(list, func(a, b *conclavev1.LostWrite) int {
		return cmp.Or(rank(a)-rank(b), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Detail, b.Detail))
	})
	size := 0
	for i, w := range list {
		if size += proto.Size(w); size > maxListBytes {
			return list[:i], uint64(len(list) - i)
		}
	}
	return list, 0
}
