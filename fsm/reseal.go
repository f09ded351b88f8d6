package fsm

// A value that was encrypted with an old key is re-encrypted with the newest one, in place. Readers notice nothing: revisions,
// times and lease generations do not change.
//
// The row must be unchanged since the value was decrypted. Otherwise it is left alone: the next pass finds it again, or the
// change has already re-encrypted it.

// reseal replaces the value of a row.
func (t *tx) reseal(op *Operation) RefusedReason {
	if t.meta.Level < LevelReseal || len(op.Value) == 0 {
		return RefusedMalformed
	}
	switch op.Kind {
	case OpResealRecord:
		if r := t.record(op.Key); r != nil && r.Revision == op.Number {
			r := *r
			t.records.count(op.Key, &r, -1)
			r.Value = op.Value
			t.records.count(op.Key, &r, 1)
			t.set(recordKey(op.Key), encodeRecord(&r))
		}
	case OpResealVersion:
		if len(op.Numbers) != 1 {
			return RefusedMalformed
		}
		if v := t.version(op.Key, op.Number); v != nil && v.Revision == op.Numbers[0] && !v.Destroyed {
			v := *v
			v.Value = op.Value
			t.set(versionKey(op.Key, op.Number), encodeVersion(&v))
		}
	case OpResealLease:
		if l := t.lease(op.Key); l != nil && l.Revision == op.Number {
			l := *l
			l.Value = op.Value
			t.set(leaseKey(op.Key), encodeLease(&l))
		}
	}
	return RefusedNone
}
