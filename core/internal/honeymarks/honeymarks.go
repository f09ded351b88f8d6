// Package honeymarks tells the request path which secrets are honeytokens. The request path records each read of one in
// the usage journal, from which the leader raises the alert.
package honeymarks

import (
	"errors"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	"github.com/conclave-secrets/conclave/seal"
)

// A Cache has a node's copy of the list of honeytokens. The zero value is ready to use, and it is safe for concurrent use.
type Cache struct{ marks atomic.Pointer[honeyMarks] }

// In returns the names of a mount's honeytokens, or nil. Callers must not change the result.
func (h *Cache) In(t *txn.Tx, mount string) (map[string]bool, error) {
	marks, err := h.load(t)
	if err != nil && (errors.As(err, new(*seal.AuthenticationError)) || errors.As(err, new(*seal.UnknownKeyError)) || errors.Is(err, seal.ErrFormat)) {
		return nil, nil // a damaged mark must not fail every read; the leader reads the same record, and logs the error
	}
	if err != nil {
		return nil, err
	}
	return marks.names[mount], nil
}

// honeyMarks has the names of the honeytokens by mount id, and the revision of the alerts' key space at which they were read.
type honeyMarks struct {
	revision fsm.Revision
	names    map[string]map[string]bool
}

// load returns the honeytokens as of the transaction's view. It reads them again only if they may have changed.
func (h *Cache) load(t *txn.Tx) (*honeyMarks, error) {
	revision, err := t.View.SpaceRevision(txn.SpaceAlert)
	if err != nil {
		return nil, err
	}
	return memo.AtRevision(&h.marks, revision, func(m *honeyMarks) fsm.Revision { return m.revision },
		func() (*honeyMarks, error) { return readHoneyMarks(t, revision) })
}

func readHoneyMarks(t *txn.Tx, revision fsm.Revision) (*honeyMarks, error) {
	all, err := alerts.AllHoney(t)
	if err != nil {
		return nil, err
	}
	m := &honeyMarks{revision, map[string]map[string]bool{}}
	for _, mark := range all {
		if m.names[mark.Mount] == nil {
			m.names[mark.Mount] = map[string]bool{}
		}
		m.names[mark.Mount][mark.Name] = true
	}
	return m, nil
}
