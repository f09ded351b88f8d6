package cluster

import (
	"errors"
	"testing"
	"time"
)

// The rule for removing a dead member, in states that a live network shows only briefly.
func TestMayGo(t *testing.T) {
	const after = time.Hour
	voter := func(id string, silent time.Duration, lag uint64) Member {
		return Member{ID: id, Voter: true, Known: silent < after, Contact: silent, Lag: lag}
	}
	for name, c := range map[string]struct {
		gone    Member
		rest    []Member
		minimum int
		want    error
	}{
		"one of five": {voter("x", after, 0), []Member{voter("a", 0, 0), voter("b", 0, 0), voter("c", 0, 0), voter("d", 0, 0)}, 3, nil},
		"two of five": {voter("x", after, 0), []Member{voter("y", after, 0), voter("a", 0, 0), voter("b", 0, 0), voter("c", 0, 0)}, 3, nil},
		"two of four": {voter("x", after, 0), []Member{voter("y", after, 0), voter("a", 0, 0), voter("b", 0, 0)}, 1, errManyDead},
		"three of five": {voter("x", after, 0), []Member{voter("y", after, 0), voter("z", after, 0), voter("a", 0, 0), voter("b", 0, 0)},
			1, errManyDead},
		"one of three":         {voter("x", after, 0), []Member{voter("a", 0, 0), voter("b", 0, 0)}, 3, errFewLeft},
		"one of three, two do": {voter("x", after, 0), []Member{voter("a", 0, 0), voter("b", 0, 0)}, 2, nil},
		"the rest lags": {voter("x", after, 0), []Member{voter("a", 0, 0), voter("b", 0, 0), voter("c", 0, 999), voter("d", 0, 999)},
			3, errQuorumAtRisk},
		"the rest nearly lags": {voter("x", after, 0), []Member{voter("a", 0, 0), voter("b", 0, 0), voter("c", 0, 256), voter("d", 0, 257)}, 3, nil},
		"the rest is quiet": {voter("x", after, 0),
			[]Member{voter("a", 0, 0), voter("b", 0, 0), voter("c", time.Second, 0), voter("d", time.Second, 0)}, 3, errQuorumAtRisk},
		"non-voter at minimum":    {Member{ID: "x"}, []Member{voter("a", 0, 0), voter("b", 0, 0), voter("c", 0, 0)}, 3, nil},
		"non-voter and a dead":    {Member{ID: "x"}, []Member{voter("y", after, 0), voter("b", 0, 0)}, 1, errManyDead},
		"non-voter, rest is weak": {Member{ID: "x"}, []Member{voter("a", time.Second, 0), voter("b", 0, 0)}, 1, errQuorumAtRisk},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := Config{ID: "leader", DeadAfter: after, MinQuorum: c.minimum}
			cfg.fill()
			w := newDeadServerCleanup(&memberManager{cfg: &cfg, members: &membership{cfg: &cfg}})
			all := append([]Member{c.gone}, c.rest...)
			w.silent[c.gone.ID] = after
			for _, m := range c.rest {
				w.silent[m.ID] = m.Contact
			}
			if err := w.checkRemovable(c.gone, all); !errors.Is(err, c.want) {
				t.Errorf("got %v, want %v", err, c.want)
			}
		})
	}
}
