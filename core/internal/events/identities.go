package events

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A change to one group can give a policy to members far below it, and a new alias gives a login all that its entity has. So this
// file compares the effective policies of everybody whom a batch can affect, before and after it.

// A directory has the groups before a batch or, with changed, after it.
type directory struct {
	stored  *people.Groups
	changed map[string]change[people.Group]
	around  map[string][]*people.Group // the changed groups, by the ids of their members
}

func (d directory) group(id string) *people.Group {
	if c, changed := d.changed[id]; changed {
		return c.after
	}
	return d.stored.ByID(id)
}

// parents returns the groups that directly contain an entity or group.
func (d directory) parents(id string) []*people.Group {
	unchanged := slices.DeleteFunc(slices.Clone(d.stored.Around(id)), func(g *people.Group) bool {
		_, changed := d.changed[g.ID]
		return changed
	})
	return append(unchanged, d.around[id]...)
}

// A holder is a login, an entity without logins, or a group.
type holder struct {
	kind    auditevent.Kind
	name    string
	id      string // of the entity or group
	person  string // for a login: the name that all logins of its person share
	own     []string
	parents []*people.Group
	above   []*people.Group // the parents and all their ancestors
}

func (d directory) holder(kind auditevent.Kind, name string, a *people.About) *holder {
	h := &holder{kind: kind, name: name, id: a.ID, own: a.Policies, parents: d.parents(a.ID)}
	for next := slices.Clone(h.parents); len(next) > 0; next = next[1:] {
		if g := next[0]; !slices.Contains(h.above, g) {
			h.above, next = append(h.above, g), append(next, d.parents(g.ID)...)
		}
	}
	return h
}

func membersOf(g *people.Group) []string {
	if g == nil {
		return nil
	}
	return slices.Concat(g.Entities, g.Groups)
}

// identities adds the events of the changed entities and groups.
func (b *batch) identities() error {
	if len(b.entities)+len(b.groups) == 0 {
		return nil
	}
	stored, err := b.t.Rights.People.Groups()
	if err != nil {
		return err
	}
	before, after := directory{stored: stored}, directory{stored, b.groups, map[string][]*people.Group{}}
	for _, id := range slices.Sorted(maps.Keys(b.groups)) {
		for _, member := range membersOf(b.groups[id].after) {
			after.around[member] = append(after.around[member], b.groups[id].after)
		}
	}
	old, now := map[string]*holder{}, map[string]*holder{}
	for _, id := range b.affected(before, after) {
		g, e := change[people.Group]{before.group(id), after.group(id)}, b.entities[id]
		if g.either() == nil && e.either() == nil {
			if e.before, err = b.t.Rights.People.Entity(id); err != nil {
				return err
			}
			e.after = e.before
		}
		b.addHolders(old, before, e.before, g.before)
		b.addHolders(now, after, e.after, g.after)
	}
	b.compareAll(old, now, after)
	b.describeRecords()
	return b.names.Err
}

// affected returns the ids of the entities and groups whose groups or policies may change.
func (b *batch) affected(before, after directory) []string {
	all := map[string]bool{}
	var add func(ids []string)
	add = func(ids []string) {
		for _, id := range ids {
			if !all[id] {
				all[id] = true
				add(membersOf(before.group(id)))
				add(membersOf(after.group(id)))
			}
		}
	}
	for id, c := range b.groups {
		if c.before == nil || c.after == nil || !slices.Equal(c.before.Policies, c.after.Policies) {
			add([]string{id})
		}
		add(without(membersOf(c.before), membersOf(c.after)))
		add(without(membersOf(c.after), membersOf(c.before)))
	}
	for _, id := range slices.AppendSeq(slices.Collect(maps.Keys(b.entities)), maps.Keys(b.groups)) {
		all[id] = true
	}
	return slices.Sorted(maps.Keys(all))
}

// addHolders adds an entity or a group, of which either may be nil. The keys sort groups first, and survive renaming.
func (b *batch) addHolders(to map[string]*holder, d directory, e *people.Entity, g *people.Group) {
	if g != nil {
		to["1"+g.ID] = d.holder(auditevent.Group, g.Name, &g.About)
		if g.Alias != nil { // the provider's group, whose members only their logins show
			h := *to["1"+g.ID]
			h.name = b.login(*g.Alias)
			h.own, h.parents, h.above = nil, []*people.Group{g}, append(slices.Clone(h.above), g)
			to["2"+h.name] = &h
		}
	}
	if e == nil {
		return
	}
	if len(e.Aliases) == 0 {
		to["3"+e.ID] = d.holder(auditevent.Entity, e.Name, &e.About)
	}
	for _, a := range e.Aliases {
		h := d.holder(auditevent.User, b.login(a), &e.About)
		h.person = issuer.NameOf(b.table, e, a.Accessor, h.name)
		to["4"+h.name+"\x00"+a.Name] = h
	}
}

func (b *batch) login(a people.Alias) string { return b.names.Login(a) }

// compareAll adds the events of all holders. A person's logins appear once, under the person's name. But one that joins or leaves
// an entity appears under its own name, because it may be someone else's.
func (b *batch) compareAll(old, now map[string]*holder, after directory) {
	done := map[[2]string]bool{}
	for _, key := range sliceops.KeysOfEither(old, now) {
		if h := now[key]; h != nil && h.person != "" && old[key] != nil && old[key].id == h.id {
			if done[[2]string{h.id, h.person}] {
				continue
			}
			h.name, done[[2]string{h.id, h.person}] = h.person, true
		}
		b.compareHolder(old[key], now[key], after)
	}
}

// compareHolder adds the events of a holder, which may be new or gone. A group that was renamed has its new name on both sides.
func (b *batch) compareHolder(old, now *holder, after directory) {
	h := cmp.Or(now, old)
	name := func(g *people.Group) string { return cmp.Or(after.group(g.ID), g).Name }
	var parents [2][]string
	all := [2]grants{{}, {}}
	for i, side := range []*holder{old, now} {
		if side == nil {
			continue
		}
		all[i][""] = side.own
		for _, g := range side.above {
			all[i][name(g)] = g.Policies
		}
		for _, g := range side.parents {
			parents[i] = append(parents[i], name(g))
		}
	}
	for _, group := range without(parents[1], parents[0]) {
		b.add(event{Action: auditevent.AccessJoin, Kind: h.kind, Target: h.name, Group: group})
	}
	for _, group := range without(parents[0], parents[1]) {
		b.add(event{Action: auditevent.AccessLeave, Kind: h.kind, Target: h.name, Group: group})
	}
	b.compare(h.kind, h.name, all[0], all[1])
}

// describeRecords adds the events for what else has changed in entities: their logins, and whether they are disabled.
func (b *batch) describeRecords() {
	for _, id := range slices.Sorted(maps.Keys(b.entities)) {
		c := b.entities[id]
		if c.before == nil && len(c.after.Aliases) <= 1 && !c.after.Disabled { // it was only stored
			continue
		}
		e := event{Action: auditevent.ConfigWrite, Kind: auditevent.Entity, Target: c.either().Name}
		if c.after == nil {
			e.Action = auditevent.ConfigDelete
		}
		if e.Changes = differences(b.fieldsOf(c.before), b.fieldsOf(c.after)); len(e.Changes) > 0 {
			b.add(e)
		}
	}
}

func (b *batch) fieldsOf(e *people.Entity) map[string]string {
	if e == nil {
		return nil
	}
	var logins []string
	for _, a := range e.Aliases {
		logins = append(logins, b.login(a))
	}
	return map[string]string{"name": e.Name, "logins": strings.Join(logins, ", "), "disabled": strconv.FormatBool(e.Disabled)}
}
