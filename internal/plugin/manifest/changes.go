package manifest

import (
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/engine"
)

// Changes says how an incident treats a suspect's writes. Each entry is the whole path of a route, with + for a variable. A person must
// review a write at any other route, unless IsHarmless says otherwise.
type Changes struct {
	// Settings are reverted by writing the fields that a read returned before.
	Settings []string
	// Records are Settings whose creation is reverted by a deletion, because that destroys nothing irreplaceable. Every route of an auth
	// method is one.
	Records []string
	// Texts are Records that a read returns completely, so a write reverts their deletion.
	Texts []string
	// Harmless routes leave nothing that gives access or misleads anybody, as with a rotation, a revocation or a test.
	Harmless []string
	// Afterwards has, by the name of a field, what a person must check even after its change is reverted. It can use $mount, the
	// record's $name, and those of its fields that are never secret.
	Afterwards map[string]string
}

// A Reversal is how much of a change can be reverted. Each includes the one before.
type Reversal uint8

const (
	RevertsNothing Reversal = iota
	RevertsUpdate
	RevertsCreation
	RevertsDeletion
)

// ReversalOf returns what the manifest declares for a route.
func ReversalOf(m *Manifest, r *engine.Route) (_ Reversal, harmless bool) {
	switch path := PatternOf(r); {
	case slices.Contains(m.Changes.Harmless, path):
		return RevertsNothing, true
	case slices.Contains(m.Changes.Texts, path):
		return RevertsDeletion, false
	case slices.Contains(m.Changes.Records, path), m.Login.Users != 0:
		return RevertsCreation, false
	case slices.Contains(m.Changes.Settings, path):
		return RevertsUpdate, false
	}
	return RevertsNothing, false
}

// IsHarmless reports whether an incident can ignore a suspect's request to a route: it writes nothing, is declared as harmless, or issues
// a credential that the incident revokes or that expires.
func IsHarmless(m *Manifest, r *engine.Route) bool {
	if _, declared := ReversalOf(m, r); declared || !r.Writes {
		return true
	}
	return m.ClassOf(r)&Issues != 0 && slices.ContainsFunc(m.Credentials, func(c Credential) bool {
		class, _ := Match(Routes{Issues: c.Routes}, *r)
		return class != 0 && c.Revocation != ByHand
	})
}

func (c *Changes) add(other Changes) {
	c.Settings, c.Records = append(c.Settings, other.Settings...), append(c.Records, other.Records...)
	c.Texts, c.Harmless = append(c.Texts, other.Texts...), append(c.Harmless, other.Harmless...)
	c.Afterwards = maps.Collect(maps.All(c.Afterwards))
	maps.Copy(c.Afterwards, other.Afterwards)
}
