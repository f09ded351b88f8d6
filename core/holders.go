package core

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	apikeys "github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
	"github.com/conclave-secrets/conclave/scan/match/kept"
)

// This file tells a rotation who else has its key. It uses the index of leak matching, which has the values of all secrets and those
// that manifests declare, and the usage records.

var _ apikeys.Host = (*mounted)(nil)

// PastReaders implements keys.Host.
func (t *mounted) PastReaders(path string) (all []apikeys.PastReader, _ error) {
	defer unguarded.Read(&t.Tx, unguarded.TooMany)()
	readers, err := usage.CurrentReaders(&t.Mounts, t.id, path)
	if err != nil {
		return nil, err
	}
	for _, r := range readers.List {
		for _, token := range r.Tokens {
			if alive, err := token.Alive(&t.Tx); err != nil {
				return nil, err
			} else if alive && !token.Last.IsZero() {
				all = append(all, apikeys.PastReader{Who: r.Who, Token: hex.EncodeToString(token.Key), Last: token.Last})
			}
		}
	}
	return all, nil
}

// UsageLag implements keys.Host.
func (*mounted) UsageLag() time.Duration { return insight.Lag }

// keySightings are the locations of a key and of its successor.
type keySightings struct {
	kept.Found
	output string // of the key
}

func (t *mounted) sightKey(c *engine.Call, s apikeys.Search) (keySightings, error) {
	type question struct{ value, successor string }
	index := t.Kept()
	return engine.Work(c, question{s.Value, s.Successor}, func(ctx context.Context, q question) (out keySightings, err error) {
		var outputs [][]byte
		for _, value := range []string{q.value, q.successor} {
			form, indexed := candidate.Of([]byte(value))
			if !indexed {
				break
			}
			output, err := index.Barrier.Output(form)
			if err != nil {
				return out, err
			}
			outputs = append(outputs, output)
		}
		if outputs != nil {
			out.output = string(outputs[0])
			out.Found, err = index.Find(ctx, outputs)
		}
		return out, err
	})
}

// KeyHolders implements keys.Host.
func (t *mounted) KeyHolders(c *engine.Call, s apikeys.Search) (all []apikeys.Holder, complete bool, err error) {
	found, err := t.sightKey(c, s)
	if err != nil || found.Waiting > 0 {
		return nil, false, err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, false, err
	}
	denied, err := deny.For(&t.Tokens)
	if err != nil {
		return nil, false, err
	}
	defer unguarded.Read(&t.Tx, unguarded.TooMany)()
	others := slices.DeleteFunc(slices.Clone(found.Sightings), func(at kept.Sighting) bool { return at.MountID == t.id && s.Own(at.Path) })
	seen := map[string]bool{}
	for _, ofKey := range []bool{true, false} { // a sighting of the successor counts only where the key itself has left none
		for _, at := range others {
			if (at.Output == found.output) != ofKey {
				continue
			}
			matches, err := kept.Found{Sightings: []kept.Sighting{at}}.Describe(c.Context, &t.Mounts)
			if err != nil {
				return nil, false, err
			} else if len(matches) == 0 {
				continue
			}
			path := matches[0].Place.Mount + matches[0].Place.Path
			h, err := t.holderAt(table.ByID[at.MountID], at, ofKey, s.Delivered)
			if err != nil {
				return nil, false, err
			} else if h == nil || seen[path] {
				continue
			}
			if seen[path] = true; matches[0].Told && !denied.Secret(path) {
				h.Path = path
			}
			all = append(all, *h)
		}
	}
	return all, true, nil
}

// holderAt describes the location of a key or, unless ofKey, of its successor. It returns nil for one that never had the key.
func (t *tx) holderAt(m *mounts.Mount, at kept.Sighting, ofKey bool, delivered time.Time) (*apikeys.Holder, error) {
	in := t.in(m)
	head, err := in.Head(at.Path)
	switch {
	case err != nil:
		return nil, err
	case ofKey && (head == nil || head.Current == at.Version): // a record has no head
		return &apikeys.Holder{}, nil
	case head == nil || !ofKey && at.Version == 1:
		return nil, nil
	case ofKey: // it is the newest version with the key
		at.Version++
	}
	v, err := in.Version(at.Path, at.Version)
	if err != nil || v == nil {
		return nil, err
	}
	syncs, err := in.Undelivered(at.Path, delivered)
	if err != nil {
		return nil, err
	}
	readers, err := in.PastReaders(m.Manifest.Inventory.ReadPath(m.Options, at.Path.String()))
	late := slices.ContainsFunc(readers, func(r apikeys.PastReader) bool { return r.Last.Before(v.Created) })
	return &apikeys.Holder{Replaced: v.Created, Late: late || len(syncs) > 0}, err
}
