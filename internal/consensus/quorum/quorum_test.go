package quorum

import "testing"

func TestCanCommit(t *testing.T) {
	for node, want := range map[Node]bool{
		{Responds: true}:                        true,
		{}:                                      false,
		{Responds: true, CutOff: true}:          false,
		{Responds: true, Obstacle: "disk_full"}: false,
	} {
		if node.CanCommit() != want {
			t.Errorf("%+v: want %v", node, want)
		}
	}
}

func TestTolerance(t *testing.T) {
	for _, c := range []struct{ voters, committing, want int }{{1, 1, 0}, {2, 2, 0}, {3, 3, 1}, {3, 1, -1}, {4, 4, 1}, {5, 4, 1}} {
		if got := Tolerance(c.voters, c.committing); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
