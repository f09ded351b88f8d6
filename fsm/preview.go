package fsm

import "fmt"

// Preview returns a view in which some operations have been applied, as if they were the next entry. The state does not change. The caller
// must Close the view.
//
// It applies only the operations on secrets, and on records that no lease owns. Only reads by key see them: an iterator yields the keys
// of v. The revisions of changed rows are not committed, so they must not be cached.
func (v *View) Preview(operations []Operation) (*View, error) {
	t := newTx(nil, v.shared.meta, 0, v.shared.cache)
	t.before = cachedRows{v.shared.view, v.shared.cache, v.Index()}
	t.enter(v.Index()+1, v.shared.meta.Term, v.Time())
	for i := range operations {
		op := &operations[i]
		if !isPreviewed(op) {
			continue
		}
		reason, err := t.do(op)
		if err != nil {
			return nil, err
		}
		if t.err != nil {
			return nil, t.err
		}
		if reason != RefusedNone {
			return nil, fmt.Errorf("the state machine would reject operation %d: %v", i, reason)
		}
	}
	preview := v.Fork()
	preview.rows.from = changedRows{t.staged, t.before}
	return preview, nil
}

// Fork returns another view of the same state, whose iterations do not count as walks of v. The caller must Close it.
func (v *View) Fork() *View {
	m := v.shared.machine
	m.mu.Lock()
	defer m.mu.Unlock()
	v.shared.refs++
	return &View{shared: v.shared, rows: v.rows, check: v.check}
}

func isPreviewed(op *Operation) bool {
	switch op.Kind {
	case OpAppendVersion, OpDeleteVersions, OpUndeleteVersions, OpDestroyVersions, OpPurgeSecret, OpSetLimits, OpDeleteRecord:
		return true
	case OpPutRecord:
		return op.Lease == nil
	}
	return false
}

// changedRows reads changes that are not stored before the rows that are.
type changedRows struct {
	changes map[string][]byte // nil: deleted
	stored  getter
}

func (c changedRows) Get(key []byte) ([]byte, bool, error) {
	if row, changed := c.changes[string(key)]; changed {
		return row, row != nil, nil
	}
	return c.stored.Get(key)
}
