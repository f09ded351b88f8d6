package undo

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/needs"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file finds which changes of a kv secret that suspects have made are still in effect. It names fields, and never values.

// Suspects are those whose changes of a secret are reverted.
type Suspects struct {
	Authors []string  `json:"authors"` // the first is named for a change without an author
	Since   time.Time `json:"since"`
	Part    Part      `json:"part"`
}

// A Part is a kind of change of a secret. Each has a reversal of its own, because the owner may have added a field, and the attacker
// changed it.
type Part string

const (
	Additions Part = "additions"
	// Edits are changes and removals of fields, including added ones.
	Edits Part = "edits"
	// Deletion is that of the current version, which does not record who has deleted it.
	Deletion Part = "deletion"
)

// OfSecret is Plan for the secret with a name. c is the call of its mount.
func OfSecret(c *engine.Call, t *tokens.Tx, m *mounts.Mount, name string, by Suspects) (undoapi.Reversal, error) {
	p := &Prior{Mount: m.ID, Path: name, Secret: &by}
	return p.planSecret(c, t, m)
}

func (p *Prior) planSecret(c *engine.Call, t *tokens.Tx, m *mounts.Mount) (undoapi.Reversal, error) {
	r := undoapi.Reversal{Path: m.Path + p.Path, Planned: p.Planned, Pending: true, By: p.Secret.Authors[0], At: p.Secret.Since}
	denied, err := deny.For(t)
	if err != nil {
		return r, err
	}
	if denied.Secret(r.Path) || !c.May(kvapi.Metadata+p.Path, engine.VerbRead) && !c.May(kvapi.Data+p.Path, engine.VerbRead) {
		r.What, r.Manual, r.Pending = "wrote it", "you may not read it", p.Secret.Part == Edits
		return r, nil
	}
	if err := p.compareVersions(c, m, &r); err != nil || !r.Pending {
		return r, err
	}
	r.What = humanize.Clip(r.What, undoapi.MaxWhat)
	p.Planned = cmp.Or(p.Planned, undoapi.Digest(r.Path, r.By, r.What, r.At))
	r.Ticket, err = p.seal(t.Tx)
	return r, err
}

func (p *Prior) compareVersions(c *engine.Call, m *mounts.Mount, r *undoapi.Reversal) error {
	path := engine.Path(strings.Split(p.Path, "/"))
	head, err := c.Head(path)
	if err != nil {
		return err
	}
	var current *engine.Version
	if head != nil && head.Current > 0 {
		current, err = c.Version(path, head.Current)
		if err != nil {
			return err
		}
	}
	switch readable := current != nil && current.Value != nil; {
	case readable == (p.Secret.Part == Deletion):
		r.Pending = false
		return nil
	case readable:
		return p.compareFields(c, m, head.Current, r)
	case current == nil || current.Destroyed:
		r.What, r.Manual = "destroyed "+r.Path, "only a backup has its values"
		return nil
	}
	r.What, r.At = "deleted "+r.Path, current.DeletedAt.UTC()
	r.Effect = "it may have been deleted on purpose"
	r.Request = m.Path + "undelete/" + p.Path
	r.Fields = engine.Object{"versions": fmt.Appendf(nil, "[%d]", head.Current)}
	return nil
}

// maxVersions limits the versions of a secret that are compared.
const maxVersions = 200

// A version is one of a secret. The one before the first has the number 0, and no fields.
type version struct {
	number  uint64
	created time.Time
	author  string
	fields  map[string]string // nil: it cannot be read
}

func readVersion(c *engine.Call, m *mounts.Mount, name string, number uint64) (version, error) {
	out := version{number: number}
	if number == 0 {
		out.fields = map[string]string{}
		return out, nil
	}
	stored, err := c.Version(strings.Split(name, "/"), number)
	if err != nil || stored == nil {
		return out, err
	}
	out.created = stored.Created.UTC()
	if stored.Value == nil {
		return out, nil
	}
	_, out.author = kvapi.CutAuthor(stored.Value)
	out.fields = map[string]string{}
	err = m.Manifest.Keeper.Values(stored.Value, func(field string, value []byte) { out.fields[field] += string(value) + "\x00" })
	return out, err
}

// A fieldHistory goes back through the versions of a secret, and finds the fields whose last changes are the suspects'.
type fieldHistory struct {
	additions bool
	before    map[string]version // for those fields, the version that precedes these changes
	first     map[string]version // the version with the first of them
	settled   map[string]bool    // somebody else has made the next older change
	addedIn   map[string]uint64  // the oldest version in which a suspect has added a field
}

func (h fieldHistory) add(newer, older version, bySuspect bool) {
	for _, field := range sliceops.KeysOfEither(newer.fields, older.fields) {
		switch {
		case newer.fields[field] == older.fields[field] || h.settled[field]:
		case !bySuspect:
			h.settled[field] = true
		case older.fields[field] != "" || h.additions:
			h.before[field] = older
			h.first[field] = newer
		default:
			h.addedIn[field] = newer.number
		}
	}
}

// prune keeps the fields that still differ. One that was added and removed again does not.
func (h fieldHistory) prune(current version) {
	maps.DeleteFunc(h.before, func(field string, was version) bool {
		if h.additions {
			return was.fields[field] != "" || current.fields[field] == ""
		}
		isNew := h.addedIn[field] != 0 && h.addedIn[field] <= was.number
		return was.fields[field] == current.fields[field] || isNew && current.fields[field] == ""
	})
}

func (p *Prior) compareFields(c *engine.Call, m *mounts.Mount, number uint64, r *undoapi.Reversal) error {
	current, err := readVersion(c, m, p.Path, number)
	if err != nil {
		return err
	}
	h := fieldHistory{p.Secret.Part == Additions, map[string]version{}, map[string]version{}, map[string]bool{}, map[string]uint64{}}
	var rotated map[string]string
	if history := m.Manifest.History; history != nil {
		rotated, err = history.RotatedFields(c, p.Path)
		if err != nil {
			return err
		}
		for field := range rotated { // the incident rotates these, and their earlier values may be revoked
			h.settled[field] = true
		}
	}
	var overwritten []string
	complete := true
	for newer := current; newer.number > 0 && !newer.created.Before(p.Secret.Since); {
		older, err := readVersion(c, m, p.Path, newer.number-1)
		if err != nil {
			return err
		}
		bySuspect := newer.author == "" || slices.Contains(p.Secret.Authors, newer.author)
		if older.fields == nil || number-older.number > maxVersions {
			complete = !bySuspect && !older.created.IsZero() && older.created.Before(p.Secret.Since)
			break
		}
		h.add(newer, older, bySuspect)
		for field := range rotated {
			if was := older.fields[field]; bySuspect && was != "" && was != newer.fields[field] {
				overwritten = append(overwritten, fmt.Sprintf("%s of version %d", field, older.number))
			}
		}
		newer = older
	}
	h.prune(current)
	if !complete {
		r.Pending = !h.additions
		r.What = "wrote " + r.Path + ", which has the fields " + needs.List(slices.Sorted(maps.Keys(current.fields)))
		r.Manual = "earlier versions are gone, so check each value, and revoke the earlier ones at their providers"
		r.Command = "conclave api read " + humanize.ShellWord(kvapi.DataPath(m.Path, p.Path))
		return nil
	}
	r.Pending = len(h.before) > 0
	r.Command = h.command(m, p.Path, current)
	if err := h.describe(r, current); err != nil || overwritten == nil || h.additions {
		return err
	}
	if !r.Pending {
		r.What = "overwrote a rotated field in " + r.Path
	}
	r.Afterwards = "a rotation revokes only the value that it replaces, so make sure that the provider rejects " + needs.List(sliceops.SortedSet(overwritten))
	return nil
}

// command returns the command that shows the values before and after the changes.
func (h fieldHistory) command(m *mounts.Mount, name string, current version) string {
	path, oldest := kvapi.DataPath(m.Path, name), current.number
	for _, was := range h.before {
		oldest = min(oldest, was.number)
	}
	if oldest == 0 {
		return "conclave api read " + humanize.ShellWord(path)
	}
	return fmt.Sprintf("conclave kv diff --values --from %d --to %d --mount %s %s", oldest, current.number,
		humanize.ShellWord(strings.TrimSuffix(m.Path, "/")), humanize.ShellArguments(name))
}

// describe sets the description of the changes, and the request that reverts them.
func (h fieldHistory) describe(r *undoapi.Reversal, current version) (err error) {
	byAction, versions := map[string][]string{}, map[string]uint64{}
	oldest := current
	for _, field := range slices.Sorted(maps.Keys(h.before)) {
		was, action := h.before[field], "changed"
		versions[field] = was.number
		if was.fields[field] == "" {
			action = "added"
			versions[field] = 0
		} else if current.fields[field] == "" {
			action = "removed"
		}
		byAction[action] = append(byAction[action], field)
		if h.first[field].number < oldest.number {
			oldest = h.first[field]
		}
	}
	r.By, r.At = cmp.Or(oldest.author, r.By), oldest.created
	r.Effect = "applications use the changed values now"
	if h.additions {
		r.Effect = "applications would lose these fields"
	}
	var parts []string
	for _, action := range []string{"changed", "added", "removed"} {
		if fields := byAction[action]; fields != nil {
			parts = append(parts, action+" "+needs.List(fields))
		}
	}
	r.What = strings.Join(parts, " and ") + " in " + r.Path
	r.Request = undoapi.RevertFieldsPath + r.Path
	r.Fields = engine.Object{"cas": fmt.Append(nil, current.number)}
	r.Fields["versions"], err = json.Marshal(versions)
	return err
}
