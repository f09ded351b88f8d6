package identity

import (
	"slices"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/engine"
)

// A group's members must be stored entities. If more of them are new than one batch takes, the request first stores them in
// several batches, which changes nobody's permissions. The last batch writes the group, so it changes completely or not at all.

// membersPerBatch leaves room for the group and the idempotency record. A new entity takes five operations.
const membersPerBatch = 48

// memberCursor counts the leading members of a request that a run has found stored.
type memberCursor int

// storeNextMembers stages the next batch of new members. It stages nothing if the rest fits into the group's batch.
func storeNextMembers(c *core.Call, joining []string) (staged bool, err error) {
	f, cursor := &finder{c: c}, engine.Memory[memberCursor](c.Call)
	var next []*people.Entity
	for _, text := range joining[*cursor:] {
		switch e, err := f.either(text); {
		case err != nil:
			return false, err
		case e.Stored && next == nil:
			*cursor++
		case e.Stored, slices.ContainsFunc(next, func(other *people.Entity) bool { return other.ID == e.ID }):
		case len(next) < membersPerBatch:
			next = append(next, e)
		default:
			c.Again()
			return true, storeMembers(c, next)
		}
	}
	return false, nil
}

// storeMembers stages new entities. A generated name has 32 bits of the id, so two of 10,000 collide once in a hundred times.
// The second one then gets the whole id.
func storeMembers(c *core.Call, entities []*people.Entity) error {
	for i, e := range entities {
		other, err := c.People.ByName(e.Name)
		if err != nil {
			return err
		}
		if other != nil || slices.ContainsFunc(entities[:i], func(other *people.Entity) bool { return other.Name == e.Name }) {
			e.Name = "entity_" + e.ID
		}
	}
	return c.People.Save(entities)
}
