package revoke

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An irrevocable stands for all credentials that one token has obtained at one path, and expires with the last of them. Their leases
// cannot serve, because those can be revoked. Neither a restore nor disabling the mount removes it.
type irrevocable struct {
	Item    issued.Item  `json:"item"`
	Mount   string       `json:"mount"` // its id
	Issuers issued.Chain `json:"issuers"`
}

var irrevocables = txn.Table[irrevocable]{Space: txn.SpaceIncident, Kind: 7}

// NoteIrrevocable implements issued.Irrevocable. It rounds the expiry up, so a token causes about one write a minute at most.
func NoteIrrevocable(t *tokens.Tx, m *mounts.Mount, path string, kind issued.Kind, ttl time.Duration) error {
	if t.Who == nil || !issuer.AllRecorded(t.Tx) {
		return nil
	}
	now, name := t.WallTime(t.Now).UTC(), fmt.Sprintf("%x %s %s", t.Who.Key, kind, path)
	r := &irrevocable{Mount: m.ID, Item: issued.Item{Kind: kind, Path: path, Issued: t.Now().UTC(), Why: m.Manifest.Credential(kind).Advice,
		Until: now.Add(ttl + time.Minute).Truncate(time.Minute)}}
	old, err := irrevocables.Get(t.Tx, name)
	if err != nil || old != nil && !old.Item.Until.Before(r.Item.Until) {
		return err
	} else if old != nil {
		r.Item.Issued = old.Item.Issued
	}
	return r.put(t, name, r.Item.Until.Sub(now))
}

const (
	// disclosureTTL is how long an incident can name what a token was shown.
	disclosureTTL     = 400 * 24 * time.Hour
	maxDisclosedNames = 100
)

// NoteDisclosure records that the caller gets or has sent values of a manifest.Disclosed credential, so that a suspension or an
// incident for the caller lists them. path is where they are in a mount, and names say which. It stages a record, which turns a read
// into a write, only if the token sees a new name, or once a day.
func NoteDisclosure(t *tokens.Tx, m engine.Mount, c manifest.Credential, path string, names ...string) error {
	if len(names) == 0 || t.Watched || !issuer.AllRecorded(t.Tx) { // a watch shows no value
		return nil
	}
	key := fmt.Sprintf("%x %s %s %s", t.Who.Key, c.Name, m.ID, path)
	old, err := irrevocables.Get(t.Tx, key)
	if err != nil {
		return err
	} else if old != nil {
		names = append(strings.Split(old.Item.ID, ", "), names...)
	}
	names = sliceops.SortedSet(names)
	if len(names) > maxDisclosedNames {
		names = append(names[:maxDisclosedNames], "…")
	}
	item := issued.Item{Kind: c.Name, Path: m.Path + path, ID: strings.Join(names, ", "), Issued: t.Now().UTC(), Why: c.Advice}
	if old != nil && old.Item.ID == item.ID && item.Issued.Sub(old.Item.Issued) < 24*time.Hour {
		return nil
	}
	return (&irrevocable{Mount: m.ID, Item: item}).put(t, key, disclosureTTL)
}

func (r *irrevocable) put(t *tokens.Tx, name string, ttl time.Duration) error {
	chain, err := tokens.Issuers(t, issued.Personal)
	if err == nil {
		r.Issuers, err = issuer.Encode(chain)
	}
	if err != nil {
		return err
	}
	key, err := irrevocables.Key(t.Tx, name)
	if err != nil {
		return err
	}
	if old, err := t.Row(key); err != nil {
		return err
	} else if old != nil { // its lease would otherwise stay for its whole TTL
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: key})
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: old.Lease})
	}
	return irrevocables.PutFor(t.Tx, name, r, ttl)
}

// A Role selects the dynamic credentials of one role, whoever has obtained them.
type Role struct {
	Mount, Name string    // the mount's id, and a path in it such as creds/web
	Before      time.Time // later credentials do not count
}

// ofRole reports whether a path or a lease id belongs to one of the target's roles. The mount may have moved since.
func (g Target) ofRole(mount, path string, at time.Time) bool {
	return slices.ContainsFunc(g.Roles, func(r Role) bool {
		return r.Mount == mount && strings.Contains(path+"/", "/"+r.Name+"/") && !at.After(r.Before)
	})
}

// irrevocables lists them, with one item for each path.
func (f *Found) irrevocables(table *mounts.Table) error {
	for _, m := range table.ByPath {
		concerned := len(f.target.Keys) > 0 || slices.ContainsFunc(f.target.Roles, func(r Role) bool { return r.Mount == m.ID })
		for _, c := range m.Manifest.Credentials {
			if c.Revocation == manifest.Impossible && concerned && !issuer.AllRecorded(f.t.Tx) {
				f.notListed(c.Name, m.Path, "before feature level 9 they are not recorded, and they stay valid until they expire: "+c.Advice)
			}
		}
	}
	return irrevocables.Each(f.t.Tx, func(r *irrevocable) error {
		chain, err := issuer.Decode(r.Issuers)
		if err != nil || !r.Item.Until.IsZero() && !r.Item.Until.After(f.t.WallTime(f.t.Now)) {
			return err
		}
		if v, err := f.classify(chain); err != nil || v == unrelated && !f.target.ofRole(r.Mount, r.Item.Path, r.Item.Issued) {
			return err
		}
		f.outlasting[r.Item.Path] = true
		if m := table.ByID[r.Mount]; m != nil {
			r.Item.Path = m.Current(r.Item.Path)
		}
		if n := slices.IndexFunc(f.Left, func(i issued.Item) bool { return i.Kind == r.Item.Kind && i.Path == r.Item.Path && i.ID == r.Item.ID }); n < 0 {
			f.report(kept, chain, r.Item)
		} else if f.Left[n].Until.Before(r.Item.Until) {
			f.Left[n] = r.Item
		}
		return nil
	})
}

func (f *Found) notListed(kind issued.Kind, path, why string) {
	f.NotListed = append(f.NotListed, issued.Item{Kind: kind, Path: path, Why: why})
}
