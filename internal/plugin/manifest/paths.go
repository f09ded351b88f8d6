package manifest

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// A Path is one kind of thing that depends on where a mount is, or on its existence: stored paths and URLs, URLs that others have
// stored, and credentials that outlast it. A mount's own records need no Path, because they are stored under its id.
type Path struct {
	// Name describes them in the manual, such as "the URLs in new certificates".
	Name              string
	OnMove, OnDisable Fate

	// Moved and Disabled find them for the preview and the response of a change. They stage nothing. Rewritten and Named need the hook.
	// A feature of sys/ gets the changes of all mounts.
	Moved, Disabled func(*engine.Call, Change) ([]Reference, error)
	// Control means that they restrict access, in a feature of sys/. What their hooks read is guarded, and Reference.Path is a name.
	Control bool
	// Last means that its hooks judge the result of a change, so they run after all others.
	Last bool
	// Converted, if set, is the hook of a Control for the conversion of a kv mount to version 2.
	Converted func(*engine.Call, Change) ([]Reference, error)
	// Serves selects the routes that are Served. They must return only public data, or check a credential of their own.
	Serves func(*engine.Route) bool
	// Retire replaces the Waker of a disabled mount for what is Revoked. It gets each of the mount's wake-ups at once, and ignores those
	// of others. The mount's data stays until all have succeeded.
	Retire func(c *engine.Call, reason string) error
}

// A Fate is what a move or a disable does with a Path, in the words of the manual.
type Fate string

const (
	Unaffected Fate = "unaffected"
	Follows    Fate = "follow the mount"
	Rewritten  Fate = "are rewritten"
	Served     Fate = "keep working at the old path, until something else is mounted there"
	Named      Fate = "are named in the response"
	Revoked    Fate = "are revoked"
	Ended      Fate = "are revoked with the mount" // by the state machine, so they need no hook
	Deleted    Fate = "are deleted"
)

// A Change is the move of a mount, or with an empty To its disabling. From and To end in a slash. In a conversion they are equal.
type Change struct {
	MountID, From, To string
	// Policies has the texts of the policies that the change rewrites, by name. It is complete only for a Path with Last.
	Policies map[string]string
}

// A Reference is one thing that a Change affects.
type Reference struct {
	// Path is where the API has it, in the mount of the feature that reports it. Without a Kind, it is not reported.
	Kind, Path string
	// Detail says what happens to it, and what the operator must do. It contains no secret.
	Detail string
	// Carried means that the operator need not do anything. Write, if set, stages what is needed for that.
	Carried bool
	Write   func() error
	// Policies has the texts that Write gives to policies, by name.
	Policies map[string]string
}

// Rewritten returns the texts that some references give to policies, after those of the change.
func (c Change) Rewritten(by []Reference) map[string]string {
	texts := map[string]string{}
	maps.Copy(texts, c.Policies)
	for _, r := range by {
		maps.Copy(texts, r.Policies)
	}
	return texts
}

// References calls the hooks for a change: those of controls, or all others.
func (m *Manifest) References(c *engine.Call, change Change, controls bool) (all []Reference, _ error) {
	isLast := func(p Path) bool { return p.Last }
	isEarlier := func(p Path) bool { return !p.Last }
	for _, p := range slices.Concat(slices.DeleteFunc(slices.Clone(m.Paths), isLast), slices.DeleteFunc(slices.Clone(m.Paths), isEarlier)) {
		if p.Last {
			change.Policies = change.Rewritten(all)
		}
		find := p.Moved
		switch change.To {
		case "":
			find = p.Disabled
		case change.From:
			find = p.Converted
		}
		if find == nil || p.Control != controls {
			continue
		}
		found, err := find(c, change)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// IfAny returns a hook that reports r if a directory has records.
func IfAny(dir string, r Reference) func(*engine.Call, Change) ([]Reference, error) {
	return func(c *engine.Call, _ Change) ([]Reference, error) {
		if names, _, err := c.Records(engine.Path{dir}, "", 1); err != nil || len(names) == 0 {
			return nil, err
		}
		return []Reference{r}, nil
	}
}

// Rotations declares the credentials that a mount rotates. each visits their paths; surplus means that another credential than the
// current one may be valid, and manual that only a person can revoke that.
func Rotations(each func(c *engine.Call, visit func(path string, surplus, manual bool)) error, retire func(*engine.Call, string) error) []Path {
	find := func(c *engine.Call, _ Change) (all []Reference, err error) {
		err = each(c, func(path string, surplus, manual bool) {
			detail := "stays valid at the provider, and is no longer stored or rotated: revoke or replace it there"
			if surplus && manual {
				detail += "; the previous one stays valid too: delete it there"
			} else if surplus {
				all = append(all, Reference{Kind: "rotation", Path: path, Carried: true,
					Detail: "ends now: every credential except the current one is revoked in the background"})
			}
			all = append(all, Reference{Kind: "credential", Path: path, Detail: detail})
		})
		return all, err
	}
	return []Path{{Name: "current credentials, which stay valid at the provider", OnMove: Unaffected, OnDisable: Named, Disabled: find},
		{Name: "previous and unfinished credentials of rotations", OnMove: Unaffected, OnDisable: Revoked, Retire: retire}}
}

// Serves reports whether a route is served at the mount's former paths. With nil, it reports whether any is.
func (m *Manifest) Serves(r *engine.Route) bool {
	return slices.ContainsFunc(m.Paths, func(p Path) bool { return p.Serves != nil && (r == nil || p.Serves(r)) })
}

// Rewrites reports whether a move changes some of the mount's records.
func (m *Manifest) Rewrites() bool {
	return slices.ContainsFunc(m.Paths, func(p Path) bool { return p.OnMove == Rewritten && p.Moved != nil })
}

// Rewrite stages those changes, for a move that no request has made.
func (m *Manifest) Rewrite(c *engine.Call, change Change) error {
	for _, p := range m.Paths {
		if p.Moved == nil {
			continue
		}
		found, err := p.Moved(c, change)
		for _, r := range found {
			if err == nil && r.Write != nil {
				err = r.Write()
			}
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Retires reports whether the mount may have something to revoke after it is disabled, besides its leases.
func (m *Manifest) Retires() bool {
	return slices.ContainsFunc(m.Paths, func(p Path) bool { return p.Retire != nil })
}

// Retire gives a wake-up of a disabled mount to each Path.
func (m *Manifest) Retire(c *engine.Call, reason string) (err error) {
	for _, p := range m.Paths {
		if p.Retire != nil && err == nil {
			err = p.Retire(c, reason)
		}
	}
	return err
}
