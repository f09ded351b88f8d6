package fsm

// secretTable changes secrets: a head, and the versions from its oldest to its current one.
type secretTable struct{ tx *tx }

func (st *secretTable) appendVersion(op *Operation) RefusedReason {
	h := st.tx.head(op.Key)
	if h == nil {
		h = &Head{Created: st.tx.now}
	}
	if op.Number != h.Current+1 || op.TTL < 0 || op.TTL > MaxTTL {
		return RefusedMalformed
	}
	h.Current, h.Revision, h.Updated = op.Number, st.tx.index, st.tx.now
	if h.Oldest == 0 {
		h.Oldest = 1
	}
	v := &Version{Revision: st.tx.index, Made: st.tx.index, Created: st.tx.now, Value: op.Value}
	if op.TTL > 0 {
		v.DeletedAt = st.tx.now.Add(op.TTL)
	}
	// No version above Current ever exists.
	st.tx.insert(versionKey(op.Key, op.Number), st.versionRow(v))
	st.trim(op.Key, h)
	st.tx.set(headKey(op.Key), encodeHead(h))
	return RefusedNone
}

// versionRow encodes v, omitting fields that the feature level does not allow yet.
func (st *secretTable) versionRow(v *Version) []byte {
	if st.tx.meta.Level < LevelMade {
		v.Made = v.shownMade()
	}
	row := encodeVersion(v)
	if st.tx.meta.Level >= LevelFastSums && len(v.Value) >= largeValue {
		row[0] = formatLarge
	}
	return row
}

// maxTrim limits the old versions that one append removes after a limit was lowered a lot. Later appends continue.
const maxTrim = 128

func (st *secretTable) trim(k Key, h *Head) {
	keep := h.Keep
	if keep == 0 {
		keep = DefaultKeep
	}
	for n := 0; h.Current-h.Oldest+1 > keep && n < maxTrim; n++ {
		st.tx.del(versionKey(k, h.Oldest))
		h.Oldest++
	}
}

// changeVersions deletes, undeletes or destroys the versions op.Numbers.
func (st *secretTable) changeVersions(op *Operation) RefusedReason {
	if len(op.Numbers) == 0 || len(op.Numbers) > MaxNumbers || op.TTL < 0 || op.TTL > MaxTTL {
		return RefusedMalformed
	}
	h := st.tx.head(op.Key)
	if h == nil {
		return RefusedSecretUnknown
	}
	for _, n := range op.Numbers {
		v := st.tx.version(op.Key, n)
		if v == nil {
			return RefusedVersionUnknown
		}
		if reason := v.change(op, st.tx.now); reason != RefusedNone {
			return reason
		}
		v.Revision = st.tx.index
		st.tx.set(versionKey(op.Key, n), st.versionRow(v))
	}
	h.Revision, h.Updated = st.tx.index, st.tx.now
	st.tx.set(headKey(op.Key), encodeHead(h))
	return RefusedNone
}

func (v *Version) change(op *Operation, now LogTime) RefusedReason {
	switch op.Kind {
	case OpDeleteVersions:
		if !v.Deleted(now) {
			v.DeletedAt = now
		}
	case OpUndeleteVersions:
		if v.Destroyed {
			return RefusedDestroyed
		}
		switch {
		case op.TTL == 0:
			v.DeletedAt = 0
		case v.Deleted(now) || v.DeletedAt == 0:
			v.DeletedAt = now.Add(op.TTL)
		}
	case OpDestroyVersions:
		v.Destroyed, v.Value = true, nil
	}
	return RefusedNone
}

func (st *secretTable) purge(k Key) RefusedReason {
	h := st.tx.head(k)
	if h == nil {
		return RefusedSecretUnknown
	}
	for n := h.Oldest; n != 0 && n <= h.Current; n++ {
		st.tx.del(versionKey(k, n))
	}
	st.tx.del(headKey(k))
	return RefusedNone
}

func (st *secretTable) setLimits(op *Operation) RefusedReason {
	if op.Number > MaxKeep {
		return RefusedMalformed
	}
	h := st.tx.head(op.Key)
	if h == nil {
		h = &Head{Created: st.tx.now}
	}
	h.Keep, h.Revision, h.Updated = op.Number, st.tx.index, st.tx.now
	st.tx.set(headKey(op.Key), encodeHead(h))
	return RefusedNone
}

// purgeVersions removes the oldest versions of a secret, and the secret with the
// last of them.
func (st *secretTable) purgeVersions(k Key, budget int) (cost int, gone bool) {
	h := st.tx.head(k)
	if h == nil {
		return 0, true
	}
	for h.Oldest != 0 && h.Oldest <= h.Current {
		if cost == budget {
			h.Revision = st.tx.index
			st.tx.set(headKey(k), encodeHead(h))
			return cost, false
		}
		st.tx.del(versionKey(k, h.Oldest))
		h.Oldest++
		cost++
	}
	st.tx.del(headKey(k))
	return cost + 1, true
}
