package usage

import (
	"encoding/binary"
	"hash/crc32"
	"time"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// A Baler stores a node's repeats as repeat batches (see repeats.go). It has no state.
type Baler struct{}

// An identity's repeats share one bucket if there are at most repeatsPerBucket of them, so that they compress well.
const repeatsPerBucket = 64

// A Load has the repeats of one repeat batch.
type Load struct {
	uses   []Use
	bucket byte
	due    time.Time
}

// Uses returns a copy of the repeats.
func (l Load) Uses() []Use { return append([]Use(nil), l.uses...) }

// Loads divides repeats into repeat batches.
func (*Baler) Loads(repeats []Use, now time.Time) (loads []Load) {
	var byBucket [buckets][]Use
	for who, uses := range grouped(repeats, func(*Act) bool { return true }, func(a *Act) string { return a.Who }) {
		for _, u := range uses {
			name := who
			if len(uses) > repeatsPerBucket {
				name += u.Path
			}
			bucket := crc32.ChecksumIEEE([]byte(name)) % buckets
			byBucket[bucket] = append(byBucket[bucket], *u)
		}
	}
	for bucket, uses := range byBucket {
		for n := 0; len(uses) > 0; uses = uses[n:] {
			n = Cut(uses)
			loads = append(loads, Load{uses[:n], byte(bucket), now.Truncate(Window).Add(Window)})
		}
	}
	return loads
}

// Stage stages a repeat batch, and its announcement in the journal.
func (*Baler) Stage(t *txn.Tx, l Load) error {
	random, err := t.RandomKey(txn.SpaceUse)
	if err != nil {
		return err
	}
	key := append(append(binary.BigEndian.AppendUint64(repeatBatches.Prefix(), uint64(l.due.Unix())), l.bucket), random[1:]...)
	if t.View.FeatureLevel() >= levels.Revocation {
		key[bucketKey-1] |= announced
		if err := put(t, sibling(journal.Prefix(), key), nil); err != nil {
			return err
		}
	}
	return put(t, key, l.uses)
}
