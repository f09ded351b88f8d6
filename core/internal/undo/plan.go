package undo

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// Plan compares one thing with its state before some writes. writes are their sealed Priors, the oldest first, or a ticket. mayRead
// reports whether the caller may read a path.
func Plan(c *engine.Call, t *tokens.Tx, writes []string, mayRead func(path string) bool) (r undoapi.Reversal, _ error) {
	p, err := merge(t.Tx, writes)
	if err != nil || p == nil {
		return undoapi.Reversal{Pending: true, Manual: whyUnknown}, err
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return r, err
	}
	m := table.ByID[p.Mount]
	r.Planned = p.Planned
	if m == nil || m.Row.Ending || m.Routes == nil {
		return r, nil
	}
	if p.Secret != nil {
		return p.planSecret(t.Mounts.Call(c.Context, m), t, m)
	}
	now, err := Read(c.Context, services.Must[Host](c), m, p.Path)
	switch r.Path, r.Pending = m.Path+p.Path, true; {
	case err != nil:
		return r, err
	case !now.Known || !p.Before.Known && p.List == "":
		r.Manual = whyUnknown
		return r, nil
	case !mayRead(r.Path):
		r.Manual = "you may not read it"
		return r, nil
	case p.List != "":
		err = p.revertList(&r, now)
	default:
		p.revertSettings(&r, m, now)
	}
	if err != nil {
		return r, err
	}
	if name, is := undoapi.PolicyAt(r.Path); is && slices.Contains(t.Who.Token.AllPolicies(), name) && r.Created {
		r.Manual = "your own token has this policy"
	}
	for _, moved := range table.ByPath {
		if slices.Contains(moved.Row.FormerPaths, mountAt(r.Path)) && (now.absent() || r.Planned == "") {
			return undoapi.Reversal{Path: r.Path, Pending: true, Manual: "a mount has moved from there to " + moved.Path}, nil
		}
	}
	denied, err := deny.For(t)
	if err != nil {
		return r, err
	}
	r.Command, r.By, r.At, r.What = p.command(&r), p.By, p.At, denied.Text(p.What)
	if r.Created {
		r.What = strings.Replace(r.What, "configured ", "created ", 1)
	}
	p.Planned, p.By, p.At, p.What = cmp.Or(p.Planned, undoapi.Digest(r.Path, r.By, r.What, r.At)), "", time.Time{}, ""
	r.Ticket, err = p.seal(t.Tx)
	return r, err
}

const whyUnknown = "its earlier state is not recorded"

// merge returns the first Prior, with the fields and deletions of the later ones.
// It returns nil if one cannot be opened, or is about something else.
func merge(t *txn.Tx, writes []string) (first *Prior, _ error) {
	for _, text := range writes {
		p, err := open(t, text)
		if err != nil || p == nil {
			return nil, err
		}
		if first = cmp.Or(first, p); first.Mount != p.Mount || first.Path != p.Path {
			return nil, nil
		}
		first.What = undoapi.Describe(first.What, p.What)
		first.Sent, first.Hidden = union(first.Sent, p.Sent), union(first.Hidden, p.Hidden)
		first.Deleted = first.Deleted || p.Deleted && p.List == ""
	}
	return first, nil
}

func union(lists ...[]string) []string {
	return sliceops.SortedSet(slices.Concat(lists...))
}

// revertList never gives access back by itself, because a removal is more often right than wrong.
func (p *Prior) revertList(r *undoapi.Reversal, now Settings) error {
	var current []string
	if value := now.Values[p.List]; value != nil {
		if err := json.Unmarshal(value, &current); err != nil {
			return err
		}
	}
	wanted := sliceops.RemoveAll(append([]string{}, current...), p.Items)
	if p.Deleted {
		wanted, r.Manual = append(wanted, p.Items...), "that may give access back"
	}
	r.Pending = !now.absent() && len(wanted) != len(current)
	field := p.List
	if field == "member_entity_ids" && !p.Deleted { // this cannot overwrite a concurrent change
		field, wanted = "remove_entities", sliceops.RemoveAll(current, wanted)
	}
	value, err := json.Marshal(wanted)
	r.Fields = engine.Object{field: value}
	return err
}

// fields returns the write that restores the earlier settings. It has the fields that differ and those that were sent, which is exact
// whether a route replaces its record or updates it.
func (p *Prior) fields(now Settings) (fields engine.Object, differs bool) {
	fields, differs = engine.Object{}, now.absent()
	for _, name := range union(slices.Collect(maps.Keys(p.Before.Values)), slices.Collect(maps.Keys(now.Values))) {
		was, is := p.Before.Values[name], now.Values[name]
		changed, had := !same(was, is), was != nil && string(was) != "null"
		if had && (changed || now.absent() || slices.Contains(p.Sent, name)) {
			fields[name] = was
		} else if changed {
			fields[name] = emptyLike(is)
		}
		differs = differs || changed
	}
	return fields, differs
}

// unreadable returns the sent fields whose effect no read shows. A public one may be another name of a field that differs.
func (p *Prior) unreadable(now Settings, differs bool) []string {
	explained := differs || p.Seen != ""
	return slices.DeleteFunc(slices.Clone(p.Sent), func(name string) bool {
		return p.Before.Values[name] != nil || now.Values[name] != nil || explained && !slices.Contains(p.Hidden, name)
	})
}

// afterwards returns the manifest's advice for the sent fields, with its variables filled in.
func (p *Prior) afterwards(m *mounts.Mount, now Settings) string {
	var all []string
	for _, field := range p.Sent {
		if advice := m.Manifest.Changes.Afterwards[field]; advice != "" {
			all = append(all, advice)
		}
	}
	return os.Expand(strings.Join(all, "; "), func(name string) string {
		value := map[string]string{"mount": strings.TrimSuffix(m.Path, "/"), "name": path.Base(p.Path)}[name]
		if value == "" && json.Unmarshal(now.Values[name], &value) != nil {
			return strings.ToUpper(name)
		}
		return humanize.ShellWord(value)
	})
}

func (p *Prior) revertSettings(r *undoapi.Reversal, m *mounts.Mount, now Settings) {
	differs, unverifiable := !now.absent(), false
	if r.Created, r.Afterwards = p.Before.absent(), p.afterwards(m, now); !r.Created {
		r.Fields, differs = p.fields(now)
		for _, name := range p.unreadable(now, differs) {
			r.Fields[name], unverifiable = nil, true
		}
	}
	write, _ := m.Routes.Find(engine.VerbWrite, p.Path)
	remove, _ := m.Routes.Find(engine.VerbDelete, p.Path)
	reverts, _ := manifest.ReversalOf(&m.Manifest, write.Route)
	lost := p.Deleted && !r.Created && reverts < manifest.RevertsDeletion
	seen := fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendf(nil, "%q", now.Values)))
	// At an undeclared route, equal settings do not prove that nothing has changed.
	r.Pending = differs || unverifiable || lost || reverts == manifest.RevertsNothing && !r.Created
	switch {
	case now.absent() && !p.Deleted: // it was deleted afterwards, alone or with its mount
		r.Pending = false
	case p.Seen != "" && p.Seen != seen:
		r.Manual = "it has changed since the plan"
	case lost:
		r.Manual = "it was deleted, and a new one may differ"
	case unverifiable:
		r.Manual = "a field that was written cannot be read"
	case r.Created && (reverts < manifest.RevertsCreation || remove.Route == nil):
		r.Manual = "deleting it may destroy data"
	case reverts == manifest.RevertsNothing:
		r.Manual = "writing its earlier settings may not undo everything"
	}
	p.Seen = seen
}

// same compares two fields. Routes omit some empty ones.
func same(a, b json.RawMessage) bool {
	var x, y any
	return isEmpty(a) && isEmpty(b) || json.Unmarshal(a, &x) == nil && json.Unmarshal(b, &y) == nil && reflect.DeepEqual(x, y)
}

func isEmpty(value json.RawMessage) bool { return value == nil || bytes.Equal(value, emptyLike(value)) }

// emptyLike returns the empty value of the same type.
func emptyLike(value json.RawMessage) json.RawMessage {
	return json.RawMessage(cmp.Or(map[byte]string{'"': `""`, '[': "[]", '{': "{}", 't': "false", 'f': "false", 'n': "null"}[value[0]], "0"))
}

// command returns the reversal as a command line. An incident stores that, so it has no hidden value.
func (p *Prior) command(r *undoapi.Reversal) string {
	path := humanize.ShellWord(r.Path)
	if r.Created {
		return "conclave api delete " + path
	} else if len(r.Fields) == 0 {
		return "conclave api read " + path
	}
	command := "conclave api write " + path
	for _, name := range slices.Sorted(maps.Keys(r.Fields)) {
		var list []string
		value := r.Fields[name]
		text := string(value)
		if value == nil || slices.Contains(p.Hidden, name) && !isEmpty(value) {
			command += " " + humanize.ShellWord(name+"=@FILE")
			continue
		}
		if json.Unmarshal(value, &text) != nil && json.Unmarshal(value, &list) == nil {
			text = strings.Join(list, ",")
		}
		if strings.HasPrefix(text, "@") || text == "-" {
			text = `\` + text
		}
		command += " " + humanize.ShellWord(name+"="+text)
	}
	return command
}
