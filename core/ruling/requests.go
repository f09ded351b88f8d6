package ruling

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/timed"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/rule"
)

// Reads reports whether any rule denies reads.
func (h *Heeded) Reads() bool { return len(h.reads.Rules) > 0 }

// Writes reports whether any rule checks writes.
func (h *Heeded) Writes() bool { return len(h.writes.Rules) > 0 }

// Read denies a read of a secret from outside the networks of a rule.
func (h *Heeded) Read(t *txn.Tx, path string) error {
	for _, r := range h.reads.For(path) {
		if r.Admits(t.Caller.Address) {
			continue
		}
		e := h.reads.Excuse(r.Name, rule.Networks, path, t.View.Time().Time())
		if e == nil {
			return fault.Refuse(conclavev1.Reason_REASON_DENIED, "the rule "+r.Name+" does not let this secret be read from your address",
				"read it from one of the rule's networks, or ask for an exception: conclave audit rule exception create")
		}
		timed.GuardUntil(t, e.Until)
	}
	return nil
}

// A Write describes the versions that one request adds to a secret.
type Write struct {
	Call     *engine.Call
	Backend  Backend
	Name     engine.Path
	Versions [][]byte
	// MayRead means that the caller may read the current version.
	MayRead bool
	// Untouched reports whether the request leaves a field unchanged, as a patch can.
	Untouched func(field string) bool
	// Returning returns, for each version, the fields in which it brings back a credential that the secret had replaced. It may be nil.
	Returning func() ([][]string, error)
}

// A Backend is an engine with versioned secrets.
type Backend interface {
	engine.Inventory
	engine.Keeper
}

// maxReported limits the violations in an error, and the warnings.
const maxReported = 10

// Write checks a write against the rules, and returns warnings or an error.
//
// An existing violation does not block a write: whoever replaces a leaked password in an emergency cannot also fix the field next
// to it, or make the secret dynamic. But only a caller who may read the secret learns that a value equals the current one,
// because anyone else could use the errors to guess it. For the same reason, anyone else is told of a reused value only if nothing
// else rejects the write, and not in which field: so each wrong guess at an earlier value leaves a new version.
func (h *Heeded) Write(t *txn.Tx, w Write) (warnings []string, err error) {
	path := w.Call.Mount.Path + w.Name.String()
	if h.writes.For(path) == nil {
		return nil, nil
	}
	head, err := w.Call.Head(w.Name)
	if err != nil {
		return nil, err
	}
	before, err := w.Backend.Item(w.Call, w.Name.String())
	if err != nil {
		return nil, err
	}
	returning := make([][]string, len(w.Versions))
	if w.Returning != nil && slices.ContainsFunc(h.writes.For(path), func(r *rule.Rule) bool { return r.NoReuse }) {
		if returning, err = w.Returning(); err != nil {
			return nil, err
		}
	}
	var refusals, unnamed []string
	for n, version := range w.Versions {
		s := &rule.Secret{Path: path, Kind: engine.KindStored, Values: map[string][]byte{}, Reused: returning[n], ReuseKnown: true}
		if err := w.Backend.Values(version, func(field string, value []byte) { s.Values[field] = value }); err != nil {
			return nil, err
		}
		for _, v := range h.writes.Judge(s, t.View.Time().Time()) {
			said, old := fmt.Sprintf("%s (rule %s)", v.Why, v.Rule), v.Check == rule.Dynamic && head != nil && head.Current > 0
			if v.Field != "" && v.Check != rule.NoReuse && before != nil && (w.MayRead || w.Untouched(v.Field)) {
				value, had := before.Values[v.Field]
				old = had && bytes.Equal(value, s.Values[v.Field])
			}
			switch {
			case v.Outcome == rule.Excepted:
				timed.GuardUntil(t, v.Until)
			case v.Outcome != rule.Broken, old && v.Field != "" && !w.MayRead: // it would reveal something about a value that the caller may not read
			case v.Check == rule.NoReuse && !w.MayRead:
				if h.writes.Find(v.Rule).OnWrite == rule.Refuse {
					unnamed = []string{"it reuses a value that this secret had replaced (rule " + v.Rule + ")"}
				}
			case old || h.writes.Find(v.Rule).OnWrite == rule.Warn:
				warnings = once(warnings, path+" violates a compliance rule: "+said)
			default:
				refusals = once(refusals, said)
			}
		}
	}
	if refusals == nil {
		refusals = unnamed
	}
	if refusals != nil {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "a compliance rule rejects this secret: "+strings.Join(refusals, "; "),
			"make the secret comply, or request an exception: conclave audit rule exception create")
	}
	return warnings, nil
}

func once(all []string, said string) []string {
	if len(all) == maxReported || slices.Contains(all, said) {
		return all
	}
	return append(all, said)
}
