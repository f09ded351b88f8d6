// Package unstored remembers the roles of a CA that had no_store. Nobody knows who has their certificates, so a suspension or an
// incident can only name the role. It must do so as long as one may be valid, even if the role has been changed or deleted.
package unstored

import (
	"cmp"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

const dir = "unstored" // by role: a formerRole

// retention keeps a record after its time, in case a clock was wrong.
const retention = 7 * 24 * time.Hour

// A formerRole is what remains of the earlier versions of a role that had no_store.
type formerRole struct {
	Until time.Time `json:"until"` // when their last certificate expires
}

// Data declares the records, for the engine's manifest.
func Data() manifest.Data { return manifest.In("roles that had no_store", manifest.External, dir) }

// Roles describes the roles of one engine.
type Roles[R any] struct {
	Records engine.Records[R]
	Kind    issued.Kind
	// Until returns the latest expiry of a certificate that the role signs now, or the zero time if the role stores them.
	Until func(*engine.Call, *R) time.Time
}

// Note records a role that is about to be replaced or deleted, if it has no_store. Below feature level 9 it records nothing.
func (s Roles[R]) Note(c *engine.Call, name string) error {
	until, err := s.current(c, name)
	if err != nil || until.IsZero() {
		return err
	}
	var former formerRole
	if _, err := engine.GetJSON(c, engine.Path{dir, name}, &former); err != nil || former.Until.After(until) {
		return err
	}
	record, errLevel := engine.EncodeRecord(c, formerRole{until.UTC()})
	if errLevel != nil { // roles must stay writable during an upgrade
		return nil
	}
	return c.PutExpiring(engine.Path{dir, name}, record, min(max(0, until.Sub(c.Wall(c.Now))), engine.MaxDuration-retention)+retention)
}

// current is Until for a stored role, and zero if there is none.
func (s Roles[R]) current(c *engine.Call, name string) (time.Time, error) {
	r, err := s.Records.Get(c, name)
	if err != nil || r == nil {
		return time.Time{}, err
	}
	return s.Until(c, r), nil
}

// Each visits one credential for each role that may have valid certificates without a record.
func (s Roles[R]) Each(c *engine.Call, visit func(issued.Credential) error) error {
	current, errCurrent := engine.RecordNames(c, engine.Path{s.Records.Dir})
	replaced, errReplaced := engine.RecordNames(c, engine.Path{dir})
	if err := cmp.Or(errCurrent, errReplaced); err != nil {
		return err
	}
	for _, name := range sliceops.SortedSet(slices.Concat(current, replaced)) {
		var former formerRole
		until, errRole := s.current(c, name)
		_, errFormer := engine.GetJSON(c, engine.Path{dir, name}, &former)
		err := cmp.Or(errRole, errFormer)
		if err == nil && (!until.IsZero() || former.Until.After(c.Wall(c.Now))) {
			err = visit(issued.Credential{Kind: s.Kind, Path: s.Records.Path + "/" + name})
		}
		if err != nil {
			return err
		}
	}
	return nil
}
