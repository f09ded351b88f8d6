package events

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/undo"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// This file finds what a request has replaced, for the old values in its events and for incidents.

// byBatch are the paths whose changes have Priors from their batch, and need none from their route.
var byBatch = []string{"identity/entity", "identity/group", "identity/role/"}

// PriorOf reads what is at the path of a request that configures. It returns nil for any other request, and the zero Prior if there is
// nothing to revert.
func PriorOf(ctx context.Context, h undo.Host, r Request) (p *undo.Prior, err error) {
	action := ActionOf(r.Mount.Path, r.Mount.Manifest.ClassOf(r.Route), r.Route)
	reverts, harmless := manifest.ReversalOf(&r.Mount.Manifest, r.Route)
	switch {
	case action != auditevent.ConfigWrite && action != auditevent.ConfigDelete:
		return nil, nil
	case harmless, r.Mount.ID == mounts.IdentityID && sliceops.HasAnyPrefix(r.Path, byBatch):
		return &undo.Prior{}, nil
	case reverts == manifest.RevertsNothing && sliceops.HasAnyPrefix(r.Path, described):
		return nil, nil
	}
	p = &undo.Prior{Mount: r.Mount.ID, Path: strings.Trim(strings.TrimPrefix(r.Path, r.Mount.Path), "/"), Deleted: action == auditevent.ConfigDelete}
	p.Before, err = undo.Read(ctx, h, r.Mount, p.Path)
	for name, value := range r.Fields {
		p.Sent = append(p.Sent, name)
		if p.Before.Values[name] == nil && r.show(name, value) == auditevent.Hidden {
			p.Hidden = append(p.Hidden, name)
		}
	}
	for name := range p.Before.Values {
		if r.show(name, earlier(p, name)) == auditevent.Hidden || name == "url" {
			p.Hidden = append(p.Hidden, name)
		}
	}
	return p, err
}

// earlier returns the value that a field had, or nil.
func earlier(p *undo.Prior, name string) (value any) {
	if p == nil || json.Unmarshal(p.Before.Values[name], &value) != nil {
		return nil
	}
	return value
}

// change describes a field that a request has sent.
func (r Request) change(name string, value any) auditevent.Change {
	c := auditevent.Change{Field: name, To: r.show(name, value)}
	if was := earlier(r.Prior, name); was != nil && was != "" && fmt.Sprint(was) != fmt.Sprint(value) {
		c.From = r.show(name, was)
	}
	return c
}

// Attach adds Priors to the first of the events that an incident examines, if there is one.
func Attach(t *txn.Tx, by string, all []auditevent.Event, priors ...undo.Prior) error {
	n := slices.IndexFunc(all, func(e event) bool { return e.Match(auditevent.Changing, "") })
	what := ""
	for i := 0; n >= 0 && i < len(all) && len(what) < undoapi.MaxWhat; i++ {
		what = undoapi.Describe(what, all[i].String())
	}
	for i := 0; n >= 0 && i < len(priors); i++ {
		u, err := auditevent.Undo{}, error(nil)
		if priors[i].Mount != "" {
			priors[i].By, priors[i].At, priors[i].What = by, t.Now().UTC().Truncate(time.Second), what
			u, err = priors[i].Undo(t)
		}
		if err != nil {
			return err
		}
		all[n].Undo = append(all[n].Undo, u)
	}
	return nil
}

// identityPriors adds the Priors of the batch's entities and groups.
func (b *batch) identityPriors() {
	for _, id := range slices.Sorted(maps.Keys(b.entities)) {
		c, path := b.entities[id], "entity/id/"+id
		now := cmp.Or(c.after, &people.Entity{})
		was := cmp.Or(c.before, &people.Entity{Name: now.Name, Aliases: sliceops.First(now.Aliases, 1)})
		sameLogins := slices.EqualFunc(was.Aliases, now.Aliases, func(a, b people.Alias) bool { return reflect.DeepEqual(a, b) })
		b.aboutPriors(path, was.About, now.About, sameLogins && was.Disabled == now.Disabled)
	}
	for _, id := range slices.Sorted(maps.Keys(b.groups)) {
		c, path := b.groups[id], "group/id/"+id
		now := cmp.Or(c.after, &people.Group{})
		was := cmp.Or(c.before, &people.Group{Name: now.Name})
		b.aboutPriors(path, was.About, now.About, reflect.DeepEqual(was.Alias, now.Alias))
		b.listPriors(path, "member_entity_ids", was.Entities, now.Entities)
		b.listPriors(path, "member_group_ids", was.Groups, now.Groups)
	}
}

// aboutPriors leaves everything but the policies to a person. Names and metadata matter, because policy templates use them.
func (b *batch) aboutPriors(path string, was, now people.About, restEqual bool) {
	if !restEqual || was.Name != now.Name || !maps.Equal(was.Metadata, now.Metadata) {
		b.priors = append(b.priors, undo.Prior{Mount: mounts.IdentityID, Path: path})
	}
	b.listPriors(path, "policies", was.Policies, now.Policies)
}

func (b *batch) listPriors(path, field string, was, now []string) {
	for removed, items := range [][]string{without(now, was), without(was, now)} {
		if items != nil {
			b.priors = append(b.priors, undo.Prior{Mount: mounts.IdentityID, Path: path, List: field, Items: items, Deleted: removed == 1})
		}
	}
}
