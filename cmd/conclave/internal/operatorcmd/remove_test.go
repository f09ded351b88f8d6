package operatorcmd

import (
	"testing"

	"github.com/conclave-secrets/conclave/client"
)

func TestIsLastUnsealed(t *testing.T) {
	removed := client.Member{ID: "a", Name: "first", Alive: true}
	sealed := client.Member{ID: "b", Alive: true, Sealed: true}
	for name, c := range map[string]struct {
		members []client.Member
		node    string
		want    bool
	}{
		"the others are sealed or down": {[]client.Member{removed, sealed, {ID: "c"}}, "a", true},
		"by its name":                   {[]client.Member{removed, sealed}, "first", true},
		"another is unsealed":           {[]client.Member{removed, sealed, {ID: "c", Alive: true}}, "a", false},
		"it is sealed itself":           {[]client.Member{removed, sealed}, "b", false},
		"it is the only node":           {[]client.Member{removed}, "a", false},
	} {
		if got := isLastUnsealed(c.members, c.node); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
