package raftlog

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
)

func withJournaledVotes(t *testing.T, dir string) *Store {
	t.Helper()
	s, err := Open(dir, quiet(Options{Journal: always, JournalVotes: always}))
	must(t, err)
	t.Cleanup(func() { must(t, s.Close()) })
	return s
}

func elect(s *Store, term uint64) error {
	return errors.Join(s.SetUint64([]byte(keyCurrentTerm), term), s.SetUint64([]byte(keyVoteTerm), term),
		s.Set([]byte(keyVoteCand), fmt.Append(nil, "candidate ", term)))
}

func checkElected(t *testing.T, s *Store, want uint64) {
	t.Helper()
	term, err := s.GetUint64([]byte(keyCurrentTerm))
	must(t, err)
	v, err := s.lastVote()
	must(t, err)
	if term != want || v.term != want || string(v.candidate) != fmt.Sprint("candidate ", want) {
		t.Fatalf("the term is %d, and the vote is for %q in term %d; want %d", term, v.candidate, v.term, want)
	}
}

// An election writes only to the journal, and only at its feature level. A clean shutdown leaves it where every release finds it.
func TestElectionUsesTheJournal(t *testing.T) {
	for _, allowed := range []bool{false, true} {
		dir := t.TempDir()
		s, err := Open(dir, quiet(Options{Journal: always, JournalVotes: func() bool { return allowed }}))
		must(t, err)
		must(t, errors.Join(elect(s, 1), s.StoreLogs(batch(1, 1, 1)), s.StoreLogs(batch(1, 2, 2))))
		before := imageOf(t, dir)
		must(t, elect(s, 2))
		if untouched := bytes.Equal(before[FileName], imageOf(t, dir)[FileName]); untouched != allowed {
			t.Errorf("allowed: %v; bbolt is untouched: %v", allowed, untouched)
		}
		must(t, s.Close())
		if _, left := imageOf(t, dir)[JournalName]; left {
			t.Error("the journal is left")
		}
		checkElected(t, withJournal(t, dir), 2)
	}
}

// Term and vote survive a power cut after any write, among checkpoints, deletions, restarts and stale records.
func TestJournaledVotesUnderPowerCuts(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 113))
	dir, term, last := t.TempDir(), uint64(100), uint64(1)
	s := withJournaledVotes(t, dir)
	must(t, errors.Join(elect(s, term), s.StoreLogs(batch(1, 1, 1))))
	for range 300 {
		switch kind := rng.IntN(12); {
		case kind < 4:
			term++
			must(t, elect(s, term))
		case kind == 4: // Raft never does that, but the store must keep the last value
			term--
			must(t, elect(s, term))
		case kind == 5 && last > 1:
			must(t, s.DeleteRange(last, last))
			last--
		case kind == 6:
			dir = imageOf(t, dir).dir(t)
			s = withJournaledVotes(t, dir)
		default:
			last++
			logs := batch(1, last, last)
			logs[0].Data = make([]byte, []int{1, 1, 25_000, 40_000}[rng.IntN(4)])
			must(t, s.StoreLogs(logs))
		}
		checkElected(t, s, term)
		crashed, err := Open(imageOf(t, dir).dir(t), quiet(Options{}))
		must(t, err)
		checkElected(t, crashed, term)
		must(t, crashed.Close())
	}
}
