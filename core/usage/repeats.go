package usage

import (
	"cmp"
	"encoding/binary"
	"errors"
	"hash/fnv"
	"net/netip"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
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

	// shelves divide a window's bales by their paths, so that the leader need not have all in memory.
	shelves = 16
	// One batch opens bales until it has so many, or their uses take so many bytes.
	openedBales, openedBytes = 100, 3 << 19
	useBytes, useTokenBytes  = 300, 80 // in a piece, beside texts
)

// A bale has repeats of one node. Its key is the end of its window, its shelf, and random bytes.
type bale struct {
	Runs []run `json:"runs"`
}

var bales = txn.Table[bale]{Space: txn.SpaceUse, Kind: 5}

const shelfKey = 2 + 8 + 1 // bytes that the keys of a shelf have in common

// A run is uses that differ only in path, times and count. Without Paths it is its Use alone.
type run struct {
	Use
	Paths   []string `json:"paths,omitempty"`
	Figures []int64  `json:"figures,omitempty"` // three for each path: First and Last in milliseconds after those of Use, and Times
}

func shelfOf(u *Use) byte {
	h := fnv.New32a()
	h.Write([]byte(cmp.Or(u.Path, u.Who))) // a hash never fails
	return byte(h.Sum32() >> 8 % shelves)
}

// Shelve sorts repeats by their shelves, as CutBale expects them.
func Shelve(uses []Use) []Use {
	var by [shelves][]int
	for i := range uses {
		shelf := shelfOf(&uses[i])
		by[shelf] = append(by[shelf], i)
	}
	sorted := make([]Use, 0, len(uses))
	for _, i := range slices.Concat(by[:]...) {
		sorted = append(sorted, uses[i])
	}
	return sorted
}

// CutBale returns how many of the uses, from the first on, make a bale.
func CutBale(uses []Use) int {
	shelf, bytes := shelfOf(&uses[0]), 0
	for i := range uses {
		if bytes += uses[i].bytes(); i > 0 && (bytes > pieceBytes || shelfOf(&uses[i]) != shelf) {
			return i
		}
	}
	return len(uses)
}

// bytes is about what a use takes in a piece.
func (u *Use) bytes() int {
	return useBytes + textBytes(&u.Act, &u.Bearer) + useTokenBytes*len(u.Tokens)
}

// AppendBale stages a bale.
func AppendBale(t *txn.Tx, uses []Use, now time.Time) error {
	random, err := t.RandomKey(txn.SpaceUse)
	if err != nil {
		return err
	}
	value, err := engine.EncodeJSON(pack(uses))
	if err != nil {
		return err
	}
	key := binary.BigEndian.AppendUint64(bales.Prefix(), uint64(now.Truncate(Window).Add(Window).Unix()))
	return t.Put(append(append(key, shelfOf(&uses[0])), random[1:]...), value, nil)
}

func pack(uses []Use) (b bale) {
	type alike struct {
		Act
		address netip.Addr
		token   Mark
	}
	places := map[alike]int{}
	for _, u := range uses {
		if len(u.Tokens) > 1 || len(u.Tokens) == 1 && !u.Tokens[0].Last.Equal(u.Last) {
			b.Runs = append(b.Runs, run{Use: u})
			continue
		}
		like := alike{Act: u.Act, address: u.Address}
		if like.Path = ""; len(u.Tokens) == 1 {
			like.token = u.Tokens[0].mark()
		}
		i, known := places[like]
		if !known {
			i, places[like], b.Runs = len(b.Runs), len(b.Runs), append(b.Runs, run{Use: u})
		}
		r := &b.Runs[i]
		r.Paths = append(r.Paths, u.Path)
		r.Figures = append(r.Figures, u.First.Sub(r.First).Milliseconds(), u.Last.Sub(r.Last).Milliseconds(), int64(u.Times))
	}
	return b
}

// each visits the uses of a bale. Their tokens are good only during the visit.
func (b *bale) each(visit func(*Use)) {
	for _, r := range b.Runs {
		if len(r.Paths) == 0 {
			visit(&r.Use)
		}
		u := r.Use
		for i := 0; i < len(r.Paths) && 3*i+2 < len(r.Figures); i++ {
			f := r.Figures[3*i:]
			u.Path, u.Times = r.Paths[i], uint64(f[2])
			u.First, u.Last = r.First.Add(time.Duration(f[0])*time.Millisecond), r.Last.Add(time.Duration(f[1])*time.Millisecond)
			for k := range u.Tokens {
				u.Tokens[k].Last = u.Last
			}
			visit(&u)
		}
	}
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
		s.uses[len(s.uses)-1].Tokens = slices.Clone(u.Tokens)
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
			return errFound
		}
		b, err := bales.At(t, key)
		if err != nil || b == nil {
			return err
		}
		b.each(all.add)
		t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: key})
		_, err = t.Row(key) // a guard
		return err
	})
	if err != nil && !errors.Is(err, errFound) {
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
