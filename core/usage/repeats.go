package usage

import (
	"encoding/binary"
	"errors"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// Aggregating a use costs about as much as a request. Most uses are repeats of what the tables already have: the same identity
// reads the same secret from the same network again. A node with many repeats stores them in repeat batches, which are cheap to
// write. Once per Window, the leader merges the repeat batches of all nodes. So each distinct access is aggregated only once in
// that time.
//
// Anomaly detection does not wait for that. With each repeat batch, the node commits an announcement: an empty journal chunk with
// the same key. The leader passes the repeat batch to the detector, and deletes only the announcement.
//
// Example: 10,000 secrets are read continuously through three nodes. Their first reads are new, and are aggregated within
// seconds. After that, each node commits 10,000 repeats every 45 seconds, which the detector sees at once. The leader aggregates
// 10,000 uses per Window instead of 400,000.
const (
	// Window is the longest that repeats wait before they are aggregated.
	Window = 10 * time.Minute
	// repeatInterval commits repeats at every third Pace, so a node that dies loses less than a minute of them.
	repeatInterval = 3*Pace - Pace/3
	// Up to fewRepeats repeats are cheap enough to be aggregated with the new accesses.
	fewRepeats = 500
	// forgetInterval is how long a node remembers accesses.
	forgetInterval = 6 * time.Hour

	// buckets divide a window's repeat batches, so that the leader need not hold all in memory.
	buckets = 16
	// One transaction opens repeat batches until it reaches this number, or this many bytes of uses.
	maxOpenBatches, maxOpenBytes = 100, 3 << 19
	useBytes, useTokenBytes      = 300, 80 // memory apart from strings
)

// A repeat batch has repeats from one node. Its key is the end of its window, its bucket, and random bytes.
var repeatBatches = txn.Table[packed]{Space: txn.SpaceUse, Kind: 5}

const bucketKey = 2 + 8 + 1 // length of the key prefix that a bucket shares

// announced is set in the bucket number of a repeat batch that was committed with an announcement, from feature level 8.
const announced = 0x80

// sibling returns the same key in another table.
func sibling(table, key fsm.Key) fsm.Key { return append(table, key[2:]...) }

// A recount has later counts for the uses of a repeat batch, in the same order. Only earlier releases write one. Its key is that
// of the repeat batch, with another kind.
type recount []count

type count struct {
	times uint64
	last  int64 // milliseconds since 1970; 0: nothing has happened
}

var recounts = txn.Table[recount]{Space: txn.SpaceUse, Kind: 7}

// recountOf reads and guards the recount of a repeat batch, which is empty if there is none.
func recountOf(t *txn.Tx, batch fsm.Key) (fsm.Key, recount, error) {
	key := sibling(recounts.Prefix(), batch)
	if r, err := t.Row(key); err != nil || r == nil {
		return key, nil, err
	}
	counts, err := recounts.At(t, key)
	if err != nil {
		return nil, nil, err
	}
	return key, *counts, nil
}

// addTo adds a count to its use, which has one token at most.
func (c count) addTo(u *Use) {
	if c.last == 0 {
		return
	}
	u.Times, u.Last = u.Times+c.times, later(u.Last, time.UnixMilli(c.last).UTC())
	for i := range u.Tokens {
		u.Tokens[i].Last = u.Last
	}
}

// bytes estimates the memory of a use, which is more than its packed size.
func (u *Use) bytes() int {
	return useBytes + textBytes(&u.Act, &u.Bearer) + useTokenBytes*len(u.Tokens)
}

// A sum merges the uses of equal accesses.
type sum struct {
	uses      []Use
	positions map[Act]int
	bytes     int
}

func (s *sum) add(u *Use) {
	i, known := s.positions[u.Act]
	if !known {
		s.positions[u.Act], s.uses, s.bytes = len(s.uses), append(s.uses, *u), s.bytes+u.bytes()
		return
	}
	own := &s.uses[i]
	s.bytes -= own.bytes()
	if u.Last.After(own.Last) {
		own.Last, own.Address, own.Bearer = u.Last, u.Address, u.Bearer
	}
	own.First, own.Times = earlier(own.First, u.First), own.Times+u.Times
	if len(own.Tokens) == 1 && len(u.Tokens) == 1 && own.Tokens[0].mark() == u.Tokens[0].mark() {
		own.Tokens[0].Last = later(own.Tokens[0].Last, u.Tokens[0].Last)
	} else {
		readers := Reader{Tokens: own.Tokens}
		readers.addTokens(&Use{Tokens: u.Tokens})
		keepLatest(&readers.Tokens, MaxTokens, func(k *Token) time.Time { return k.Last })
		own.Tokens = readers.Tokens
	}
	s.bytes += own.bytes()
}

// RepeatsDue returns the end of the oldest repeat batch's window, or zero if there is none.
func RepeatsDue(t *txn.Tx) (due time.Time, err error) {
	_, err = txn.Slice(t.View, fsm.Records, repeatBatches.Prefix(), nil, 1, func(key fsm.Key) error {
		due = time.Unix(int64(binary.BigEndian.Uint64(key[2:])), 0)
		return nil
	})
	return due, err
}

var errEnough = errors.New("the batch is full")

// Unbale stages merging the repeat batches of the oldest bucket into journal chunks. The transaction that adds the chunks deletes
// the repeat batches, so nothing is counted twice.
func Unbale(t *txn.Tx, now time.Time) error {
	var bucket fsm.Key
	all := sum{positions: map[Act]int{}}
	_, err := txn.Slice(t.View, fsm.Records, repeatBatches.Prefix(), nil, maxOpenBatches, func(key fsm.Key) error {
		if bucket == nil {
			bucket = key[:bucketKey]
		}
		if !slices.Equal(bucket, key[:bucketKey]) || all.bytes > maxOpenBytes {
			return errEnough
		}
		if r, err := t.View.Record(sibling(journal.Prefix(), key)); err != nil || r != nil {
			return err // the detector has not seen this repeat batch yet
		}
		return open(t, key, all.add)
	})
	if err != nil && !errors.Is(err, errEnough) {
		return err
	}
	sortByIdentity(all.uses)
	for uses := all.uses; len(uses) > 0; now = now.Add(1) {
		n := Cut(uses)
		id, err := appendChunk(t, uses[:n], now)
		if err == nil && bucket[bucketKey-1]&announced != 0 {
			err = progress.Put(t, id, new(int)) // the detector skips a chunk that has progress
		}
		if err != nil {
			return err
		}
		uses = uses[n:]
	}
	return nil
}

// open visits the uses of a repeat batch with its recount added, and stages the removal of both.
func open(t *txn.Tx, batch fsm.Key, visit func(*Use)) error {
	if r, err := t.Row(batch); err != nil || r == nil {
		return err
	}
	b, err := repeatBatches.At(t, batch)
	if err != nil {
		return err
	}
	key, counts, err := recountOf(t, batch)
	if err != nil {
		return err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: batch})
	if counts != nil {
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: key})
	}
	place := 0
	return unpack(b.Uses, func(u *Use) {
		at(counts, place).addTo(u)
		place++
		visit(u)
	})
}
