package migrate

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An identity is an entity or a group, as both sides return it.
type identity struct {
	ID       string            `json:"id"`
	Name     string            `json:"name"`
	Type     string            `json:"type"` // of a group: internal or external
	Disabled bool              `json:"disabled"`
	Metadata map[string]string `json:"metadata"`
	Policies []string          `json:"policies"`
	Aliases  []alias           `json:"aliases"`
	Alias    alias             `json:"alias"` // of a group; read moves it to Aliases
	Entities []string          `json:"member_entity_ids"`
	Groups   []string          `json:"member_group_ids"`
}

type alias struct {
	ID       string            `json:"id"`
	Name     string            `json:"name"`
	Accessor string            `json:"mount_accessor"`
	Metadata map[string]string `json:"metadata"`
	Custom   map[string]string `json:"custom_metadata"`
}

func (i *identity) aliasAt(accessor string) *alias {
	if n := slices.IndexFunc(i.Aliases, func(a alias) bool { return a.Accessor == accessor }); n >= 0 {
		return &i.Aliases[n]
	}
	return nil
}

// identities are all entities, or all groups, of a side.
type identities struct {
	all          []*identity // sorted by name
	byID, byName map[string]*identity
}

// match returns the counterpart of the other side's identity, or nil.
func (s identities) match(other *identity) *identity {
	if same := s.byID[other.ID]; same != nil {
		return same
	}
	return s.byName[strings.ToLower(other.Name)]
}

// A directory is a snapshot of a side's entities and groups.
type directory struct {
	entities, groups identities
	parents          map[string][]*identity // by the id of a member
}

// withParents returns groups, and all groups that contain them.
func (d *directory) withParents(groups []*identity) []*identity {
	all := slices.Clone(groups)
	for i := 0; i < len(all); i++ {
		for _, parent := range d.parents[all[i].ID] {
			all = sliceops.AppendNew(all, parent)
		}
	}
	return all
}

func (p *pass) directoryOf(ctx context.Context, s side) (d *directory, err error) {
	d = &directory{parents: map[string][]*identity{}}
	if d.entities, err = p.identitiesOf(ctx, s, "identity/entity/id/"); err != nil {
		return nil, err
	}
	if d.groups, err = p.identitiesOf(ctx, s, "identity/group/id/"); err != nil {
		return nil, err
	}
	for _, g := range d.groups.all {
		for _, member := range slices.Concat(g.Entities, g.Groups) {
			d.parents[member] = append(d.parents[member], g)
		}
	}
	return d, nil
}

func (p *pass) identitiesOf(ctx context.Context, s side, dir string) (identities, error) {
	set := identities{byID: map[string]*identity{}, byName: map[string]*identity{}}
	listed, failure := s.list(ctx, dir)
	var mu sync.Mutex
	p.each(ctx, listed.Keys, func(id string) {
		i := &identity{}
		err := s.read(ctx, dir+id, i)
		if i.Alias.ID != "" {
			i.Aliases = []alias{i.Alias}
		}
		mu.Lock()
		defer mu.Unlock()
		if err == nil {
			set.all, set.byID[id], set.byName[strings.ToLower(i.Name)] = append(set.all, i), i, i
		} else if !errors.Is(err, errAbsent) {
			failure = err
		}
	})
	slices.SortFunc(set.all, func(a, b *identity) int { return strings.Compare(a.Name, b.Name) })
	if failure == nil {
		failure = ctx.Err()
	}
	return set, failure
}

// directories has the snapshots of both sides.
type directories struct{ from, to *directory }

// directories reads both snapshots, unless the pass has them. After a write, the caller discards the cluster's.
func (p *pass) directories(ctx context.Context) (_ directories, err error) {
	if p.people.from == nil {
		p.people.from, err = p.directoryOf(ctx, p.Source)
	}
	if p.people.to == nil && err == nil {
		p.people.to, err = p.directoryOf(ctx, p.target)
	}
	return p.people, err
}
