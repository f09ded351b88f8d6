package fsm

import (
	"encoding/binary"
	"fmt"
	"time"
)

// The tables share one ordered map. The first byte of a row's key is its table:
//
//	m                                   meta: applied index and term, cluster time, …
//	r  KEY                              record
//	R  len(LEASE) LEASE KEY             records by owning lease
//	w  SPACE                            revision of the last write in a record space
//	h  KEY                              secret head
//	v  len(KEY) KEY number              secret version
//	l  ID                               lease
//	x  expiry ID                        leases by expiry
//	o  len(OWNER) OWNER ID              leases by owner
//	g  len(GROUP) GROUP ID              leases by group
//	e  len(EFFECT) EFFECT ID            leases that await revocation in an external system
//	n  TALLY                            how many leases of a tally are alive, or the bytes of its records
//	N  EFFECT                           the number of its leases in e
//	q  serial                           lease cascades that later entries must continue
//	s  SESSION                          session
//	S  SESSION index                    an entry's results for a session
//	k                                   the keys that are trusted to sign changes
//	c  NAME                             removed nodes; the beginnings of terms
//
// Lengths are two bytes, numbers eight, both big-endian, so that byte order is
// numeric order.
const (
	tableMeta          = 'm'
	tableRecord        = 'r'
	tableRecordByLease = 'R'
	tableSpace         = 'w'
	tableHead          = 'h'
	tableVersion       = 'v'
	tableLease         = 'l'
	tableByExpiry      = 'x'
	tableByOwner       = 'o'
	tableByGroup       = 'g'
	tableByEffect      = 'e'
	tableTally         = 'n'
	tableUndone        = 'N'
	tableQueue         = 'q'
	tableSession       = 's'
	tableAnswers       = 'S'
	tableTrust         = 'k'
	tableConsensus     = 'c'
)

// key builds a row key of a table from parts.
func key(table byte, parts ...[]byte) []byte {
	n := 1
	for _, p := range parts {
		n += len(p)
	}
	k := make([]byte, 1, n)
	k[0] = table
	for _, p := range parts {
		k = append(k, p...)
	}
	return k
}

// counted returns k with a length prefix.
func counted(k Key) []byte {
	return append(binary.BigEndian.AppendUint16(make([]byte, 0, 2+len(k)), uint16(len(k))), k...)
}

func number(n uint64) []byte { return binary.BigEndian.AppendUint64(nil, n) }

func recordKey(k Key) []byte                  { return key(tableRecord, k) }
func recordByLeaseKey(lease, k Key) []byte    { return key(tableRecordByLease, counted(lease), k) }
func spaceKey(s Space) []byte                 { return []byte{tableSpace, byte(s)} }
func headKey(k Key) []byte                    { return key(tableHead, k) }
func versionKey(k Key, n uint64) []byte       { return key(tableVersion, counted(k), number(n)) }
func leaseKey(id Key) []byte                  { return key(tableLease, id) }
func expiryKey(at LogTime, id Key) []byte     { return key(tableByExpiry, number(uint64(at)), id) }
func ownerKey(owner, id Key) []byte           { return key(tableByOwner, counted(owner), id) }
func groupKey(group, id Key) []byte           { return key(tableByGroup, counted(group), id) }
func effectKey(effect, id Key) []byte         { return key(tableByEffect, counted(effect), id) }
func tallyKey(tally Key) []byte               { return key(tableTally, tally) }
func undoneKey(effect Key) []byte             { return key(tableUndone, effect) }
func queueKey(serial uint64) []byte           { return key(tableQueue, number(serial)) }
func sessionKey(s SessionID) []byte           { return key(tableSession, s[:]) }
func answersKey(s SessionID, i uint64) []byte { return key(tableAnswers, s[:], number(i)) }

// Limits of a batch. They bound the cost of one entry, and the proposing node checks them with ValidateBatch first.
const (
	MaxValueSize   = 17 << 20 // bytes of one encrypted value; see ValueLimit
	MaxBatchSize   = 20 << 20 // bytes of an encoded batch; see BatchLimit
	MaxGuards      = 1024     // see GuardLimit
	MaxOperations  = 256
	MaxNumbers     = 1024 // version numbers in one operation
	MaxGroups      = 16   // groups of one lease
	MaxLeaseDepth  = 32   // owners above a lease
	MaxKeep        = 10_000
	DefaultKeep    = 10 // versions kept unless a secret sets its own limit
	MaxGuardedKeys = 10_000
	MaxTTL         = 100 * 365 * 24 * time.Hour // of a lease or a version
)

func checkKey(k Key) error {
	if len(k) == 0 || len(k) > MaxKeySize {
		return fmt.Errorf("key of %d bytes is outside 1..%d", len(k), MaxKeySize)
	}
	return nil
}

// The limits of the first release: its state machines reject larger values, and its leaders larger batches.
const (
	firstValueSize = 4 << 20
	firstBatchSize = 4 << 20
)

// ValueLimit bounds one encrypted value in a cluster at level, in bytes.
func ValueLimit(level uint64) int {
	if level < levelLargeValues {
		return firstValueSize
	}
	return MaxValueSize
}

// BatchLimit bounds an encoded batch in a cluster at level, in bytes.
func BatchLimit(level uint64) int {
	if level < levelLargeValues {
		return firstBatchSize
	}
	return MaxBatchSize
}

// GuardLimit bounds the guards of a batch in a cluster at level. A certificate login may read 512 records.
func GuardLimit(level uint64) int {
	if level < LevelRevocation {
		return 256
	}
	return MaxGuards
}

// A TooLargeError means that a batch exceeds the cluster's limit. It matches ErrNotDone.
type TooLargeError struct {
	Bytes, Limit int
}

func (e *TooLargeError) Error() string {
	return fmt.Sprintf("a change of %d bytes exceeds the cluster's limit of %d", e.Bytes, e.Limit)
}

// Unwrap makes the error ErrNotDone.
func (e *TooLargeError) Unwrap() error { return ErrNotDone }

// Growing reports whether the limit will rise once all nodes run this version.
func (e *TooLargeError) Growing() bool { return e.Limit < MaxBatchSize }
