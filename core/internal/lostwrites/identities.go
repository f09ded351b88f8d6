package lostwrites

import (
	"cmp"
	"errors"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// A holder is an entity or a group, without the time of its last change.
type holder struct {
	people.Group
	Disabled bool
	Aliases  []people.Alias
}

// holderKind is the table with the entities or the groups of a space. The others are indexes.
const holderKind = 1

func (s state) holder(key fsm.Key) (*holder, error) {
	var h holder
	if fsm.Space(key[0]) == txn.SpaceGroup {
		g, err := txn.Table[people.Group]{}.At(s.Tx.Tx, key)
		if err != nil || g == nil {
			return nil, err
		}
		h.Group = *g
	} else {
		e, err := txn.Table[people.Entity]{}.At(s.Tx.Tx, key)
		if err != nil || e == nil {
			return nil, err
		}
		h.About, h.Disabled, h.Aliases = e.About, e.Disabled, e.Aliases
	}
	h.Updated = time.Time{}
	return &h, nil
}

func (c *comparison) entityOrGroup(d difference) error {
	if d.key[1] != holderKind {
		return nil
	}
	old, errOld := c.old.holder(d.key)
	live, errLive := c.live.holder(d.key)
	if err := errors.Join(errOld, errLive); err != nil || reflect.DeepEqual(old, live) {
		return err
	}
	kind, known := "entity", cmp.Or(live, old)
	if fsm.Space(d.key[0]) == txn.SpaceGroup {
		kind = "group"
	}
	dir, path := mounts.IdentityPath+kind+"/", "id/"+known.ID
	w := manifest.LostWrite{Kind: kind, Name: "name/" + known.Name, Detail: d.detail()}
	login := ""
	if len(known.Aliases) > 0 { // its own name may be a generated one
		login = "of " + known.Aliases[0].Name + " "
	}
	if d.deleted {
		w.Detail, w.Revocation, w.Repeat = "was deleted or merged", true, manifest.Delete(path)
		w.Explicit = kind == "entity" // without its entity, a login is no longer disabled or restricted
	} else if body := removedAccess(old, cmp.Or(live, &holder{})); len(body) > 0 {
		c.add(dir, d.conflict, manifest.LostWrite{Kind: kind, Name: w.Name, Revocation: true, Repeat: manifest.Write(path, body),
			Detail:   login + "had access removed: " + strings.Join(slices.Sorted(maps.Keys(body)), ", "),
			Explicit: d.conflict}) // the members or policies that the snapshot lacks may be new
	}
	w.Detail = login + w.Detail
	c.add(dir, d.conflict, w)
	return nil
}

// removedAccess returns the fields that take from live what old lacks, and add nothing.
func removedAccess(old, live *holder) manifest.Body {
	body := manifest.Body{}
	keep := func(field string, was, is []string) {
		kept := slices.DeleteFunc(slices.Clone(is), func(s string) bool { return !slices.Contains(was, s) })
		if len(kept) < len(is) {
			body[field] = kept
		}
	}
	keep("policies", old.Policies, live.Policies)
	keep("member_entity_ids", old.Entities, live.Entities)
	keep("member_group_ids", old.Groups, live.Groups)
	if old.Disabled && !live.Disabled {
		body["disabled"] = true
	}
	return body
}
