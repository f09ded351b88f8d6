package usage

import (
	"encoding/binary"
	"errors"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// To fold a use costs about as much as a request. Most uses only repeat what the tables know: the same identity reads the same
// secret from the same network again. If a node has many such repeats, it stores them in bales, which are cheap to write. The leader
// opens the bales of all nodes together once in a Window, and adds up what is equal. So each act is folded once in that time.
//
// Example: 10,000 secrets are read all the time through three nodes. Their first reads are news, and are folded within seconds.
// After that the nodes write bales every 45 seconds, and the leader folds 10,000 uses in ten minutes instead of 1,200,000.
const (
	// Window is how long repeats wait in bales at most.
	Window = 10 * time.Minute
	// repeatPace has repeats committed at every third Pace, so a node that dies loses less than a minute of them.
	repeatPace = 3*Pace - Pace/3
	// fewRepeats cost so little that they are folded with the news.
	fewRepeats = 500
	// forgetPace is how long a node remembers acts.
	forgetPace = 6 * time.Hour

	// shelves divide a window's bales, so that the leader need not have all in memory.
	shelves = 16
	// The repeats of an identity share one shelf if there are at most shelvedTogether of them.
	shelvedTogether = 64
	// One batch opens bales until it has so many, or their uses take so many bytes.
	openedBales, openedBytes = 100, 3 << 19
	useBytes, useTokenBytes  = 300, 80 // in memory, beside texts
)

// A bale has repeats of one node. Its key is the end of its window, its shelf, and random bytes.
var bales = txn.Table[packed]{Space: txn.SpaceUse, Kind: 5}

const shelfKey = 2 + 8 + 1 // bytes that the keys of a shelf have in common

// Shelve sorts repeats by their shelves, as CutBale expects them. Those of an identity stay together unless they are many,
// so that they pack well and its record is folded once.
func Shelve(uses []Use) []Use {
	of := map[string][]int{}
	for i := range uses {
		of[uses[i].Who] = append(of[uses[i].Who], i)
	}
	var by [shelves][]int
	for _, who := range slices.Sorted(maps.Keys(of)) {
		for _, i := range of[who] {
			u, name := &uses[i], who
			if len(of[who]) > shelvedTogether {
				name += u.Path
			}
			h := fnv.New32a()
			h.Write([]byte(name)) // a hash never fails
			u.shelf = byte(h.Sum32() >> 8 % shelves)
			by[u.shelf] = append(by[u.shelf], i)
		}
	}
	sorted := make([]Use, 0, len(uses))
	for _, i := range slices.Concat(by[:]...) {
		sorted = append(sorted, uses[i])
	}
	return sorted
}

// CutBale returns how many of the uses, from the first on, make a bale.
func CutBale(uses []Use) int {
	bytes := 0
	for i := range uses {
		if bytes += uses[i].bytes(); i > 0 && (bytes > pieceBytes || uses[i].shelf != uses[0].shelf) {
			return i
		}
	}
	return len(uses)
}

// bytes is about what a use takes in memory, which is more than it takes packed.
func (u *Use) bytes() int {
	return useBytes + textBytes(&u.Act, &u.Bearer) + useTokenBytes*len(u.Tokens)
}

// AppendBale stages a bale.
func AppendBale(t *txn.Tx, uses []Use, now time.Time) error {
	random, err := t.RandomKey(txn.SpaceUse)
	if err != nil {
		return err
	}
	key := binary.BigEndian.AppendUint64(bales.Prefix(), uint64(now.Truncate(Window).Add(Window).Unix()))
	return put(t, append(append(key, uses[0].shelf), random[1:]...), uses)
}

// A sum adds up equal acts.
type sum struct {
	uses   []Use
	places map[Act]int
	bytes  int
}

func (s *sum) add(u *Use) {
	i, known := s.places[u.Act]
	if !known {
		s.places[u.Act], s.uses, s.bytes = len(s.uses), append(s.uses, *u), s.bytes+u.bytes()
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

// RepeatsDue is the end of the oldest bale's window; zero: there are no bales.
func RepeatsDue(t *txn.Tx) (due time.Time, err error) {
	_, err = txn.Slice(t.View, fsm.Records, bales.Prefix(), nil, 1, func(key fsm.Key) error {
		due = time.Unix(int64(binary.BigEndian.Uint64(key[2:])), 0)
		return nil
	})
	return due, err
}

var errEnough = errors.New("the batch has enough bales")

// Unbale stages that bales of the oldest shelf become pieces of the journal. The batch that adds the pieces deletes the bales,
// so nothing counts twice.
func Unbale(t *txn.Tx, now time.Time) error {
	var shelf fsm.Key
	all := sum{places: map[Act]int{}}
	_, err := txn.Slice(t.View, fsm.Records, bales.Prefix(), nil, openedBales, func(key fsm.Key) error {
		if shelf == nil {
			shelf = key[:shelfKey]
		}
		if !slices.Equal(shelf, key[:shelfKey]) || all.bytes > openedBytes {
			return errEnough
		}
		b, err := bales.At(t, key)
		if err != nil || b == nil {
			return err
		}
		if err := unpack(b.Uses, all.add); err != nil {
			return err
		}
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: key})
		_, err = t.Row(key) // a guard
		return err
	})
	if err != nil && !errors.Is(err, errEnough) {
		return err
	}
	sortByIdentity(all.uses)
	for uses := all.uses; len(uses) > 0; now = now.Add(1) {
		n := Cut(uses)
		if err := Append(t, uses[:n], now); err != nil {
			return err
		}
		uses = uses[n:]
	}
	return nil
}
