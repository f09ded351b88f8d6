// Package kept is the server side of leak matching: it determines which values found elsewhere, such as in source code, are
// stored secrets. In the protocol (scan/match/DESIGN.md) neither side reveals its values.
//
// The node compares OPRF outputs (seal.Barrier.Output), which take 0.1 ms each, so it caches their prefixes in memory. Writes do
// no work for this: each request walks the heads of all secrets, and computes outputs only for versions that are new since the
// last walk.
//
// Invariant: once a request has no values left to compute, it has seen every version acknowledged before it began. A stale cache
// entry is harmless, because Values.Find confirms each match against the stored version.
//
// The routes are in core/sys. Start at Values.
package kept

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"runtime"
	"slices"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
	"github.com/conclave-secrets/conclave/internal/secret/secretloc"
	"github.com/conclave-secrets/conclave/seal"
)

// maxLocations limits the locations reported for one value.
const maxLocations = 100

// Values matches values against stored secrets, for one request. Its methods are slow, so call them in engine.Work.
type Values struct {
	*Memory
	Barrier *seal.Barrier
	// View calls read on a view that includes every write acknowledged before the request.
	View func(ctx context.Context, read func(*mounts.Tx) error) error
}

// Evaluate applies the OPRF to concatenated blinded values, and returns the concatenated results.
func (v Values) Evaluate(ctx context.Context, blinded []byte) ([]byte, error) {
	out := make([]byte, 0, len(blinded))
	for one := range slices.Chunk(blinded, seal.BlindedSize) {
		if ctx.Err() != nil {
			return nil, context.Cause(ctx)
		}
		evaluated, err := v.Barrier.Evaluate(one)
		if errors.Is(err, seal.ErrBlinded) {
			return nil, &engine.InvalidError{Why: "a blinded value is " + err.Error()}
		}
		if err != nil {
			return nil, err
		}
		out = append(out, evaluated...)
		runtime.Gosched() // as in compute
	}
	return out, nil
}

// An Index holds the OPRF output prefix of every stored value.
type Index struct {
	Prefixes []byte // eight bytes each, sorted and distinct
	Count    int
	// Waiting is how many secrets are not yet indexed. If it is above 0, there are no prefixes yet, and the client must retry.
	Waiting int
	// CurrentOnly and LeftOut report what exceeded the memory limit: the values of older versions, and the number of omitted
	// secrets.
	CurrentOnly bool
	LeftOut     int
}

// Index returns the index.
func (v Values) Index(ctx context.Context) (*Index, error) {
	w, err := v.walk(ctx, nil)
	if err != nil {
		return nil, err
	}
	defer w.release()
	if w.waiting > 0 {
		return &Index{Waiting: w.waiting}, nil
	}
	out := &Index{CurrentOnly: w.currentOnly, LeftOut: w.leftOut}
	all := make([]uint64, 0, w.values)
	for _, s := range w.secrets {
		for _, value := range s.values {
			if !value.expired(w.now) {
				all = append(all, value.prefix)
			}
		}
	}
	for _, value := range w.recordValues {
		all = append(all, value.prefix)
	}
	slices.Sort(all)
	all = slices.Compact(all)
	out.Count, out.Prefixes = len(all), make([]byte, 0, 8*len(all))
	for _, prefix := range all {
		out.Prefixes = binary.BigEndian.AppendUint64(out.Prefixes, prefix)
	}
	return out, nil
}

// A Sighting is a location at which a value is stored.
type Sighting struct {
	Output  string // of the value
	MountID string
	engine.Kept
	declared *manifest.Credential // see recordValue
}

// Found holds the locations of matched values.
type Found struct {
	Sightings []Sighting
	// Waiting is how many secrets are not yet indexed. If it is above 0, there are no locations yet, and the client must retry.
	Waiting int
}

// Find returns where the values with these outputs are stored: at most maxLocations secrets for each, in the newest version that
// has the value.
func (v Values) Find(ctx context.Context, outputs [][]byte) (found Found, err error) {
	wanted, whole := map[uint64]int{}, map[string]bool{}
	for _, output := range outputs {
		wanted[prefixOf(output)], whole[string(output)] = 0, true
	}
	w, err := v.walk(ctx, wanted)
	if err != nil {
		return found, err
	}
	w.release()
	if w.waiting > 0 {
		return Found{Waiting: w.waiting}, nil
	}
	if found.Sightings, err = w.sightings(whole); err != nil {
		return Found{}, err
	}
	for _, h := range w.hits {
		some, err := v.confirm(ctx, h, whole)
		if err != nil {
			return Found{}, err
		}
		found.Sightings = append(found.Sightings, some...)
	}
	return found, nil
}

// confirm returns the fields of a version whose values have one of the outputs.
func (v Values) confirm(ctx context.Context, h hit, wanted map[string]bool) (found []Sighting, err error) {
	at := Sighting{MountID: h.mount.id}
	var value []byte
	err = v.View(ctx, func(t *mounts.Tx) error {
		segments, err := t.Barrier.Unblind(txn.SpaceSecret, h.key)
		if err != nil {
			return err
		}
		at.Path, at.Version = segments[1:], h.version
		version, err := t.View.Version(h.key, h.version)
		if err != nil || version == nil || version.Destroyed || version.Deleted(t.View.Time()) {
			return err
		}
		value, err = t.OpenSealed(seal.TableVersion, h.key, h.version, version.Value)
		return err
	})
	if err != nil || value == nil {
		return nil, err
	}
	failure := h.mount.keeper.Values(value, func(field string, value []byte) {
		for _, form := range candidate.Within(value) {
			output, failed := v.Barrier.Output(form)
			err = errors.Join(err, failed)
			if failed != nil {
				return
			}
			if wanted[string(output)] {
				at.Output, at.Field = string(output), field
				found = append(found, at)
			}
		}
	})
	return found, errors.Join(err, failure)
}

// A Match is a stored value that matched, with what the caller may see of it.
type Match struct {
	Output string // as in Sighting
	Place  secretloc.Place
	Told   bool // the caller may see the location

	mountType string
}

// Describe adds each engine's details to the locations. It omits values that are no longer stored.
func (f Found) Describe(ctx context.Context, t *mounts.Tx) (all []Match, err error) {
	table, err := t.Table()
	if err != nil {
		return nil, err
	}
	for _, s := range f.Sightings {
		m := table.ByID[s.MountID]
		if m == nil || m.Row.Ending {
			continue
		}
		if keeper := m.Manifest.Keeper; keeper != nil && !keeper.Matched(m.Options) {
			continue
		}
		at, told, err := s.where(t.Call(ctx, m), m.Manifest.Locator)
		if err != nil {
			return nil, err
		}
		if at != nil {
			at.Mount, at.Path, at.Field, at.Version = m.Path, s.Path.String(), s.Field, s.Version
			all = append(all, Match{s.Output, *at, told, m.Type})
		}
	}
	return all, nil
}

func (s Sighting) where(c *engine.Call, locator engine.Locator) (at *secretloc.Place, told bool, err error) {
	if s.declared == nil && locator != nil {
		return locator.Where(c, s.Kept)
	} else if s.declared == nil {
		return nil, false, nil
	}
	at = &secretloc.Place{State: secretloc.Current}
	if s.declared.Items != nil {
		at.Read = s.Path.String()
	}
	if rotate := s.declared.Rotate; rotate != "" && c.May(rotate, engine.VerbWrite) {
		at.Rotate = rotate
	}
	return at, c.May(s.Path.String(), engine.VerbRead), nil
}

// Record returns the audit entry for a match, under the secret's path.
func (m *Match) Record() (audit.Entry, error) {
	at := m.Place
	said, err := engine.MarshalJSON(map[string]any{"field": at.Field, "version": at.Version, "use": at.State, "told": m.Told})
	if err != nil {
		return audit.Entry{}, fmt.Errorf("encoding a record: %w", err)
	}
	return audit.Entry{Operation: "match", Path: at.Mount + cmp.Or(at.Read, at.Path), Mount: at.Mount, MountType: m.mountType,
		Response: audit.Data{JSON: said, Clear: []string{"field", "version", "use", "told"}}}, nil
}
