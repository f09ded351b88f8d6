package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"maps"

	"github.com/conclave-secrets/conclave/storage/state"
)

// A restore rolls the state back to a snapshot, but some data, such as revocations, must be carried over from the current state.
// That is done in the entry that restores, from the state at that moment. A copy made earlier would miss what changed while the
// snapshot was uploaded.
//
//	leases    A lease that has expired or been revoked since the snapshot is not revived. A live one keeps its current expiry,
//	          its owner, and the record under its own key. Leases with an effect on an external system are kept, even
//	          if they are newer than the snapshot. Other new leases are dropped.
//	records   Records below the prefixes that OpRestore names keep their current values, and the leases that own them.
//	secrets   So do the secrets that it selects, with all their versions.
//	the seal  The current configuration is kept, whatever OpRestore says: it has the keys for everything that is kept.
//
// Example: the snapshot has the tokens A and B. During the upload, B is revoked in entry 140, and A is used for the third of its
// five times in entry 141. Entry 142 restores: A is valid and has two uses left, and B is revoked.

// A Staying selects records that a restore does not roll back: those whose keys start with Prefix.
type Staying struct {
	Prefix Key
	// Deleted restores records of the snapshot that have since been deleted. Otherwise they stay deleted.
	Deleted bool
	// Secrets also keeps the current secrets there, with all their versions. Deleted ones always return.
	Secrets bool
	// Exact selects only the key Prefix, and nothing below it.
	Exact bool
}

// The bits of a Staying in a row.
const (
	keptDeleted = 1 << iota
	keptSecrets
	keptExact
)

// EncodeStaying returns all as the Value of an OpRestore.
func EncodeStaying(all []Staying) []byte {
	w := newRow(64 * (len(all) + 1))
	w.uint(uint64(len(all)))
	for _, s := range all {
		w.bytes(s.Prefix)
		w.uint(bit(s.Deleted)*keptDeleted | bit(s.Secrets)*keptSecrets | bit(s.Exact)*keptExact)
	}
	return w.p
}

func decodeKept(p []byte, level uint64) (all []Staying, err error) {
	r := openRow(p)
	n := r.uint()
	if n > uint64(len(p)) {
		return nil, fmt.Errorf("list of kept data: %w", errRow)
	}
	for range n {
		prefix, bits := r.bytes(), r.uint()
		if level < LevelKeptSecrets {
			bits = bit(bits != 0)
		}
		s := Staying{prefix, bits&keptDeleted != 0, bits&keptSecrets != 0, bits&keptExact != 0}
		if r.err == nil {
			r.err = checkKey(s.Prefix)
		}
		if r.err != nil {
			break
		}
		all = append(all, s)
	}
	return all, r.end("list of kept data")
}

// rowsPerStep is how many rows are changed between two writes, which limits memory use.
const rowsPerStep = 1000

// carryOver copies the data that is kept into the snapshot's state. Either may be large, so it works in steps: each commits its
// changes to the new state, which is not visible yet, and drops what it has read.
type carryOver struct {
	now     *tx               // the state before the restore
	seen    map[string][]byte // now.rowsSeen at the start, which includes what the entry wrote
	restore Key               // the restore's own lease; neither it nor what it owns is carried over

	to   *state.Writer
	then *tx   // the current step on the snapshot's state; nil after a store error
	err  error // why then is nil

	copied int // bytes of versions in the current step
}

// begin starts a step on a state with this meta row, in which the entry has touched the given spaces.
func (p *carryOver) begin(meta metaRow, spaces map[Space]bool) {
	store, err := p.to.Begin()
	if err != nil {
		p.then, p.err = nil, err
		return
	}
	p.then = newTx(store, meta, 0, newRowCache(meta.Applied, 0))
	p.then.enter(p.now.index, p.now.meta.Term, p.now.now)
	p.then.spaces = spaces
}

// step commits one step and begins the next. It reports whether that succeeded.
func (p *carryOver) step() bool {
	if !p.ok() {
		return false
	}
	t := p.then
	if err := t.store.Commit(); err != nil {
		p.then, p.err = nil, err
		return false
	}
	p.now.rowsSeen, p.copied = maps.Clone(p.seen), 0
	p.begin(t.meta, t.spaces)
	return p.ok()
}

func (p *carryOver) ok() bool { return p.then != nil && p.then.err == nil && p.now.err == nil }

// finish commits the last step with the meta row.
func (p *carryOver) finish() error {
	if p.then == nil {
		return p.err
	}
	store, err := p.then.store, errors.Join(p.now.err, p.then.err)
	if err == nil {
		err = store.Set(metaKey, encodeMeta(&p.then.meta))
	}
	if err != nil {
		return errors.Join(err, store.Discard())
	}
	return store.Commit()
}

// keepPresent carries the kept data over into the state in w, whose meta row is meta.
func (t *tx) keepPresent(w *state.Writer, meta metaRow) error {
	p := &carryOver{now: t, seen: maps.Clone(t.rowsSeen), restore: t.restoring.under, to: w}
	p.begin(meta, map[Space]bool{})
	p.settle() // a lease id that was being removed may be in use again
	p.leasesOfSnapshot()
	p.newEffects()
	for _, s := range t.restoring.stay {
		p.records(s)
		if s.Secrets {
			p.selected(p.ofPresent, tableHead, s, p.secret)
		}
	}
	if meta.Level >= LevelRevocation {
		p.relink()
	}
	for i := 0; i < len(t.restoring.changes) && p.ok(); i++ {
		_, err := p.then.do(&t.restoring.changes[i]) // if the lease already exists, it need not be granted
		p.then.note(err)
		p.then.keep()
	}
	p.settle()
	if p.ok() {
		p.then.saveSpaces()
	}
	return p.finish()
}

// settle finishes all pending cascading deletions.
func (p *carryOver) settle() {
	for p.ok() && p.then.meta.QueueHead < p.then.meta.QueueNext {
		p.then.queue.settle()
		if len(p.then.written) >= rowsPerStep {
			p.step()
		}
	}
}

// each calls do with every key of a table below prefix, in the transaction that of returns. do may change rows of the snapshot.
func (p *carryOver) each(of func() *tx, table byte, prefix Key, do func(Key)) {
	var after []byte
	for p.ok() {
		rests := of().collect(key(table, prefix), after, rowsPerStep)
		for _, rest := range rests {
			do(append(bytes.Clone(prefix), rest...))
			if !p.ok() {
				return
			}
			p.then.keep()
		}
		if !p.step() || len(rests) < rowsPerStep {
			return
		}
		after = rests[len(rests)-1]
	}
}

// selected is each for the keys that s selects. An exact key need not exist.
func (p *carryOver) selected(of func() *tx, table byte, s Staying, do func(Key)) {
	if !s.Exact {
		p.each(of, table, s.Prefix, do)
	} else if p.ok() {
		do(s.Prefix)
		if p.ok() {
			p.then.keep()
		}
	}
}

func (p *carryOver) ofSnapshot() *tx { return p.then }

func (p *carryOver) ofPresent() *tx { return p.now }

// exists reports whether a lease is valid, or its effect is still to be undone.
func (l *Lease) exists() bool {
	return l != nil && (l.State == LeaseActive || l.State == LeasePending || l.State == LeaseRevoking)
}

// leasesOfSnapshot updates each lease of the snapshot to its current state, and removes those that have since expired or were
// revoked.
func (p *carryOver) leasesOfSnapshot() {
	p.each(p.ofSnapshot, tableLease, nil, func(id Key) {
		then, now := p.then.lease(id), p.now.lease(id)
		switch {
		case then == nil: // the read error has been recorded
		case now.exists() && (now.Granted == then.Granted || now.Effect != nil): // otherwise it is a new lease with the same id
			p.replace(id, then, now)
			p.ownRecord(id)
		default:
			p.then.leases.forget(id, then)
		}
	})
}

// replace replaces the snapshot's row of a lease with the current one.
func (p *carryOver) replace(id Key, then, now *Lease) {
	if bytes.Equal(encodeLease(then), encodeLease(now)) {
		return
	}
	if then.State == LeaseRevoking {
		p.then.removeIndex(effectKey(then.Effect, id))
		p.then.leases.tally(undoneKey(then.Effect), -1)
	} else {
		p.then.leases.unindex(id, then)
	}
	p.then.keep() // so that index entries that both rows have can be written again
	p.add(id, now)
}

// newEffects adds the leases that are newer than the snapshot and have an effect in an external system.
func (p *carryOver) newEffects() {
	p.each(p.ofPresent, tableLease, nil, func(id Key) {
		if l := p.now.lease(id); l.exists() && l.Effect != nil && p.then.lease(id) == nil {
			p.add(id, l)
		}
	})
}

// add writes the row of a lease that is not indexed yet, and adds it to its indexes.
func (p *carryOver) add(id Key, now *Lease) {
	t, l := p.then, *now
	if l.Owner != nil && t.lease(l.Owner) == nil { // the owner is newer than the snapshot
		l.Owner = nil
	}
	t.leases.written = true
	t.set(leaseKey(id), encodeLease(&l))
	if l.State == LeaseRevoking {
		t.addIndex(effectKey(l.Effect, id))
		t.leases.tally(undoneKey(l.Effect), 1)
		t.queue.add(&pending{kind: pendingEnd, key: id})
		return
	}
	t.leases.indexExpiry(id, &l)
	if l.Owner != nil {
		t.addIndex(ownerKey(l.Owner, id))
	}
	for _, g := range l.Groups {
		t.addIndex(groupKey(g, id))
	}
	if l.Tally != nil {
		t.leases.tally(tallyKey(l.Tally), 1)
	}
}

// relink gives leases their owners back. Leases are added in key order, so a child token may come before its parent, and
// would then survive the parent's revocation.
func (p *carryOver) relink() {
	p.each(p.ofSnapshot, tableLease, nil, func(id Key) {
		then := p.then.lease(id)
		if !then.exists() || then.State == LeaseRevoking || then.Owner != nil {
			return
		}
		if now := p.now.lease(id); now.exists() && now.Owner != nil && p.then.lease(now.Owner).exists() {
			p.replace(id, then, now)
		}
	})
}

// ownRecord carries over the record under a lease's own key, which may count a token's uses.
func (p *carryOver) ownRecord(id Key) {
	now := p.now.record(id)
	if now == nil || !bytes.Equal(now.Lease, id) {
		return
	}
	if then := p.then.record(id); then == nil || !bytes.Equal(encodeRecord(then), encodeRecord(now)) {
		p.then.records.replace(id, now)
	}
}

// bytesPerStep limits the versions that are in memory.
const bytesPerStep = 8 << 20

// secret replaces a secret of the snapshot with the current one, if there is one.
func (p *carryOver) secret(k Key) {
	h := p.now.head(k)
	if h == nil {
		return
	}
	p.then.secrets.purge(k) // the snapshot need not have it
	p.then.keep()
	p.then.set(headKey(k), encodeHead(h))
	for n := h.Oldest; n != 0 && n <= h.Current && p.ok(); n++ {
		if v := p.now.version(k, n); v != nil {
			p.then.set(versionKey(k, n), p.then.secrets.versionRow(v))
			if p.copied += len(v.Value); p.copied > bytesPerStep {
				p.then.keep()
				p.step()
			}
		}
	}
}

// records carries over the records below a prefix.
func (p *carryOver) records(s Staying) {
	if !s.Deleted {
		p.selected(p.ofSnapshot, tableRecord, s, func(k Key) {
			if p.now.record(k) == nil && (!s.Exact || p.then.record(k) != nil) {
				p.then.records.delete(k)
			}
		})
	}
	p.selected(p.ofPresent, tableRecord, s, func(k Key) {
		r := p.now.record(k)
		switch {
		case r == nil: // its lease is no longer valid
			return
		case r.Lease != nil && bytes.Equal(r.Lease, p.restore):
			p.then.records.delete(k)
		case r.Lease != nil && !p.then.lease(r.Lease).exists():
			p.add(r.Lease, p.now.lease(r.Lease))
			p.then.keep()
			fallthrough
		default:
			p.then.records.replace(k, r)
		}
	})
}
