package users

import (
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/access/steps"
	"github.com/conclave-secrets/conclave/internal/format/pathname"
)

const suspendedPath = "sys/identity/off/"

// Suspend denies all of a user's logins, and revokes their tokens.
func Suspend(api steps.API, u User) error {
	return api.Write(suspendedPath+pathname.Escape(u.Login), map[string]any{}, nil)
}

// Resume lets a suspended or disabled user log in again.
func Resume(api steps.API, u User) error {
	if err := api.Delete(suspendedPath + pathname.Escape(u.Login)); err != nil || u.EntityID == "" {
		return err
	}
	var entity struct{ Disabled bool }
	if err := api.Read(entitiesPath+u.EntityID, &entity); api.Missing(err) { // it was never stored
		return nil
	} else if err != nil || !entity.Disabled {
		return err
	}
	return api.Write(entitiesPath+u.EntityID, map[string]any{"disabled": false}, nil)
}

// ResetMFA deletes a user's second factors in all methods.
func ResetMFA(api steps.API, u User) error {
	if u.MFA != MFAEnrolled {
		return nil
	}
	methods, err := api.List(methodsPath)
	for i := 0; err == nil && i < len(methods); i++ {
		err = api.Write(methodsPath+"/admin-destroy", map[string]any{"method_id": methods[i], "entity_id": u.Login}, nil)
	}
	return err
}

// A Leaver is a person to offboard.
type Leaver struct {
	// Users are the one who was named, and then the others who are known to be the same person. All are offboarded.
	Users []User
	// Addresses are suspended, so that no login with one of them works, even if the cluster has not seen it yet.
	Addresses []string
	// Suspended have one of the addresses, but may be someone else. So they keep their roles, and can be resumed.
	Suspended []Namesake
	// ServiceCredentials also revokes the service credentials that they have issued.
	ServiceCredentials bool

	directory Directory
}

// FindLeaver returns whom offboarding a name covers. Unless only is set, that is everyone with one of the user's verified addresses. An
// unverified one leads to nobody else, because the user could have chosen that of a colleague.
func FindLeaver(api steps.API, name string, only bool) (*Leaver, error) {
	u, d, err := findPerson(api, name)
	if err != nil {
		return nil, err
	}
	l := &Leaver{Users: []User{u}, directory: d}
	if only {
		return l, nil
	}
	l.Addresses = u.Addresses
	for _, n := range u.Namesakes {
		if n.Same {
			other, _, err := Find(api, n.ID)
			if err != nil {
				return nil, err
			}
			l.Users = append(l.Users, other)
		} else if slices.Contains(u.Addresses, n.Email) {
			l.Suspended = append(l.Suspended, n)
		}
	}
	return l, nil
}

// Logins returns the logins of Users.
func (l *Leaver) Logins() (names []string) {
	for _, u := range l.Users {
		for _, login := range u.Logins {
			names = append(names, login.String())
		}
	}
	return names
}

// Effect completes the sentence "This …" with what Offboard will do.
func (l *Leaver) Effect() string {
	text := "suspends " + cmp.Or(strings.Join(l.Logins(), " and "), l.Users[0].Login) +
		", revokes their tokens and database users, and removes their roles, groups, MFA and password"
	if len(l.Addresses) > 0 {
		text += ". It also suspends every other login with the address " + strings.Join(l.Addresses, " or ")
	}
	for _, n := range l.Suspended {
		text += ", including " + n.Login
	}
	return text
}

// Offboard suspends all logins, and then removes the users' groups, roles, second factors and accounts. The entities stay, with their names
// and e-mail addresses. Nothing is undone after a failure, because each step only takes access away; the call can be repeated.
func (l *Leaver) Offboard(api steps.API) error {
	suspend := func(login string, body map[string]any) error {
		return api.Write(suspendedPath+pathname.Escape(login), body, nil)
	}
	for i, u := range l.Users {
		body := map[string]any{"service_credentials": l.ServiceCredentials}
		if i == 0 && len(l.Addresses) > 0 { // if the caller has one of them too, this fails before anything has changed
			body["emails"] = l.Addresses
		}
		if err := suspend(u.Login, body); err != nil {
			return err
		}
	}
	for _, n := range l.Suspended {
		if err := suspend(n.Login, map[string]any{}); err != nil {
			return err
		}
	}
	for _, u := range l.Users {
		if err := removeAccess(api, u, l.directory); err != nil {
			return err
		}
	}
	return nil
}

func removeAccess(api steps.API, u User, d Directory) (err error) {
	for _, name := range u.Groups {
		// The user must still enrol in MFA if they return.
		if g := d.Group(name); err == nil && g != nil && !g.External && name != MFAGroup {
			err = api.Write(groupsPath+name, map[string]any{"remove_entities": []string{u.EntityID}}, nil)
		}
	}
	if err == nil && len(u.Policies) > 0 {
		err = api.Write(entitiesPath+u.EntityID, map[string]any{"policies": []string{}}, nil)
	}
	if err == nil {
		err = ResetMFA(api, u)
	}
	for _, l := range u.Logins {
		if err == nil && l.Account != "" {
			err = api.Delete(l.Account)
		}
	}
	return err
}
