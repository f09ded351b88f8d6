package http

import (
	"testing"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A voter with a cut link is alive, but neither healthy nor part of the failure tolerance.
func TestCutOffVoterIsNotHealthy(t *testing.T) {
	s := stateOf([]*conclavev1.Member{{Id: "a", Alive: true, Voter: true}, {Id: "b", Alive: true, Voter: true},
		{Id: "c", Alive: true, Voter: true, CutOff: true}})
	if c := s.Servers["c"]; s.Tolerance != 0 || s.Healthy || c.Healthy || c.Node != "alive" {
		t.Errorf("%+v", s)
	}
}

// A voter with a full disk is alive, but neither healthy nor part of the failure tolerance.
func TestVoterThatCannotCommit(t *testing.T) {
	s := stateOf([]*conclavev1.Member{{Id: "a", Voter: true, Alive: true}, {Id: "b", Voter: true, Alive: true},
		{Id: "c", Voter: true, Alive: true, Obstacle: "disk_full"}})
	if c := s.Servers["c"]; s.Tolerance != 0 || s.Healthy || c.Healthy || c.Node != "alive" {
		t.Errorf("got %+v", s)
	}
}

// Failure tolerance counts only the responsive voters, and is never negative.
func TestFailureTolerance(t *testing.T) {
	for name, c := range map[string]struct {
		alive, dead, others int
		want                int
		healthy             bool
	}{
		"one voter":                     {alive: 1, want: 0, healthy: true},
		"three":                         {alive: 3, want: 1, healthy: true},
		"three, one of them dead":       {alive: 2, dead: 1, want: 0},
		"three, two of them dead":       {alive: 1, dead: 2, want: 0},
		"five, one of them dead":        {alive: 4, dead: 1, want: 1},
		"three, and two without a vote": {alive: 3, others: 2, want: 1, healthy: true},
	} {
		var members []*conclavev1.Member
		for i := range c.alive + c.dead + c.others {
			members = append(members, &conclavev1.Member{Id: string(rune('a' + i)), Alive: i < c.alive || i >= c.alive+c.dead, Voter: i < c.alive+c.dead})
		}
		if s := stateOf(members); s.Tolerance != c.want || s.Healthy != c.healthy || len(s.NonVoters) != c.others || len(s.Servers) != len(members) {
			t.Errorf("%s: %+v", name, s)
		}
	}
}

// A standby that is cut off is unhealthy itself, and the cluster is not.
func TestCutOffStandbyLeavesTheClusterHealthy(t *testing.T) {
	s := stateOf([]*conclavev1.Member{{Id: "a", Alive: true, Voter: true, Site: "main"}, {Id: "b", Standby: true, Site: "dr"}})
	if b := s.Servers["b"]; !s.Healthy || b.Healthy || b.Status != "non-voter" || b.StandbySite != "dr" || s.Servers["a"].StandbySite != "" {
		t.Errorf("%+v", s)
	}
}
