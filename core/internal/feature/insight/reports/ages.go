package reports

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/secret/credential"
)

// credentialsOfItem returns the credentials of an item, the oldest first.
func (l storeReader) credentialsOfItem(p itemLocation, item *engine.Item) (all []insight.Credential, err error) {
	history := p.mount.Manifest.History
	if history == nil {
		return nil, nil
	}
	c := l.Mounts.Call(l.ctx, p.mount)
	ages, err := history.CredentialAges(c, p.name, item)
	var rotated map[string]string
	if err == nil && item.Rotate != "" {
		rotated, err = history.RotatedFields(c, p.name)
	}
	for _, age := range ages {
		_, is := rotated[age.Field]
		all = append(all, insight.Credential{Field: age.Name, Changed: age.Since.UTC(), AgeUnknown: age.Unknown, Rotated: is})
	}
	slices.SortStableFunc(all, func(a, b insight.Credential) int { return a.Changed.Compare(b.Changed) })
	return all, err
}

// reusedCredentials finds the credentials of an item that one of its earlier versions already had, such as a password that was changed
// and changed back. It finds none in an engine that keeps no versions, because such an engine generates all its values.
func (l storeReader) reusedCredentials(p itemLocation, item *engine.Item) (credential.Reuse, error) {
	if history := p.mount.Manifest.History; history != nil {
		return history.Reuse(l.Mounts.Call(l.ctx, p.mount), p.name, item)
	}
	return credential.Reuse{}, nil
}

// setAge sets a secret's age from the time when its credentials last changed. For a secret without credentials, it uses the time of
// the current version.
func (l storeReader) setAge(s *insight.Secret, p itemLocation, item *engine.Item) error {
	s.Written = item.Changed.UTC()
	all, err := l.credentialsOfItem(p, item)
	if len(all) == 0 {
		s.LastChange = s.Written
		return err
	}
	s.Changed, s.OldestField = all[0].Changed, all[0].Field
	for _, c := range all {
		s.AgeUnknown = s.AgeUnknown || c.AgeUnknown
		if !c.AgeUnknown {
			s.LastChange = c.Changed
		}
	}
	return err
}
