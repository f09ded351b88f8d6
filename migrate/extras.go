package migrate

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/client"
)

// An item that only the cluster has is Extra if it gives access that the source does not give. Its finding's path deletes it.

func (p *pass) extra(path, what string) {
	p.flag(Finding{Path: path, State: Extra, Why: "only the cluster has this " + what,
		Next: "If it was deleted at the source, remove it with --prune. To keep it, use --accept PATH."})
}

// harmless lists an item that only the cluster has, and that gives no login more permissions.
func (p *pass) harmless(path, what string) {
	p.leave(path, "only the cluster has this "+what, "If it was deleted at the source, delete it here, too.")
}

// onlyHere lists the names in a directory of the cluster that the source lacks. The cluster stores some names in lower case.
func (p *pass) onlyHere(ctx context.Context, kind Kind, dir string, there []string) (names []string) {
	if p.Mode == Copy {
		return nil
	}
	here, err := p.target.list(ctx, dir)
	if err != nil && kind != Secrets { // copying secrets needs no permission to list the cluster's
		p.note(ctx, kind, dir, false, err)
	}
	known := map[string]bool{}
	for _, name := range there {
		known[name], known[strings.ToLower(name)] = true, true
	}
	return slices.DeleteFunc(here.Keys, func(name string) bool { return known[name] || kind != Secrets && !p.wants(dir+name) })
}

// extraIdentities lists what the cluster adds to logins at the source's auth methods. It skips disabled entities, whose removal
// would let them log in.
func (p *pass) extraIdentities(d directories) {
	migrated := func(a alias) bool { return p.counterparts[a.Accessor].path != "" }
	for _, kind := range []struct {
		name        string
		there, here identities
	}{{"entity", d.from.entities, d.to.entities}, {"group", d.from.groups, d.to.groups}} {
		for _, to := range kind.here.all {
			path, from := "identity/"+kind.name+"/name/"+to.Name, kind.there.match(to)
			switch {
			case p.Mode == Copy || !p.wants(path) || to.Disabled:
			case from != nil:
				for _, a := range to.Aliases {
					if at := p.counterparts[a.Accessor]; migrated(a) && from.aliasAt(at.Accessor) == nil {
						p.extra("identity/"+kind.name+"-alias/id/"+a.ID, fmt.Sprintf("alias of the %s %s at %s", kind.name, to.Name, at.path))
					}
				}
			case to.Type == "" && len(to.Policies)+len(to.Metadata)+len(d.to.parents[to.ID]) == 0:
			case slices.ContainsFunc(to.Aliases, migrated), to.Type == "internal" && hasSourceMember(d, to):
				if fitsPath(to.Name) {
					p.extra(path, kind.name)
				} else {
					p.extra("identity/"+kind.name+"/id/"+to.ID, kind.name+", named "+to.Name)
				}
			}
		}
	}
}

func hasSourceMember(d directories, group *identity) bool {
	known := func(there, here identities) func(string) bool {
		return func(id string) bool { return here.byID[id] != nil && there.match(here.byID[id]) != nil }
	}
	return slices.ContainsFunc(group.Entities, known(d.from.entities, d.to.entities)) || slices.ContainsFunc(group.Groups, known(d.from.groups, d.to.groups))
}

// Extras returns the paths that a comparison finds Extra, for Options.Prune. It writes nothing, and reads no secrets.
func Extras(ctx context.Context, o Options) (paths []string, err error) {
	o.Mode, o.Prune, o.skipSecrets = Compare, nil, true
	report, err := Run(ctx, o)
	if err != nil {
		return nil, err
	}
	for _, f := range report.Findings {
		if f.State == Extra {
			paths = append(paths, f.Path)
		}
	}
	return paths, nil
}

func prune(ctx context.Context, o Options, report *Report) error {
	for _, path := range o.Prune {
		_, err := withRetries(ctx, func() (*client.Answer, error) { return o.Target.Paths.Delete(ctx, path, client.PathOptions{}) })
		if err != nil && !errors.Is(err, client.ErrNotFound) {
			return fmt.Errorf("deleting %s: %w", path, err)
		}
		report.Findings = append(report.Findings, Finding{Path: path, State: Pruned, Why: "only the cluster had it",
			Next: "Tokens that a deleted role or user has issued stay valid until they expire, or until you revoke them."})
	}
	return nil
}
