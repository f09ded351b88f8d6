package fsm

// recordTable writes and removes records, and keeps the index by owner and the tallies in sync.
type recordTable struct{ tx *tx }

func (rt *recordTable) put(op *Operation) RefusedReason {
	if op.Lease != nil {
		if checkKey(op.Lease) != nil {
			return RefusedMalformed
		}
		if rt.tx.liveLease(op.Lease) == nil {
			return RefusedLeaseUnknown
		}
	}
	if rt.tx.meta.Level >= LevelPresent && string(op.Key) == SealKey && !rt.tx.newerSeal(op.Value) {
		return RefusedOlderSeal
	}
	r := Record{Revision: rt.tx.index, Written: rt.tx.now, Lease: op.Lease, Value: op.Value}
	if op.Tally != nil && rt.tx.meta.Level >= LevelRecordTallies { // earlier releases ignore the field
		if checkKey(op.Tally) != nil {
			return RefusedMalformed
		}
		r.Tally = op.Tally
	}
	rt.replace(op.Key, &r)
	return RefusedNone
}

// count adds a record to its tally, or subtracts it if sign is -1.
func (rt *recordTable) count(k Key, r *Record, sign int64) {
	if r.Tally != nil {
		rt.tx.leases.tally(tallyKey(r.Tally), sign*RecordSize(k, r.Value))
	}
}

// remove is delete for an OpDeleteRecord. It rejects deleting the seal configuration.
func (rt *recordTable) remove(k Key) RefusedReason {
	if rt.tx.meta.Level >= LevelPresent && string(k) == SealKey {
		return RefusedOlderSeal
	}
	rt.delete(k)
	return RefusedNone
}

func (rt *recordTable) delete(k Key) {
	p, ok, err := rt.tx.Get(recordKey(k))
	rt.tx.note(err)
	rt.tx.touched = append(rt.tx.touched, Space(k[0]))
	if !ok {
		return
	}
	row, err := decodeRecord(p)
	rt.tx.note(err)
	if err != nil {
		return
	}
	if row.Lease != nil {
		rt.tx.removeIndex(recordByLeaseKey(row.Lease, k))
	}
	rt.count(k, row, -1)
	rt.tx.del(recordKey(k))
}

// dropOwned deletes a record if the lease still owns it. It may have been overwritten with another owner since.
func (rt *recordTable) dropOwned(k Key, row []byte, lease Key) {
	r, err := decodeRecord(row)
	rt.tx.note(err)
	if err == nil && string(r.Lease) == string(lease) {
		rt.count(k, r, -1)
		rt.tx.del(recordKey(k))
		rt.tx.touched = append(rt.tx.touched, Space(k[0]))
	}
}

func (rt *recordTable) purge(k Key, _ int) (cost int, gone bool) {
	rt.delete(k)
	return 1, true
}

// replace writes a record with the revision that it has.
func (rt *recordTable) replace(k Key, r *Record) {
	rt.delete(k) // with its entry in the index of its owner
	rt.tx.set(recordKey(k), encodeRecord(r))
	rt.count(k, r, 1)
	if r.Lease != nil {
		rt.tx.addIndex(recordByLeaseKey(r.Lease, k))
	}
}
