package people_test

import (
	"cmp"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
)

// groupsOn returns what each lookup of a node's groups finds, in the given view or else in the newest.
func groupsOn(t *testing.T, node *core.Pipeline, view *fsm.View, accessor string) (s *people.Groups, text string) {
	t.Helper()
	err := node.Look(t.Context(), func(tx *upkeep.Tx) (err error) {
		tx.View = cmp.Or(view, tx.View)
		s, err = tx.Leases.Tokens.Rights.People.Groups()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return s, lookUpAll(t, s, accessor)
}

func lookUpAll(t *testing.T, s *people.Groups, accessor string) string {
	found := []any{len(s.All)}
	for n := range 6 {
		found = append(found, s.ByName(fmt.Sprint("g", n)), s.ByName(fmt.Sprint("x", n)), s.ByAlias(accessor, fmt.Sprint("a", n)))
	}
	for _, g := range s.All {
		found = append(found, g, s.ByID(g.ID), s.Around(g.ID))
		if g.Alias != nil {
			found = append(found, s.ByAliasID(g.Alias.ID))
		}
		for _, id := range g.Entities {
			found = append(found, s.Around(id))
		}
	}
	text, err := json.Marshal(found)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// A node that updates its groups from the journal has the same as one that reads them all, however far it was behind or ahead.
func TestCachedGroupsEqualStoredOnes(t *testing.T) {
	t.Parallel()
	o, dice := coretest.NewWithCatalog(t, catalogue.Builtin(catalogue.Limits{})), rand.New(rand.NewPCG(1, 2))
	o.RaiseLevel()
	o.Must(o.Root, engine.VerbWrite, "sys/auth/people", `{"type": "userpass"}`)
	accessor := coretest.Data(t, o.Must(o.Root, engine.VerbRead, "sys/auth/people", ""))["accessor"].(string)
	follower, snapshot, applied := o.NewNode(), o.Snapshot(), 0
	for round := range 300 {
		held, before := groupsOn(t, o.Pipeline, nil, accessor)
		old, err := o.Ledger.View()
		if err != nil {
			t.Fatal(err)
		}
		a, b := dice.IntN(6), dice.IntN(6)
		verb, path, body := engine.VerbWrite, fmt.Sprint("identity/group/name/g", a), ""
		switch dice.IntN(8) {
		case 0:
			verb = engine.VerbDelete
		case 1:
			body = fmt.Sprintf(`{"add_entities": "people/u%d"}`, b)
		case 2:
			body = fmt.Sprintf(`{"remove_entities": "people/u%d"}`, b)
		case 3:
			body = fmt.Sprintf(`{"member_group_ids": "g%d"}`, b)
		case 4:
			if g := held.ByName(fmt.Sprint("g", a)); g != nil {
				path, body = "identity/group/id/"+g.ID, fmt.Sprintf(`{"name": "g%d"}`, b)
			}
		case 5:
			path, body = fmt.Sprint("identity/group/name/x", a), `{"type": "external"}`
		default:
			path, body = "identity/group-alias", fmt.Sprintf(`{"name": "a%d", "mount_accessor": %q, "canonical_id": "x%d"}`, b, accessor, a)
			if g := held.ByAlias(accessor, fmt.Sprint("a", b)); g != nil {
				path += "/id/" + g.Alias.ID
			}
		}
		if _, err := o.Send(o.Root, verb, path, body); err == nil { // some are invalid
			applied++
		}
		if round%50 == 40 {
			snapshot = o.Snapshot()
		} else if round%50 == 45 {
			o.Restore(snapshot)
		}
		nodes := []*core.Pipeline{o.Pipeline}
		if dice.IntN(12) == 0 {
			nodes = append(nodes, follower)
		}
		_, want := groupsOn(t, o.NewNode(), nil, accessor)
		for _, node := range nodes {
			if _, got := groupsOn(t, node, nil, accessor); got != want {
				t.Fatalf("round %d: got %s\nwant %s", round, got, want)
			}
		}
		_, got := groupsOn(t, o.Pipeline, old, accessor)
		if err := old.Close(); err != nil {
			t.Fatal(err)
		}
		if got != before || lookUpAll(t, held, accessor) != before {
			t.Fatalf("round %d: the groups of the older view have changed", round)
		}
	}
	if applied < 150 {
		t.Errorf("only %d writes were valid", applied)
	}
}
