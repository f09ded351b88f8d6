package usage

import "hash/maphash"

// An actKey stands for an act. To compare the acts themselves would cost each request a dozen fetches from memory. Nobody knows
// the seeds, so two acts have the same key with a chance of one in 2¹²⁸.
type actKey [2]uint64

var seeds = [2]maphash.Seed{maphash.MakeSeed(), maphash.MakeSeed()}

// keyOf leaves out Within and Beside, which follow from the mount and the path.
func keyOf(a *Act) actKey {
	text := make([]byte, 0, 256)
	for _, s := range [...]string{a.Who, a.Operation, a.Path, a.Mount, string(a.Outcome), a.Policy, a.Pattern} {
		text = append(append(text, byte(len(s)), byte(len(s)>>8), byte(len(s)>>16), byte(len(s)>>24)), s...)
	}
	text, _ = a.Network.AppendBinary(text) // it never fails
	return actKey{maphash.Bytes(seeds[0], text), maphash.Bytes(seeds[1], text)}
}

// An index finds tallies by their keys. A map would hash the key again and fetch from memory three times, and this fetches once.
// A tally lies in the first free slot from the one that its key names. The zero value is empty.
type index struct {
	slots []slot // a power of two of them, and at most half are taken
	taken int
}

type slot struct {
	key   actKey
	tally *tally
}

// find returns nil if there is none.
func (x *index) find(key actKey) *tally {
	if x.taken == 0 {
		return nil
	}
	return x.slotOf(key).tally
}

// slotOf returns the slot that has a key, or the free one where it belongs.
func (x *index) slotOf(key actKey) *slot {
	for i := key[0]; ; i++ {
		if s := &x.slots[i&uint64(len(x.slots)-1)]; s.tally == nil || s.key == key {
			return s
		}
	}
}

// add takes a tally whose key is new.
func (x *index) add(t *tally) {
	if x.taken++; 2*x.taken > len(x.slots) {
		old := x.slots
		x.slots = make([]slot, max(16, 2*len(old)))
		for _, s := range old {
			if s.tally != nil {
				*x.slotOf(s.key) = s
			}
		}
	}
	*x.slotOf(t.key) = slot{t.key, t}
}
