package ssh

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
)

// Nobody knows who has the certificates of a role with no_store, so a suspension or an incident can only name the role. It must
// do so as long as one may be valid, even if the role has been changed or deleted.

const kindUnstored issued.Kind = "unstored SSH certificate"

var unstoredDir = engine.Path{"unstored"} // by role: a formerRole

// A formerRole is what remains of the earlier versions of a role that had no_store.
type formerRole struct {
	Until time.Time `json:"until"` // when their last certificate expires
}

// noteUnstored records a role that is about to be replaced or deleted, if it has no_store. old may be nil.
func noteUnstored(c *engine.Call, name string, old *role) error {
	if old == nil || !old.NoStore {
		return nil
	}
	var former formerRole
	path, until := engine.Path{unstoredDir[0], name}, c.Wall(c.Now).Add(old.longestTTL(c)).UTC()
	if _, err := engine.GetJSON(c, path, &former); err != nil || former.Until.After(until) {
		return err
	}
	return putUntil(c, path, formerRole{until}, until)
}

// eachUnstored visits one credential for each role that may have valid certificates without a record.
func eachUnstored(c *engine.Call, visit func(issued.Credential) error) error {
	current, errCurrent := engine.RecordNames(c, engine.Path{roles.Dir})
	replaced, errReplaced := engine.RecordNames(c, unstoredDir)
	if err := cmp.Or(errCurrent, errReplaced); err != nil {
		return err
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(slices.Concat(current, replaced)))) {
		var former formerRole
		r, errRole := roles.Get(c, name)
		_, errFormer := engine.GetJSON(c, engine.Path{unstoredDir[0], name}, &former)
		err := cmp.Or(errRole, errFormer)
		if err == nil && (r != nil && bool(r.NoStore) || former.Until.After(c.Wall(c.Now))) {
			err = visit(issued.Credential{Kind: kindUnstored, Path: "roles/" + name})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
