package cluster

import (
	"slices"
	"sync"
	"time"
)

// Each node measures its log writes, and reports them in its Status. Elections wait for as long as the voters' disks need
// (electiontimer.go), and a leader whose disk is much slower than another voter's transfers leadership (handover.go).

const (
	// speedSamples is the number of appends whose median is a disk's sync time, so that a few slow ones change nothing.
	speedSamples = 7
	// syncsPerVote is the most that storing a term or a vote costs. With the log's journal it costs one sync, like an append.
	syncsPerVote = 2
	// negligibleVote is the vote time below which the ordinary timeouts suffice.
	negligibleVote = 20 * time.Millisecond
)

// diskSpeed holds the durations of a node's latest writes. The zero value has measured nothing.
type diskSpeed struct {
	mu      sync.Mutex
	appends [speedSamples]time.Duration // a ring
	count   int                         // of all appends so far
	vote    time.Duration
}

// observe records a finished write. One that stalled says nothing about the next election, because the pause is over.
func (s *diskSpeed) observe(kind writeKind, took time.Duration, stalled bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if kind == appendWrite {
		s.appends[s.count%speedSamples] = took
		s.count++
	}
	switch {
	case stalled:
	case kind == appendWrite:
		s.vote = syncsPerVote * took
	case kind == termWrite:
		s.vote = took
	}
}

// syncTime returns the median duration of the latest appends, or 0 if there have been too few.
func (s *diskSpeed) syncTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.count <= speedSamples/2 {
		return 0
	}
	sorted := s.appends
	known := sorted[:min(s.count, speedSamples)]
	slices.Sort(known)
	return max(known[(len(known)-1)/2], 1)
}

// voteTime estimates from the latest write how long storing a term or a vote takes. It is 0 if that is negligible.
//
// One write is enough, because an estimate that is too high delays only an election that has failed already. And so an election
// that fails for a slow disk extends the next one's timeout.
func (s *diskSpeed) voteTime() time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.vote < negligibleVote {
		return 0
	}
	return s.vote
}
