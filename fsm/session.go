package fsm

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/storage/state"
)

// Sessions make retries safe: each proposer numbers its batches, and the state machine keeps the results until the proposer
// acknowledges them (Ongaro's dissertation, section 6.3). Results are stored in the entry that produces them. The in-memory copy
// is only a cache, which loadSessions rebuilds from the rows.

const (
	// sessionWindow is how many sequence numbers a session may use beyond the oldest unacknowledged one.
	sessionWindow = 16_384
	// sessionIdle is how long, in cluster time, an unused session is kept.
	sessionIdle = time.Hour
	// maxSessions limits the table. The least recently used session is evicted.
	maxSessions = 1024
)

type sessions struct {
	byID  map[SessionID]*session
	dirty []*session // used by the entry being applied
}

type session struct {
	sessionRow
	id      SessionID
	results map[uint64]Result
	groups  []*resultGroup // in the order of their indexes
	fresh   resultGroup    // the results of the entry being applied
	dirty   bool
	owner   *sessions
}

func (s *sessions) find(id SessionID) *session { return s.byID[id] }

// open creates a session; opening it again changes nothing.
func (s *sessions) open(t *tx, id SessionID) {
	if s.byID[id] != nil {
		return
	}
	for old := s.longestUnused(); old != nil && (len(s.byID) >= maxSessions || old.LastUsed.Add(sessionIdle) < t.now); old = s.longestUnused() {
		s.close(t, old.id)
	}
	n := &session{id: id, results: map[uint64]Result{}, owner: s,
		Opened: t.now, LastUsed: t.now, Answered: 1}
	s.byID[id] = n
	n.touch()
}

// longestUnused returns the least recently used session. It breaks ties by id, so that every replica chooses the same one.
func (s *sessions) longestUnused() *session {
	var oldest *session
	for _, c := range s.byID {
		if oldest == nil || c.LastUsed < oldest.LastUsed ||
			(c.LastUsed == oldest.LastUsed && bytes.Compare(c.id[:], oldest.id[:]) < 0) {
			oldest = c
		}
	}
	return oldest
}

// mayOpen reports whether the opening op cannot be a replay of a removed session.
func (t *tx) mayOpen(op *Operation) bool {
	return op.Number > uint64(t.trust().Floor) && op.Number <= uint64(t.now)
}

// raiseFloor records the removal of a session that was opened at the given time.
func (t *tx) raiseFloor(opened LogTime) {
	if t.meta.Level < LevelSigned {
		return
	}
	if s := t.trust(); opened > s.Floor {
		s.Floor = opened
		t.set(trustKey, encodeTrust(s))
	}
}

func (s *sessions) close(t *tx, id SessionID) {
	c := s.byID[id]
	if c == nil {
		return
	}
	for _, g := range c.groups {
		t.del(answersKey(id, g.index))
	}
	t.del(sessionKey(id))
	t.raiseFloor(c.Opened)
	t.keep()
	delete(s.byID, id)
	s.dirty = slices.DeleteFunc(s.dirty, func(d *session) bool { return d == c })
}

// save writes the sessions that the entry used. The order is that of first use
// in the entry, the same on every replica.
func (s *sessions) save(t *tx) {
	for _, c := range s.dirty {
		c.forget(t)
		if len(c.fresh.results) > 0 {
			g := &resultGroup{index: t.index, results: slices.Clone(c.fresh.results)}
			c.groups = append(c.groups, g)
			t.insert(answersKey(c.id, g.index), encodeResults(g)) // one row per session and entry
		}
		t.set(sessionKey(c.id), encodeSession(&c.sessionRow))
		c.fresh.results, c.dirty = c.fresh.results[:0], false
	}
	s.dirty = s.dirty[:0]
	t.keep()
}

func (c *session) touch() {
	if !c.dirty {
		c.dirty = true
		c.owner.dirty = append(c.owner.dirty, c)
	}
}

func (c *session) result(sequence uint64) (Result, bool) {
	r, ok := c.results[sequence]
	return r, ok
}

// heard records that the proposer is alive and has the results below answered.
func (c *session) heard(answered uint64, now LogTime) {
	c.touch()
	c.LastUsed = now
	c.Answered = max(c.Answered, answered)
}

func (c *session) remember(sequence uint64, r Result) {
	c.results[sequence] = r
	c.fresh.results = append(c.fresh.results, numberedResult{sequence, r})
}

// forget drops the acknowledged results, in whole groups, oldest first.
func (c *session) forget(t *tx) {
	n := 0
	for _, g := range c.groups {
		if g.last() >= c.Answered {
			break
		}
		for _, r := range g.results {
			delete(c.results, r.sequence)
		}
		t.del(answersKey(c.id, g.index))
		n++
	}
	c.groups = slices.Delete(c.groups, 0, n)
}

// loadSessions rebuilds the sessions from their rows.
func loadSessions(from state.Reader) (*sessions, error) {
	s := &sessions{byID: map[SessionID]*session{}}
	err := eachRow(from, []byte{tableSession}, func(k, v []byte) error {
		row, err := decodeSession(v)
		if err = errors.Join(err, checkLength("session", k, len(SessionID{}))); err != nil {
			return err
		}
		c := &session{sessionRow: *row, id: SessionID(k), results: map[uint64]Result{}, owner: s}
		s.byID[c.id] = c
		return nil
	})
	if err != nil {
		return nil, err
	}
	return s, eachRow(from, []byte{tableAnswers}, func(k, v []byte) error {
		if err := checkLength("answers", k, len(SessionID{})+8); err != nil {
			return err
		}
		c := s.byID[SessionID(k[:len(SessionID{})])]
		g, err := decodeResults(binary.BigEndian.Uint64(k[len(SessionID{}):]), v)
		if err != nil {
			return err
		}
		if c == nil {
			return fmt.Errorf("results %w: they belong to no session", errRow)
		}
		c.groups = append(c.groups, g)
		for _, r := range g.results {
			c.results[r.sequence] = r.result
		}
		return nil
	})
}

// eachRow calls do with each key under prefix, without the prefix, and its value.
func eachRow(from state.Reader, prefix []byte, do func(k, v []byte) error) (err error) {
	c, err := from.Cursor(prefix, state.After(prefix))
	if err != nil {
		return err
	}
	defer func() {
		cerr := c.Close()
		if err == nil {
			err = cerr
		}
	}()
	for c.Next() {
		v, err := c.Value()
		if err != nil {
			return err
		}
		// Copy, because decoded rows keep their bytes and the cursor reuses its memory.
		if err := do(bytes.Clone(c.Key()[len(prefix):]), bytes.Clone(v)); err != nil {
			return err
		}
	}
	return c.Err()
}
