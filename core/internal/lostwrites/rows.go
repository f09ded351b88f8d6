package lostwrites

import (
	"bytes"
	"cmp"
	"errors"
	"slices"

	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
)

// A row is the last change of a record or a secret. It is zero for a missing one.
type row struct {
	revision fsm.Revision
	written  fsm.LogTime
	created  fsm.LogTime // 0 for a record, which does not store it
}

func (s state) row(table fsm.Table, key fsm.Key) (row, error) {
	if table == fsm.Secrets {
		h, err := s.View.Head(key)
		if h == nil {
			return row{}, err
		}
		return row{h.Revision, h.Updated, h.Created}, err
	}
	r, err := s.View.Record(key)
	if r == nil {
		return row{}, err
	}
	return row{r.Revision, r.Written, 0}, err
}

func (c *comparison) eachRow(s state, table fsm.Table, prefix fsm.Key, visit func(fsm.Key, row) error) error {
	return txn.Each(s.View, table, prefix, func(key fsm.Key) error {
		if err := c.ctx.Err(); err != nil {
			return err
		}
		r, err := s.row(table, key)
		if err != nil || r.revision == 0 {
			return err
		}
		return visit(slices.Clone(key), r)
	})
}

// sincePromotion reports whether a revision of the live cluster is one that the snapshot cannot know.
func (c *comparison) sincePromotion(r fsm.Revision) bool {
	return r > cmp.Or(c.Shared, c.old.View.Index())
}

// A difference is a row that the old site has changed.
type difference struct {
	key                        fsm.Key
	created, deleted, conflict bool
}

func (d difference) detail() string {
	switch {
	case d.created:
		return "was written, and is missing here"
	case d.deleted:
		return "was deleted"
	}
	return "was changed"
}

func sameKey(key fsm.Key) (fsm.Key, error) { return key, nil }

// eachDifference visits the lost changes below a prefix. liveKey returns the key that a row of the snapshot has in the live cluster.
func (c *comparison) eachDifference(table fsm.Table, prefix fsm.Key, liveKey func(fsm.Key) (fsm.Key, error), visit func(difference) error) error {
	err := c.eachRow(c.old, table, prefix, func(key fsm.Key, old row) error {
		here, err := liveKey(key)
		if err != nil {
			return err
		}
		live, err := c.live.row(table, here)
		conflict, missing := c.sincePromotion(live.revision), live.revision == 0
		if err != nil || old == live || (conflict || missing) && old.written <= c.Replicated {
			return err
		}
		if table == fsm.Records && !missing {
			_, was, errOld := c.old.Read(key)
			_, is, errLive := c.live.Read(here)
			// The time at which a cutoff was written is a part of it.
			if err := errors.Join(errOld, errLive); err != nil || bytes.Equal(was, is) && fsm.Space(key[0]) != txn.SpaceRevoked {
				return err
			}
		}
		deletedHere := missing && old.created != 0 && old.created <= c.Replicated
		return visit(difference{key: key, created: missing, conflict: conflict || deletedHere})
	})
	if err != nil {
		return err
	}
	return c.eachRow(c.live, table, prefix, func(key fsm.Key, live row) error {
		old, err := c.old.row(table, key)
		if err != nil || old.revision != 0 || c.sincePromotion(live.revision) {
			return err
		}
		return visit(difference{key: key, deleted: true})
	})
}
