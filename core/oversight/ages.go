package oversight

import (
	"slices"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
)

// credentials returns the credentials of an item, the oldest first.
func (l reader) credentials(p itemLocation, item *engine.Item) (all []insight.Credential, err error) {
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

// setAge dates a secret by its credentials, or by its current version if it has none.
func (l reader) setAge(s *insight.Secret, p itemLocation, item *engine.Item) error {
	s.Written = item.Changed.UTC()
	all, err := l.credentials(p, item)
	if len(all) == 0 {
		s.LastChange = s.Written
		return err
	}
	s.Changed, s.OldestField = all[0].Changed, all[0].Field
	for _, c := range all {
		if s.AgeUnknown = s.AgeUnknown || c.AgeUnknown; !c.AgeUnknown {
			s.LastChange = c.Changed
		}
	}
	return err
}
