package roster

import (
	"maps"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/internal/principal"
	"github.com/conclave-secrets/conclave/internal/access/users"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// maxNamesakes bounds the namesakes for one address, which many users may share.
const maxNamesakes = 32

// addresses returns a user's e-mail addresses in lower case, and whether each is verified: by an administrator, who has written it into the
// entity or named an account after it, or by an identity provider.
func (l *loader) addresses(p *principal.Principal) map[string]bool {
	all := map[string]bool{}
	add := func(address string, verified bool) {
		if address = strings.ToLower(address); strings.Contains(address, "@") {
			all[address] = all[address] || verified
		}
	}
	if p.Entity != nil {
		add(p.Entity.Metadata["email"], true)
	}
	for _, login := range p.Logins {
		m := l.table.ByAccessor(login.MountAccessor)
		if m == nil || m.Row.Ending {
			continue
		}
		add(login.Email, false)
		for address, verified := range login.Verified {
			add(address, verified)
		}
		// A stored token says more than the roles, which may have changed since its login.
		byRoles := l.verifiesNames[m.Accessor] && login.Latest.IsZero() && login.Verified == nil && login.Alias == strings.ToLower(login.Alias)
		add(login.Alias, m.Manifest.Login.Local || byRoles)
	}
	return all
}

// addNamesakes tells each user of the others who have one of their addresses.
func (l *loader) addNamesakes(r *Roster) {
	holders := map[string][]*users.User{}
	for i := range r.Users {
		u := &r.Users[i]
		if u.Machine {
			continue
		}
		for address, verified := range l.addresses(r.Principals[i]) {
			holders[address] = append(holders[address], u)
			if verified {
				u.Addresses = append(u.Addresses, address)
			}
		}
		slices.Sort(u.Addresses)
	}
	maps.DeleteFunc(holders, func(_ string, all []*users.User) bool { return len(all) == 1 })
	for _, address := range slices.Sorted(maps.Keys(holders)) {
		all := holders[address]
		for _, u := range all {
			for _, other := range sliceops.First(all, maxNamesakes) {
				if other == u {
					continue
				}
				n := namesake(u, other, address)
				if at := slices.IndexFunc(u.Namesakes, func(known users.Namesake) bool { return known.ID == n.ID }); at < 0 {
					u.Namesakes = append(u.Namesakes, n)
				} else if n.Same {
					u.Namesakes[at] = n
				}
			}
		}
	}
}

func namesake(u, other *users.User, address string) users.Namesake {
	n := users.Namesake{Login: other.Login, ID: other.ID(), Email: address, Status: other.Status}
	for _, one := range []*users.User{u, other} {
		if !slices.Contains(one.Addresses, address) {
			n.Obstacle = "the address of " + one.Login + " is not known to be verified"
			return n
		}
	}
	for _, l := range u.Logins {
		if slices.ContainsFunc(other.Logins, func(its users.Login) bool { return its.Mount == l.Mount }) {
			n.Obstacle = "both have a login at " + l.Mount
			return n
		}
	}
	n.Same = true
	for _, one := range []*users.User{u, other} {
		if one.Status == users.Suspended || one.Status == users.Deleted || one.Status == users.Offboarded {
			n.Obstacle = one.Login + " is " + string(one.Status)
		} else if one.EntityID == "" {
			n.Obstacle = one.Login + " must sign in again first"
		}
	}
	return n
}
