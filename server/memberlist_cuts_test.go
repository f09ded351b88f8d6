package server

import (
	"slices"
	"testing"

	"github.com/conclave-secrets/conclave/cluster"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The member list names each cut link, and marks the voters that add nothing to the failure tolerance because of it.
func TestMemberListMarksCuts(t *testing.T) {
	for want, cuts := range map[string]cluster.Cuts{
		"":  {"far": {"a", "b", "c"}, "c": {"far"}},
		"a": {"a": {"c"}},
		"c": {"a": {"c"}, "b": {"c"}},
	} {
		members := []*conclavev1.Member{{Id: "a", Voter: true, Alive: true}, {Id: "b", Voter: true, Alive: true},
			{Id: "c", Voter: true, Alive: true, Leader: true}, {Id: "far", Alive: true}}
		markCuts(members, cuts)
		for _, m := range members {
			if m.CutOff != (m.Id == want) || !slices.Equal(m.CannotReach, cuts[m.Id]) {
				t.Errorf("with the cuts %v, %s is cut off: %v, and cannot reach %v", cuts, m.Id, m.CutOff, m.CannotReach)
			}
		}
	}
}

// A voter that cannot commit is not also cut off, and does not make a healthy voter count as cut off.
func TestMemberListCutsIgnoreObstacles(t *testing.T) {
	members := []*conclavev1.Member{{Id: "a", Voter: true, Alive: true, Obstacle: "disk_full"}, {Id: "b", Voter: true, Alive: true},
		{Id: "c", Voter: true, Alive: true, Leader: true}}
	markCuts(members, cluster.Cuts{"a": {"b"}})
	for _, m := range members {
		if m.CutOff {
			t.Errorf("%s is cut off", m.Id)
		}
	}
}
