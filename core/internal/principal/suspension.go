package principal

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/internal/unguarded"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A Scope is the set of identities that suspending a name covers, and the keys that it uses.
type Scope struct {
	Keys    []string // the first is the name that users see
	Matches []Match  // none: the name is blocked in advance
	Others  []Match  // weaker matches, which are not covered
}

// Names returns the display names of all matches.
func (s *Scope) Names() []string {
	names := []string{}
	for _, m := range s.Matches {
		names = append(names, m.Names()...)
	}
	return sliceops.SortedSet(names)
}

// AllKeys adds to Keys each other key that suspends one of the matches.
func (s *Scope) AllKeys() []string {
	keys := slices.Clone(s.Keys)
	for _, m := range s.Matches {
		keys = append(keys, m.Keys()...)
	}
	return keys
}

// Has reports whether the scope covers a principal.
func (s *Scope) Has(p *Principal) bool {
	return slices.ContainsFunc(s.Matches, func(m Match) bool { return m.Principal == p })
}

// remembered stores the names of suspended logins by key, because the tokens that had them are gone. At is the last activity.
var remembered = txn.Table[storev1.Issuer]{Space: txn.SpaceRevoked, Kind: 3}

// Remember stages storing the names of the matches if suspended is set, and otherwise removing them.
func (s *Scope) Remember(t *txn.Tx, suspended bool) (err error) {
	for _, m := range s.Matches {
		if m.Entity == nil || !issuer.Recorded(t) {
			continue
		}
		for _, l := range m.Logins {
			key, row := issuer.LoginKey(l.MountAccessor, l.Alias), txn.CloneMessage(l.Issuer)
			if last := l.LastActive(); !last.IsZero() {
				row.At = last.UnixNano()
			}
			row.DisplayName = l.LogName
			if suspended {
				if err == nil {
					err = remembered.Put(t, key, row)
				}
			} else {
				if err == nil {
					err = remembered.Delete(t, key)
				}
			}
		}
	}
	return err
}

// Obstacles describes what denies the logins of the matches apart from their own suspension.
func (d *Directory) Obstacles(s *Scope) (lines []string, err error) {
	for _, m := range s.Matches {
		if m.Entity != nil && m.Entity.Disabled {
			lines = append(lines, "the entity of "+m.Name()+" is disabled, so its logins are denied")
		}
	}
	keys, err := d.t.Off.Names()
	for _, key := range keys {
		role := d.principals[key]
		if role != nil && sliceops.Overlap(s.Names(), role.Members) {
			lines = append(lines, role.name+" is suspended, so logins with that role are denied")
		}
	}
	return lines, err
}

// Covered returns all principals with a login that a key suspends.
func (d *Directory) Covered(key string) []Match {
	best, others := d.Find(key)
	return slices.DeleteFunc(append(best, others...), func(m Match) bool { return len(m.Logins) == 0 || !slices.Contains(m.Keys(), key) })
}

// LastAdministrator reports whether a key suspends someone who could lift that suspension, and leaves no user who can. Root tokens and
// applications do not count as such users, because nobody may be at hand who has their credentials.
func (d *Directory) LastAdministrator(key string) (last bool, err error) {
	defer unguarded.Read(d.t.Tx, unguarded.TooMany)()
	mayResume := func(l *Login, policies []string) bool {
		now := txn.CloneMessage(l.Issuer)
		now.At = int64(d.t.View.Time()) + 1 // only a current suspension counts
		off, errOff := issuer.Invalid(d.t.Rights.People, issuer.Chain{now})
		acl, errACL := d.t.Rights.AccessOf(&storev1.Token{Policies: policies, Alias: &storev1.Alias{MountAccessor: l.MountAccessor, Name: l.Alias, Groups: l.Groups}})
		err = cmp.Or(err, errOff, errACL)
		return err == nil && !off &&
			acl.Decide(policy.Request{Path: "sys/identity/off/" + key, Capability: policy.CapabilityDelete, Sudo: true}).Why > policy.CapabilityMissing
	}
	last = slices.ContainsFunc(d.Covered(key), func(m Match) bool {
		return slices.ContainsFunc(m.Logins, func(l *Login) bool { return mayResume(l, l.policies) || mayResume(l, l.usedPolicies) })
	}) && !slices.ContainsFunc(d.All(), func(p *Principal) bool {
		return !slices.Contains(p.Keys(), key) && slices.ContainsFunc(p.Logins, func(l *Login) bool {
			m := d.table.ByAccessor(l.MountAccessor)
			return m != nil && m.Manifest.Login.Users != manifest.Machines && (l.account || !m.Manifest.Login.Local) && mayResume(l, l.policies)
		})
	})
	return last, err
}

// Scope decides what suspending a text does.
//
// A plain name covers everyone who has it, at every auth method. Any other form covers one identity: by its plain name, which
// also holds if the auth method is recreated, or by keys for its own logins if someone else shares that name.
func (d *Directory) Scope(text string) (*Scope, error) {
	name := Normalize(text)
	best, others := d.Find(text)
	s := &Scope{Keys: []string{name}, Matches: d.Covered(name)}
	switch {
	case len(s.Matches) > 0:
		for _, m := range best {
			if !s.Has(m.Principal) && m.Exact() {
				return nil, Ambiguous(append(s.Matches, m))
			} else if !s.Has(m.Principal) && m.rank == byName {
				s.Matches = append(s.Matches, m)
			}
		}
	case len(best) == 0 || best[0].rank == byEmpty:
		if m, rest := d.table.Find(mounts.AuthPrefix + strings.TrimPrefix(name, mounts.AuthPrefix)); m != nil && rest != "" {
			s.Keys = []string{d.keyOf(s, m.Accessor, rest), name}
		}
	case !sameName(best):
		return nil, Ambiguous(best)
	case best[0].RoleKey != "":
		s.Keys, s.Matches = best[0].Keys(), best
	case len(best[0].Logins) == 0:
		return nil, &engine.InvalidError{Why: best[0].Name() + " has no login that could be suspended: revoke tokens by their accessors, " +
			"or with 'conclave incident open --identity'"}
	default:
		login := best[0].Login
		s.Matches = best
		if login == nil {
			login = best[0].Logins[0]
		}
		s.Keys = []string{d.keyOf(s, login.MountAccessor, issuer.Name(login.Issuer))}
	}
	if !issuer.Recorded(d.t.Tx) {
		// Older members know only plain names, and no e-mail addresses.
		if len(s.Matches) > 0 && s.Matches[0].RoleKey != "" {
			return nil, txn.ErrEarlierRelease
		}
		s.Matches = append(s.Matches, d.Covered(s.Keys[0])...)
	}
	for _, m := range s.Matches {
		for _, l := range m.Logins {
			// With a key of its own, a login stays suspended if a restore takes it out of its entity or its address changes.
			own := issuer.Name(l.Issuer)
			if key := issuer.LoginKey(l.MountAccessor, own); issuer.Recorded(d.t.Tx) && own != s.Keys[0] && !slices.Contains(s.Keys, key) {
				s.Keys = append(s.Keys, key)
			} else if !issuer.Recorded(d.t.Tx) && l.Email == name && own != name {
				s.Keys = append(s.Keys, own)
			}
		}
	}
	s.Others = slices.DeleteFunc(slices.Concat(best, others), func(m Match) bool { return s.Has(m.Principal) || m.Entity != nil && m.Logins == nil })
	return s, nil
}

// AddAddress extends a scope to every login that has a lower-case e-mail address as its name, or reports it.
func (d *Directory) AddAddress(s *Scope, address string) {
	s.Keys = sliceops.AppendNew(s.Keys, address)
	for _, m := range d.Covered(address) {
		if !s.Has(m.Principal) {
			s.Matches = append(s.Matches, m)
		}
	}
	s.Others = slices.DeleteFunc(s.Others, func(m Match) bool { return s.Has(m.Principal) })
}

func (d *Directory) keyOf(s *Scope, accessor, name string) string {
	if issuer.Recorded(d.t.Tx) && slices.ContainsFunc(d.Covered(name), func(m Match) bool { return !s.Has(m.Principal) }) {
		return issuer.LoginKey(accessor, name)
	}
	return name
}

// Suspended returns the suspended names as users see them. It leaves out a login that a plain name covers anyway.
func (d *Directory) Suspended() (names []string, err error) {
	keys, err := d.t.Off.Names()
	plain := func(key string) bool {
		_, off := slices.BinarySearch(keys, key)
		return off && issuer.DisplayKey(d.table, key) == key
	}
	for _, key := range keys {
		// Earlier releases stored a display name or an id as it was typed, which does not suspend that identity.
		if best, _ := d.Find(key); plain(key) && len(best) > 0 && best[0].rank <= byOther && best[0].rank != byName && len(d.Covered(key)) == 0 {
			continue
		}
		if plain(key) || !slices.ContainsFunc(d.Covered(key), func(m Match) bool { return slices.ContainsFunc(m.Keys(), plain) }) {
			names = append(names, issuer.DisplayKey(d.table, key))
		}
	}
	return sliceops.SortedSet(names), err
}
