package manifest

import "github.com/conclave-secrets/conclave/engine"

// UsersOf returns who logs in with a role of a mount: People if the role is for them, and otherwise Users.
func (l Login) UsersOf(tx engine.Tx, role string) (Users, error) {
	if l.Users == People || l.ForPeople == nil || role == "" {
		return l.Users, nil
	}
	people, err := l.ForPeople(tx, role)
	if err != nil || !people {
		return l.Users, err
	}
	return People, nil
}
