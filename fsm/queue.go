package fsm

import "fmt"

// Revoking a lease also removes what it owns, which may be a lot, so it has two parts. First, in the batch that requests it, the
// lease changes state; from then on neither it nor anything that it owns is visible (reader.liveLease). Then the queue removes
// what it owns, a limited number of rows in this entry and each following one.
//
// Invariant: every lease in the state ending or releasing has a removal on the queue. One in the state revoking has one too, or
// no longer owns anything. A lease's row is deleted only after everything that it owns. So an id that can be granted again owns
// nothing, and nothing of an earlier lease with that id reappears.

// maxSettlePerEntry bounds the rows that one entry removes from the queue,
// so that a large cascade delays nobody for long.
const maxSettlePerEntry = 256

// queue does the work that may touch any number of rows, a limited part in each entry.
type queue struct{ tx *tx }

// pending is one row of the queue: an unfinished removal.
type pending struct {
	kind  pendingKind
	key   Key      // the lease, the group or the prefix
	limit Revision // for groups and prefixes: only leases granted up to this revision
	after []byte   // for groups and prefixes: where the scan continues
}

type pendingKind uint64

const (
	pendingEnd    pendingKind = 1 // remove what the lease key owns, then the lease
	pendingGroup  pendingKind = 2 // revoke every lease in the group key
	pendingPrefix pendingKind = 3 // revoke every lease whose id starts with key

	pendingPurgeRecords pendingKind = 4 // remove every record whose key starts with key
	pendingPurgeSecrets pendingKind = 5 // the same for secrets
)

func encodePending(p *pending) []byte {
	w := newRow(len(p.key) + len(p.after) + 16)
	w.uint(uint64(p.kind), p.limit)
	w.bytes(p.key)
	w.bytes(p.after)
	return w.p
}

func decodePending(b []byte) (*pending, error) {
	r := openRow(b)
	p := &pending{kind: pendingKind(r.uint()), limit: r.uint(), key: r.bytes(), after: r.bytes()}
	return p, r.end("queue")
}

// beginMany queues an operation that may touch any number of rows. This entry and later ones each do a limited part.
func (q *queue) beginMany(op *Operation) {
	switch op.Kind {
	case OpPurgePrefix:
		q.add(&pending{kind: pendingPurgeRecords, key: op.Key})
		q.add(&pending{kind: pendingPurgeSecrets, key: op.Key})
	case OpRevokeGroup:
		q.add(&pending{kind: pendingGroup, key: op.Key, limit: q.tx.index})
	case OpRevokePrefix:
		q.add(&pending{kind: pendingPrefix, key: op.Key, limit: q.tx.index})
	}
}

func (q *queue) add(p *pending) {
	q.tx.insert(queueKey(q.tx.meta.QueueNext), encodePending(p)) // serial numbers are never reused
	q.tx.meta.QueueNext++
}

// settle expires the leases that are due, if the entry requested that, and works on the queue within the entry's budget.
func (q *queue) settle() {
	if q.tx.expire > 0 {
		q.tx.leases.expireDue(int(q.tx.expire))
	}
	for budget := maxSettlePerEntry; budget > 0 && q.tx.meta.QueueHead < q.tx.meta.QueueNext && q.tx.err == nil; {
		budget -= q.settleOne(budget)
	}
}

// settleOne works on the oldest item of the queue, and returns how many rows that cost, at least one.
func (q *queue) settleOne(budget int) (cost int) {
	at := queueKey(q.tx.meta.QueueHead)
	raw, ok, err := q.tx.Get(at)
	q.tx.note(err)
	if !ok {
		q.tx.note(fmt.Errorf("queue has no item %d", q.tx.meta.QueueHead))
		return budget
	}
	p, err := decodePending(raw)
	q.tx.note(err)
	if err != nil {
		return budget
	}
	var done bool
	switch p.kind {
	case pendingEnd:
		cost, done = q.settleEnd(p.key, budget)
	case pendingGroup:
		cost, done = q.settleWalk(p, key(tableByGroup, counted(p.key)), nil, budget)
	case pendingPrefix:
		cost, done = q.settleWalk(p, []byte{tableLease}, p.key, budget)
	case pendingPurgeRecords:
		cost, done = q.settlePurge(p, tableRecord, budget, q.tx.records.purge)
	case pendingPurgeSecrets:
		cost, done = q.settlePurge(p, tableHead, budget, q.tx.secrets.purgeVersions)
	default:
		q.tx.note(fmt.Errorf("queue item %d has the unknown kind %d", q.tx.meta.QueueHead, p.kind))
	}
	if done {
		q.tx.del(at)
		q.tx.meta.QueueHead++
	} else {
		q.tx.set(at, encodePending(p))
	}
	q.tx.keep()
	return cost + 1
}

// settleEnd removes what the lease id owns, and then the lease itself unless an external effect keeps it. A lease may be queued
// twice: when it is revoked, and when its effect is undone. If the id belongs to a new lease by the second time, that lease is
// left alone.
func (q *queue) settleEnd(id Key, budget int) (cost int, done bool) {
	ending := q.tx.lease(id)
	if ending == nil || ending.State == LeaseActive || ending.State == LeasePending {
		return 0, true
	}
	owned := key(tableRecordByLease, counted(id))
	records := q.tx.collect(owned, nil, budget)
	for _, k := range records {
		if p, ok, err := q.tx.Get(recordKey(k)); ok && err == nil {
			q.tx.records.dropOwned(k, p, id)
		}
		q.tx.removeIndex(recordByLeaseKey(id, k))
	}
	cost = len(records)
	if cost < budget {
		children := q.tx.collect(key(tableByOwner, counted(id)), nil, budget-cost)
		for _, child := range children {
			if l := q.tx.lease(child); l != nil && ending.State == LeaseReleasing {
				l.Owner = nil
				q.tx.leases.put(child, l)
			} else if l != nil {
				q.tx.leases.beginEnd(child, l)
			}
			q.tx.removeIndex(ownerKey(id, child))
		}
		cost += len(children)
	}
	if cost == budget {
		return cost, false // there may be more
	}
	if ending.State != LeaseRevoking {
		q.tx.leases.written = true
		q.tx.del(leaseKey(id))
	}
	return cost, true
}

// settleWalk revokes the next leases of a group or prefix. It scans the index table, within the keys that start with under.
func (q *queue) settleWalk(p *pending, table, under []byte, budget int) (cost int, done bool) {
	ids := q.tx.collect(append(append([]byte(nil), table...), under...), p.after, budget)
	for _, rest := range ids {
		p.after = rest
		id := append(append([]byte(nil), under...), rest...)
		if l := q.tx.lease(id); l != nil && l.Granted <= p.limit {
			q.tx.leases.beginEnd(id, l)
		}
	}
	return len(ids), len(ids) < budget
}

// settlePurge removes the next rows of a table below a prefix. remove deletes one item within the remaining budget, and reports
// whether all of it is gone.
func (q *queue) settlePurge(p *pending, table byte, budget int, remove func(k Key, budget int) (cost int, gone bool)) (cost int, done bool) {
	names := q.tx.collect(key(table, p.key), p.after, budget)
	for i, rest := range names {
		spent, gone := remove(key(p.key[0], p.key[1:], rest), budget-cost)
		cost += spent
		if !gone {
			return cost, false // leave p.after before this key
		}
		p.after = rest
		if cost >= budget {
			return cost, i == len(names)-1 && len(names) < budget
		}
	}
	return cost, len(names) < budget
}
