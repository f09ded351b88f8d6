// Package noderoster is the replicated list of the nodes that were removed from a cluster. Members admit every certificate of the
// cluster's CA, except those of these nodes; server/peeradmission.go enforces that.
//
// Invariant: a node that has stopped being a member since the roster began is listed, or has joined at or before the horizon. The
// horizon covers the nodes that cannot be listed: those that were removed before the roster began, those that a recovery or a forced
// promotion has dropped without knowing them, and those beyond the limit of the list.
package noderoster

import (
	"encoding/binary"
	"errors"
	"slices"
)

// Limit is the length of the list.
const Limit = 1024

// A Roster is immutable. The zero value is that of a cluster which has none yet.
type Roster struct {
	// Horizon is a log index. A node that joined at or before it, and is not a member, was removed.
	Horizon uint64
	Members []string  // sorted
	Removed []Removal // oldest first
}

// A Removal names a node, and the log entry that removed it.
type Removal struct {
	ID    string
	Index uint64
}

// Exists reports whether the roster has begun.
func (r Roster) Exists() bool { return r.Horizon > 0 }

// Lists reports whether the list has the node id.
func (r Roster) Lists(id string) bool {
	return slices.ContainsFunc(r.Removed, func(gone Removal) bool { return gone.ID == id })
}

// With returns the roster after the log entry at index, which names all members. With exclusive, the entry also removes the nodes
// that joined earlier without the roster's knowledge.
func (r Roster) With(index uint64, members []string, exclusive bool) Roster {
	next := Roster{Horizon: r.Horizon, Members: slices.Sorted(slices.Values(members)), Removed: slices.Clone(r.Removed)}
	if exclusive || !r.Exists() {
		next.Horizon = index
	}
	for _, id := range r.Members {
		if !slices.Contains(members, id) {
			next.Removed = append(next.Removed, Removal{id, index})
		}
	}
	if excess := len(next.Removed) - Limit; excess > 0 {
		next.Horizon = max(next.Horizon, next.Removed[excess-1].Index)
		next.Removed = next.Removed[excess:]
	}
	return next
}

// Append appends the stored form of r to p. Numbers are unsigned varints.
//
//	horizon | number of members | len(id) id … | index len(id) id …
func (r Roster) Append(p []byte) []byte {
	p = binary.AppendUvarint(p, r.Horizon)
	p = binary.AppendUvarint(p, uint64(len(r.Members)))
	for _, id := range r.Members {
		p = appendID(p, id)
	}
	for _, gone := range r.Removed {
		p = binary.AppendUvarint(p, gone.Index)
		p = appendID(p, gone.ID)
	}
	return p
}

func appendID(p []byte, id string) []byte {
	p = binary.AppendUvarint(p, uint64(len(id)))
	return append(p, id...)
}

var errMalformed = errors.New("the list of removed nodes is malformed")

// Decode reads what Append has written.
func Decode(p []byte) (Roster, error) {
	in := &decoder{rest: p}
	r := Roster{Horizon: in.number()}
	for n := in.number(); n > 0 && in.err == nil; n-- {
		r.Members = append(r.Members, in.id())
	}
	for len(in.rest) > 0 && in.err == nil {
		index := in.number()
		r.Removed = append(r.Removed, Removal{in.id(), index})
	}
	return r, in.err
}

// A decoder records its first error, and then returns zero values.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) number() uint64 {
	n, size := binary.Uvarint(d.rest)
	if size <= 0 {
		d.rest, d.err = nil, errMalformed
		return 0
	}
	d.rest = d.rest[size:]
	return n
}

func (d *decoder) id() string {
	size := d.number()
	if size > uint64(len(d.rest)) {
		d.rest, d.err = nil, errMalformed
		return ""
	}
	id := string(d.rest[:size])
	d.rest = d.rest[size:]
	return id
}
