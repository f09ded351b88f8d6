package usage

import (
	"cmp"
	"encoding/binary"
	"hash/fnv"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// A Baler stores the repeats of one node. It remembers where it has put each in this window, so that it spells an act out only
// once: later ones go into the recount of that bale. The zero value is ready. Safe for concurrent use.
//
// Invariant: what it remembers may be wrong only in that a bale is not there, because its commit has failed or the leader has
// opened it. A recount guards its bale, and becomes a new bale if that is gone.
type Baler struct {
	mu    sync.Mutex // guards what follows
	due   time.Time  // the end of the window
	bales []fsm.Key
	spots map[actKey]spot
	wide  map[string]bool // identities whose repeats are spread over the shelves
}

// A spot is a use in a bale.
type spot struct {
	bale, place int32
	address     netip.Addr
	token       Mark
}

const (
	maxSpots = 50_000 // about 4 MiB; further acts are spelt out each time

	// The repeats of an identity share one shelf if there are at most shelvedTogether of them.
	shelvedTogether = 64
	// One batch has at most so many parts. Each takes two guards.
	loadParts = 100
)

// A Load has the repeats that one batch stores.
type Load struct {
	parts []part
	due   time.Time
}

// Uses returns a copy of the repeats.
func (l Load) Uses() (uses []Use) {
	for _, p := range l.parts {
		uses = p.appendUses(uses)
	}
	return uses
}

// A part becomes a bale or a recount.
type part struct {
	uses   []*Use
	shelf  byte
	bale   fsm.Key // nil: the uses are in none yet
	places []int32 // in that bale
}

func (p *part) appendUses(to []Use) []Use {
	to = slices.Grow(to, len(p.uses))
	for _, u := range p.uses {
		to = append(to, *u)
	}
	return to
}

// spotOf returns a spot with what a recount cannot tell of a use. A use with several tokens has none, because each has its own time.
func spotOf(u *Use) (s spot, has bool) {
	if s.address = u.Address; len(u.Tokens) == 0 {
		return s, true
	}
	s.token = u.Tokens[0].mark()
	return s, len(u.Tokens) == 1 && u.Tokens[0].Last.Equal(u.Last)
}

// Loads divides repeats into batches.
func (b *Baler) Loads(repeats []Use, now time.Time) (loads []Load) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if due := now.Truncate(Window).Add(Window); !due.Equal(b.due) {
		b.due, b.bales, b.spots, b.wide = due, nil, map[actKey]spot{}, map[string]bool{}
	}
	var fresh []*Use
	again, places := make([][]*Use, len(b.bales)), make([][]int32, len(b.bales))
	for i := range repeats {
		is, has := spotOf(&repeats[i])
		if s, known := b.spots[repeats[i].key]; has && known && s.address == is.address && s.token == is.token {
			again[s.bale], places[s.bale] = append(again[s.bale], &repeats[i]), append(places[s.bale], s.place)
		} else {
			fresh = append(fresh, &repeats[i])
		}
	}

	bytes := 0
	add := func(p part) {
		if len(loads) == 0 || len(loads[len(loads)-1].parts) == loadParts || bytes >= foldBytes {
			loads, bytes = append(loads, Load{due: b.due}), 0
		}
		for _, u := range p.uses {
			bytes += u.bytes()
		}
		last := &loads[len(loads)-1]
		last.parts = append(last.parts, p)
	}
	for i, uses := range again {
		if len(uses) > 0 {
			add(part{uses: uses, shelf: b.bales[i][shelfKey-1], bale: b.bales[i], places: places[i]})
		}
	}
	for shelf, uses := range b.shelve(fresh) {
		for n := 0; len(uses) > 0; uses = uses[n:] {
			n = cutBale(uses)
			add(part{uses: uses[:n], shelf: byte(shelf)})
		}
	}
	return loads
}

// shelve keeps the repeats of an identity together unless they are many, so that they pack well and its record is folded once.
func (b *Baler) shelve(uses []*Use) (by [shelves][]*Use) {
	slices.SortStableFunc(uses, func(a, b *Use) int { return cmp.Compare(a.Who, b.Who) })
	for n := 0; len(uses) > 0; uses = uses[n:] {
		for n = 1; n < len(uses) && uses[n].Who == uses[0].Who; {
			n++
		}
		if n > shelvedTogether {
			b.wide[uses[0].Who] = true
		}
		for _, u := range uses[:n] {
			h := fnv.New32a()
			if h.Write([]byte(u.Who)); b.wide[u.Who] { // a hash never fails
				h.Write([]byte(u.Path))
			}
			shelf := h.Sum32() >> 8 % shelves
			by[shelf] = append(by[shelf], u)
		}
	}
	return by
}

// cutBale returns how many of the uses, from the first on, make a bale.
func cutBale(uses []*Use) int {
	bytes := 0
	for i, u := range uses {
		if bytes += u.bytes(); i > 0 && bytes > pieceBytes {
			return i
		}
	}
	return len(uses)
}

// Stage stages a load.
func (b *Baler) Stage(t *txn.Tx, l Load) error {
	for _, p := range l.parts {
		counted, err := p.recount(t)
		if err == nil && !counted {
			err = b.bale(t, p.appendUses(nil), p.shelf, l.due)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// recount stages that the uses are added to the recount of their bale, and tells whether there is that bale.
func (p *part) recount(t *txn.Tx) (bool, error) {
	if p.bale == nil {
		return false, nil
	}
	if r, err := t.Row(p.bale); err != nil || r == nil {
		return false, err
	}
	key, counts, err := recountOf(t, p.bale)
	if err != nil {
		return false, err
	}
	for i, place := range p.places {
		counts.add(int(place), p.uses[i])
	}
	value, err := txn.Encode(&counts)
	if err != nil {
		return false, err
	}
	return true, t.Put(key, value, nil)
}

// bale stages a new bale, and remembers its uses.
func (b *Baler) bale(t *txn.Tx, uses []Use, shelf byte, due time.Time) error {
	random, err := t.RandomKey(txn.SpaceUse)
	if err != nil {
		return err
	}
	key := append(append(binary.BigEndian.AppendUint64(bales.Prefix(), uint64(due.Unix())), shelf), random[1:]...)
	b.remember(key, uses, due)
	return put(t, key, uses)
}

func (b *Baler) remember(bale fsm.Key, uses []Use, due time.Time) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !due.Equal(b.due) || len(b.spots) >= maxSpots {
		return
	}
	for i := range uses {
		if s, has := spotOf(&uses[i]); has {
			s.bale, s.place = int32(len(b.bales)), int32(i)
			b.spots[uses[i].key] = s
		}
	}
	b.bales = append(b.bales, bale)
}
