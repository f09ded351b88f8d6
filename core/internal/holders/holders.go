// Package holders tells a rotation who else has its key. It uses the index of leak matching, which has the values of all secrets and
// those that manifests declare, and the usage records.
package holders

import (
	"context"
	"encoding/hex"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection/keys"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/internal/secret/candidate"
	"github.com/conclave-secrets/conclave/scan/match/kept"
)

// PastReaders implements keys.Host.
func PastReaders(t *tokens.Tx, mount, path string) (all []keys.PastReader, _ error) {
	defer unguarded.Read(t.Tx, unguarded.TooMany)()
	readers, err := usage.CurrentReaders(t.Mounts, mount, path)
	if err != nil {
		return nil, err
	}
	for _, r := range readers.List {
		for _, token := range r.Tokens {
			if alive, err := token.Alive(t.Tx); err != nil {
				return nil, err
			} else if alive && !token.Last.IsZero() {
				all = append(all, keys.PastReader{Who: r.Who, Token: hex.EncodeToString(token.Key), Last: token.Last})
			}
		}
	}
	return all, nil
}

// keySightings are the locations of a key and of its successor.
type keySightings struct {
	kept.Found
	output string // of the key
}

func sightKey(c *engine.Call, index kept.Values, s keys.Search) (keySightings, error) {
	type question struct{ value, successor string }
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

// Find implements keys.Host.KeyHolders.
func Find(c *engine.Call, t *tokens.Tx, index kept.Values, s keys.Search) (all []keys.Holder, complete bool, err error) {
	found, err := sightKey(c, index, s)
	if err != nil || found.Waiting > 0 {
		return nil, false, err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return nil, false, err
	}
	denied, err := deny.For(t)
	if err != nil {
		return nil, false, err
	}
	defer unguarded.Read(t.Tx, unguarded.TooMany)()
	others := slices.DeleteFunc(slices.Clone(found.Sightings), func(at kept.Sighting) bool { return at.MountID == c.Mount.ID && s.Own(at.Path) })
	seen := map[string]bool{}
	for _, ofKey := range []bool{true, false} { // a sighting of the successor counts only where the key itself has left none
		for _, at := range others {
			if (at.Output == found.output) != ofKey {
				continue
			}
			matches, err := kept.Found{Sightings: []kept.Sighting{at}}.Describe(c.Context, t.Mounts)
			if err != nil {
				return nil, false, err
			} else if len(matches) == 0 || matches[0].Place.Revoked {
				continue
			}
			path := matches[0].Place.Mount + matches[0].Place.Path
			h, err := holderAt(t, table.ByID[at.MountID], at, ofKey, s.Delivered)
			if err != nil {
				return nil, false, err
			} else if h == nil || seen[path] {
				continue
			}
			seen[path] = true
			if matches[0].Told && !denied.Secret(path) {
				h.Path = path
			}
			all = append(all, *h)
		}
	}
	return all, true, nil
}

// holderAt describes the location of a key or, unless ofKey, of its successor. It returns nil for one that never had the key.
func holderAt(t *tokens.Tx, m *mounts.Mount, at kept.Sighting, ofKey bool, delivered time.Time) (*keys.Holder, error) {
	in := t.Engines.Enter(m.ID)
	head, err := in.Head(at.Path)
	switch {
	case err != nil:
		return nil, err
	case ofKey && (head == nil || head.Current == at.Version): // a record has no head
		return &keys.Holder{}, nil
	case head == nil || !ofKey && at.Version == 1:
		return nil, nil
	case ofKey: // it is the newest version with the key
		at.Version++
	}
	v, err := in.Version(at.Path, at.Version)
	if err != nil || v == nil {
		return nil, err
	}
	syncs, err := services.Must[kvapi.Synced](in).Undelivered(at.Path, delivered)
	if err != nil {
		return nil, err
	}
	readers, err := PastReaders(t, m.ID, m.Manifest.Inventory.ReadPath(m.Options, at.Path.String()))
	late := slices.ContainsFunc(readers, func(r keys.PastReader) bool { return r.Last.Before(v.Created) })
	return &keys.Holder{Replaced: v.Created, Late: late || len(syncs) > 0}, err
}
