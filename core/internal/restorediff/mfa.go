package restorediff

import (
	"bytes"
	"cmp"
	"slices"

	"github.com/conclave-secrets/conclave/core/factors"
	"github.com/conclave-secrets/conclave/core/people"
)

func (c *comparison) mfa() error {
	present, errNow := c.now.factors().Rules()
	old, errThen := c.then.factors().Rules()
	if err := cmp.Or(errNow, errThen); err != nil {
		return err
	}
	targets := func(e *factors.Enforcement) []string {
		return slices.Concat(e.Accessors, e.Types, e.Groups, e.Entities)
	}
	for _, now := range present.Enforcements {
		switch i := slices.IndexFunc(old.Enforcements, func(e *factors.Enforcement) bool { return e.Name == now.Name }); {
		case i < 0:
			c.add("mfa-enforcement", now.Name, "is removed, so its logins need no MFA")
		case len(without(targets(now), targets(old.Enforcements[i]))) > 0:
			c.add("mfa-enforcement", now.Name, "covers fewer logins")
		case len(without(old.Enforcements[i].Methods, now.Methods)) > 0:
			c.add("mfa-enforcement", now.Name, "accepts earlier methods again")
		}
	}
	if len(old.Methods) == 0 {
		return nil
	}
	if err := c.nameBearers(c.now); err != nil {
		return err
	}
	if err := c.nameBearers(c.then); err != nil {
		return err
	}
	for _, m := range old.Methods {
		if now := present.Method(m.ID); now != nil && bool(m.SelfEnrol && !now.SelfEnrol) {
			c.add("mfa-method", m.PolicyName(), "allows self-enrollment again")
		}
		if err := c.enrolments(m); err != nil {
			return err
		}
	}
	return nil
}

// nameBearers adds the names of the entities that only have tokens.
func (c *comparison) nameBearers(s state) error {
	aliases, err := s.Aliases()
	if err != nil {
		return err
	}
	for _, a := range aliases {
		e, err := s.Rights.People.ByAlias(a.MountAccessor, a.Name)
		if err != nil {
			return err
		}
		c.names[e.ID] = cmp.Or(c.names[e.ID], s.login(people.Alias{Accessor: a.MountAccessor, Name: a.Name}))
	}
	return nil
}

func (c *comparison) enrolments(m *factors.Method) error {
	present, errNow := c.now.factors().Enrolments(m)
	old, errThen := c.then.factors().Enrolments(m)
	if err := cmp.Or(errNow, errThen); err != nil {
		return err
	}
	owners := map[string]string{}
	for entity, name := range c.names {
		e, err := c.then.factors().Enrolment(m, entity)
		if err != nil {
			return err
		}
		owners[e.ID()] = name
	}
	none := &factors.Enrolment{}
	for id, then := range old {
		now := cmp.Or(present[id], none)
		removed := func(k factors.Passkey) bool {
			return !slices.ContainsFunc(now.Passkeys, func(have factors.Passkey) bool { return have.ID == k.ID })
		}
		if len(then.Secret) > 0 && !bytes.Equal(then.Secret, now.Secret) || slices.ContainsFunc(then.Passkeys, removed) {
			c.add("mfa-factor", cmp.Or(owners[id], "unknown"), "a factor for %s that was reset or replaced works again", m.PolicyName())
		}
	}
	for id, now := range present {
		if now.Enrolled() && !cmp.Or(old[id], none).Enrolled() && bool(m.SelfEnrol) {
			c.add("mfa-factor", cmp.Or(owners[id], "unknown"), "loses the factor for %s, so the password alone can enroll another", m.PolicyName())
		}
	}
	return nil
}
