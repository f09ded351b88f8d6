package fsm

import (
	"errors"
	"fmt"
	"math"
	"time"
)

// A Key names a record, a secret or a lease. Its bytes are opaque here: the barrier has blinded the user's name for it. The first
// byte is the key's Space; a key is at least one and at most MaxKeySize bytes long.
type Key = []byte

// MaxKeySize bounds a key, in bytes. A path of MaxPathSize user bytes fits
// with room for the 16 bytes of blinding that each segment costs.
const MaxKeySize = 8 << 10

// A Space is the first byte of a key and groups the keys that change together
// (all policies, all mounts), so that one guard can watch the whole group. See
// GuardSpaceUnchanged.
type Space byte

// Revision is the Raft index of the entry that wrote something. 0 means that
// it never existed. Two batches in one entry share a revision; no view exists
// between them, so no guard can tell them apart wrongly.
type Revision = uint64

// LogTime is cluster time, the replicated clock: nanoseconds since the Unix epoch, stamped into each entry by the leader. It
// never runs backwards.
type LogTime int64

// Time converts t to a time.Time in UTC, for display.
func (t LogTime) Time() time.Time { return time.Unix(0, int64(t)).UTC() }

// Add returns the cluster time d later.
func (t LogTime) Add(d time.Duration) LogTime { return t + LogTime(d) }

// A SessionID identifies a proposer for the lifetime of its process.
type SessionID [16]byte

// A Batch is the only thing that changes the state: guards (preconditions) that must all hold, and operations that are applied
// atomically. It has a sequence number within its session, so that a batch that is proposed twice is applied once.
type Batch struct {
	Session  SessionID
	Sequence uint64 // 1, 2, 3, … in the session; 0 only together with OpOpenSession
	// Answered says that the proposer has the results of all lower sequence numbers, so that the state machine may discard them.
	Answered uint64

	Guards     []Guard
	Operations []Operation
}

// GuardKind says what a Guard compares.
type GuardKind uint8

const (
	// GuardRecord holds while the record Key is at Revision (0: absent).
	GuardRecord GuardKind = 1
	// GuardRange holds while exactly Count records have keys that start with Key, and Revision is the highest revision among them.
	GuardRange GuardKind = 2
	// GuardSpaceUnchanged holds while no record in the space Key[0] was
	// written or deleted after Revision.
	GuardSpaceUnchanged GuardKind = 3
	// GuardHead holds while the secret Key is at current version Number and
	// its head was last written at Revision (0 and 0: absent). With Revision 0
	// and Number > 0 only the number is compared.
	GuardHead GuardKind = 4
	// GuardLease holds while the lease Key is at generation Number and in State, and cluster time has not reached its expiry.
	GuardLease GuardKind = 5
	// GuardLeaseAbsent holds while no lease has the id Key.
	GuardLeaseAbsent GuardKind = 6
	// GuardBefore holds while cluster time has not reached Number. Key only labels the guard.
	GuardBefore GuardKind = 7
	// GuardTally holds while the counter Key is below Number, so that a batch with this guard and one grant cannot exceed Number
	// valid leases. A counter of records has their bytes.
	GuardTally GuardKind = 8
)

// A Guard is one precondition of a batch. Which fields apply depends on Kind.
type Guard struct {
	Kind     GuardKind
	Key      Key
	Revision Revision
	Number   uint64
	State    LeaseState
}

// OperationKind says what an Operation does. A state machine that finds an unknown kind halts and reports the index.
type OperationKind uint8

const (
	// OpPutRecord writes Value at Key; Lease, when set, owns the record. Tally, when set, includes its RecordSize
	// until it is replaced or removed (LevelRecordTallies).
	OpPutRecord OperationKind = 1
	// OpDeleteRecord removes Key. Removing a missing record is not an error.
	OpDeleteRecord OperationKind = 2

	// OpAppendVersion adds version Number to the secret Key. Number must be the current version plus one (a GuardHead ensures that),
	// because the value's encryption is bound to its number. With TTL > 0 the version expires, by cluster time.
	OpAppendVersion OperationKind = 10
	// OpDeleteVersions soft-deletes the versions Numbers of Key.
	OpDeleteVersions OperationKind = 11
	// OpUndeleteVersions undeletes versions: permanently, or for TTL from now (LevelRestoreFor).
	OpUndeleteVersions OperationKind = 12
	// OpDestroyVersions permanently removes the values of the versions Numbers.
	OpDestroyVersions OperationKind = 13
	// OpPurgeSecret removes Key with its head and every version.
	OpPurgeSecret OperationKind = 14
	// OpSetLimits sets how many versions Key keeps (Number; 0: the default).
	OpSetLimits OperationKind = 15

	// OpGrantLease creates the lease Key with TTL and MaxTTL, owned by the
	// lease Lease (may be empty), in Groups, carrying Value, and counted for Tally
	// (may be empty) while it is alive. State is LeaseActive, or LeasePending for a
	// lease with an Effect.
	OpGrantLease OperationKind = 20
	// OpRenewLease sets the expiry of Key to TTL from now, within its maximum,
	// and adds one to its generation.
	OpRenewLease OperationKind = 21
	// OpConfirmLease makes the pending lease Key active. A Value replaces the payload. A positive MaxTTL sets the maximum, counted
	// from now. A positive TTL then sets the expiry to TTL from now, within that maximum.
	OpConfirmLease OperationKind = 22
	// OpRevokeLease revokes Key. A lease with an external effect stays in the state revoking until OpEndLease.
	OpRevokeLease OperationKind = 23
	// OpEndLease removes the revoking lease Key, once its external effect is undone. If rows that it owned are still queued for
	// deletion, the lease is removed after them.
	OpEndLease OperationKind = 24
	// OpRevokeGroup revokes every lease in the group Key, a limited number per entry, continuing in later entries until none is
	// left. Leases granted by later entries are spared; those granted in the same entry, even by a later batch or operation, are
	// not.
	OpRevokeGroup OperationKind = 25
	// OpRevokePrefix is like OpRevokeGroup, for every lease whose id starts with Key.
	OpRevokePrefix OperationKind = 27
	// OpReleaseLease revokes Key at once, and orphans the leases that it owns. It is rejected for a lease with an external effect,
	// and for an invalid lease, whose children may already be doomed by its owners.
	OpReleaseLease OperationKind = 28
	// OpPurgePrefix removes every record and secret whose key starts with Key, a limited number of rows per entry, continuing in
	// later entries until none is left. Nothing may be written there afterwards.
	OpPurgePrefix OperationKind = 29
	// OpExpireLeases expires up to Number leases whose time has passed, and continues the cascading deletions of earlier entries.
	OpExpireLeases OperationKind = 26

	// OpOpenSession creates the batch's Session. Number is the cluster time at which the proposer created it, which protects signed
	// changes against replay.
	OpOpenSession OperationKind = 30
	// OpCloseSession removes the batch's Session.
	OpCloseSession OperationKind = 31
	// OpSetFeatureLevel raises the cluster's feature level to Number. Value names the
	// version that proposes it, for nodes that do not know the level.
	OpSetFeatureLevel OperationKind = 32
	// OpTrustKey trusts the signing key with the public key Value and the number Number, which must be higher than the last
	// (bundle.go). From then on, only signed changes are accepted.
	OpTrustKey OperationKind = 33
	// OpRestore replaces the whole state with the snapshot that is stored in Number chunks under Key (restore.go). Value says what
	// is kept (EncodeStaying). The batch's later operations apply to the new state; they may write and delete records and grant
	// leases, all without owners.
	OpRestore OperationKind = 34
	// OpResealRecord, OpResealVersion and OpResealLease replace a row's value with the re-encrypted Value, and change nothing else
	// (reseal.go). Number is the row's revision. For a version, Number is the version, and Numbers has the revision.
	OpResealRecord  OperationKind = 35
	OpResealVersion OperationKind = 36
	OpResealLease   OperationKind = 37
	// OpTrustOnly is OpTrustKey that also distrusts all older keys. It may repeat the newest key. It has no effect if no key is
	// trusted yet.
	OpTrustOnly OperationKind = 38
)

// An Operation is one change in a batch. Which fields apply depends on Kind.
type Operation struct {
	Kind    OperationKind
	Key     Key
	Value   []byte
	Lease   Key
	Number  uint64
	Numbers []uint64
	TTL     time.Duration
	MaxTTL  time.Duration
	Groups  []Key
	State   LeaseState
	// Effect names the external system in which a lease has an effect, which must be undone before the lease is removed. nil: it has
	// none.
	Effect Key
	Tally  Key
}

// LeaseState is the lifecycle state of a lease.
type LeaseState uint8

const (
	// LeasePending: the intent is committed, and the external effect may or may not exist.
	LeasePending LeaseState = 1
	// LeaseActive: usable until it expires or is revoked.
	LeaseActive LeaseState = 2
	// LeaseRevoking: no longer usable; waits until the external effect is undone.
	LeaseRevoking LeaseState = 3
	// LeaseEnding: no longer usable; what it owns is being removed.
	LeaseEnding LeaseState = 4
	// LeaseReleasing: no longer usable; its records are being removed, and the leases that it owns are orphaned.
	LeaseReleasing LeaseState = 5
)

func (s LeaseState) String() string {
	switch s {
	case LeasePending:
		return "pending"
	case LeaseActive:
		return "active"
	case LeaseRevoking:
		return "revoking"
	case LeaseEnding:
		return "ending"
	case LeaseReleasing:
		return "releasing"
	}
	return fmt.Sprintf("LeaseState(%d)", uint8(s))
}

// ResultCode is the outcome of a batch.
type ResultCode uint8

const (
	// Applied: every guard held and every operation was done.
	Applied ResultCode = 1
	// Conflict: guard number Result.Guard failed; nothing was done.
	Conflict ResultCode = 2
	// Refused: an operation is impossible in this state (Result.Reason says why); nothing was done.
	Refused ResultCode = 3
	// SessionUnknown: the session has expired or never existed. This entry did nothing, but an earlier proposal of the same batch
	// may have been applied.
	SessionUnknown ResultCode = 4
	// Forgotten: the result of this sequence number was discarded, because the proposer had acknowledged it.
	Forgotten ResultCode = 5
)

// RefusedReason says why a batch was Refused.
type RefusedReason uint8

const (
	RefusedNone           RefusedReason = 0
	RefusedVersionUnknown RefusedReason = 1 // no such version of the secret
	RefusedSecretUnknown  RefusedReason = 2 // no such secret
	RefusedLeaseUnknown   RefusedReason = 3 // no such lease, or it has expired or was revoked
	RefusedLeaseExists    RefusedReason = 4
	RefusedLeaseState     RefusedReason = 5 // the lease's state or depth does not allow this
	RefusedLeaseExpired   RefusedReason = 6 // reserved: a renewal is capped at the maximum, and one after that finds no lease
	RefusedMalformed      RefusedReason = 7 // the operation is invalid; a bug in the proposer
	// RefusedSequenceWindow: the session has too many unacknowledged sequence numbers. This is the only result that is not stored,
	// so the same batch may still be applied if it arrives again. Proposers use a smaller window.
	RefusedSequenceWindow RefusedReason = 8
	RefusedDestroyed      RefusedReason = 9 // the version was destroyed
	// RefusedUnsigned: the batch is not signed with a trusted key. It was never applied, and can be resent with a signature.
	RefusedUnsigned RefusedReason = 10
	// RefusedOldSession: the opening is too old, because a session that was opened after it has already been removed.
	RefusedOldSession RefusedReason = 11
	// RefusedOlderSeal: the seal configuration lacks keys that the current one has.
	RefusedOlderSeal RefusedReason = 12
)

func (r RefusedReason) String() string {
	switch r {
	case RefusedVersionUnknown:
		return "no such version"
	case RefusedSecretUnknown:
		return "no such secret"
	case RefusedLeaseUnknown:
		return "no such lease"
	case RefusedLeaseExists:
		return "the lease exists already"
	case RefusedLeaseState:
		return "the lease is in another state"
	case RefusedLeaseExpired:
		return "the lease is at its maximum"
	case RefusedMalformed:
		return "malformed operation"
	case RefusedSequenceWindow:
		return "too many unanswered batches in the session"
	case RefusedDestroyed:
		return "the version is destroyed"
	case RefusedUnsigned:
		return "the change is not signed with a key of this cluster"
	case RefusedOldSession:
		return "the session was opened too long ago"
	case RefusedOlderSeal:
		return "the seal configuration is older than the current one"
	}
	return fmt.Sprintf("RefusedReason(%d)", uint8(r))
}

// A Result is the state machine's result for one batch. A duplicate of the batch gets the same Result.
type Result struct {
	Code   ResultCode
	Index  uint64  // the Raft index of the entry that applied it
	Time   LogTime // cluster time at that entry
	Guard  int     // Conflict: which guard failed
	Reason RefusedReason
}

// An Entry is the payload of one Raft log entry: the leader's timestamp and the batches that were queued, each encoded on its own
// or in a Bundle.
type Entry struct {
	Time    LogTime
	Batches [][]byte
}

// The outcome of a proposal is one of three: done (a Result and no error), not
// done (an error that is ErrNotDone), or unknown (an error that is ErrUnknown).
// An error that is neither is a bug.
var (
	// ErrNotDone: the batch was never and will never be applied.
	ErrNotDone = errors.New("not done")
	// ErrUnknown: the batch may have been applied, or may yet be. Proposing it
	// again under its idempotency key resolves it.
	ErrUnknown = errors.New("outcome unknown")
	// ErrNoRoom: not done, because a disk is too full for even one more entry.
	ErrNoRoom = fmt.Errorf("no space on the disk: %w", ErrNotDone)
	// ErrStopped: the replica has stopped. It says nothing about the outcome of a proposal; a read can be retried on another
	// replica.
	ErrStopped = errors.New("the replica has stopped")
)

// formatCommand1 is the format number, the first byte of every encoded entry and batch.
const formatCommand1 = 0x01

// EstimatedSize estimates the encoded size of b in bytes, without encoding it.
func (b *Batch) EstimatedSize() int {
	size := 64
	for i := range b.Guards {
		size += 16 + len(b.Guards[i].Key)
	}
	for i := range b.Operations {
		o := &b.Operations[i]
		size += 32 + len(o.Key) + len(o.Value) + len(o.Lease) + len(o.Effect) + len(o.Tally) + 9*len(o.Numbers)
		for _, g := range o.Groups {
			size += 4 + len(g)
		}
	}
	return size
}

// EncodeBatch returns b in its durable form. The caller owns the bytes.
func EncodeBatch(b *Batch) []byte {
	w := &packer{append(make([]byte, 0, b.EstimatedSize()), formatCommand1)}
	w.array(batchFields)
	w.bytes(b.Session[:])
	w.uint(b.Sequence)
	w.uint(b.Answered)
	w.list(len(b.Guards), b.Guards == nil)
	for i := range b.Guards {
		b.Guards[i].pack(w)
	}
	w.list(len(b.Operations), b.Operations == nil)
	for i := range b.Operations {
		b.Operations[i].pack(w)
	}
	return w.p
}

func (g *Guard) pack(w *packer) {
	w.array(guardFields)
	w.uint(uint64(g.Kind))
	w.bytes(g.Key)
	w.uint(g.Revision)
	w.uint(g.Number)
	w.uint(uint64(g.State))
}

func (o *Operation) pack(w *packer) {
	w.array(operationFields)
	w.uint(uint64(o.Kind))
	w.bytes(o.Key)
	w.bytes(o.Value)
	w.bytes(o.Lease)
	w.uint(o.Number)
	w.list(len(o.Numbers), o.Numbers == nil)
	for _, n := range o.Numbers {
		w.uint(n)
	}
	w.int(int64(o.TTL))
	w.int(int64(o.MaxTTL))
	w.list(len(o.Groups), o.Groups == nil)
	for _, g := range o.Groups {
		w.bytes(g)
	}
	w.uint(uint64(o.State))
	w.bytes(o.Effect)
	w.bytes(o.Tally)
}

// The number of fields in the structures of format 1. Later formats may have more; see unpacker.fields.
const (
	batchFields     = 5
	guardFields     = 5
	operationFields = 12
	entryFields     = 2
)

// arrayLimits limits the arrays of a batch before anything is allocated for them.
type arrayLimits struct{ guards, operations, numbers, groups int }

var (
	// strictLimits is what ValidateBatch accepts.
	strictLimits = arrayLimits{MaxGuards, MaxOperations, MaxNumbers, MaxGroups}
	// readLimits is what the state machine can decode. They are wider, because a batch that is already in the log must not halt a
	// replica for being large.
	readLimits = arrayLimits{4096, 4096, 4096, 4096}
)

// maxBatchesPerEntry is far above what a leader puts into one entry.
const maxBatchesPerEntry = 1 << 16

// DecodeBatch parses what EncodeBatch wrote. The byte strings of the batch are
// slices of p, which must not change while the batch is in use.
func DecodeBatch(p []byte) (*Batch, error) { return decodeBatch(p, readLimits) }

func decodeBatch(p []byte, limits arrayLimits) (*Batch, error) {
	r, err := openCommand(p)
	if err != nil {
		return nil, fmt.Errorf("decoding batch: %w", err)
	}
	b := &Batch{}
	later := r.fields(batchFields)
	session := r.bytes()
	if len(session) != len(b.Session) {
		r.fail("a session id of %d bytes", len(session))
	}
	copy(b.Session[:], session)
	b.Sequence, b.Answered = r.uint(math.MaxUint64), r.uint(math.MaxUint64)
	if n := r.list(limits.guards); n > 0 {
		b.Guards = make([]Guard, n)
	}
	for i := range b.Guards {
		b.Guards[i].unpack(r)
	}
	if n := r.list(limits.operations); n > 0 {
		b.Operations = make([]Operation, n)
	}
	for i := range b.Operations {
		b.Operations[i].unpack(r, limits)
	}
	r.known(later)
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("decoding batch: %w", err)
	}
	return b, nil
}

func (g *Guard) unpack(r *unpacker) {
	later := r.fields(guardFields)
	g.Kind = GuardKind(r.uint(math.MaxUint8))
	g.Key = r.bytes()
	g.Revision, g.Number = r.uint(math.MaxUint64), r.uint(math.MaxUint64)
	g.State = LeaseState(r.uint(math.MaxUint8))
	r.known(later)
}

func (o *Operation) unpack(r *unpacker, limits arrayLimits) {
	later := r.fields(operationFields)
	o.Kind = OperationKind(r.uint(math.MaxUint8))
	o.Key, o.Value, o.Lease = r.bytes(), r.bytes(), r.bytes()
	o.Number = r.uint(math.MaxUint64)
	if n := r.list(limits.numbers); n > 0 {
		o.Numbers = make([]uint64, n)
	}
	for i := range o.Numbers {
		o.Numbers[i] = r.uint(math.MaxUint64)
	}
	o.TTL, o.MaxTTL = time.Duration(r.int()), time.Duration(r.int())
	if n := r.list(limits.groups); n > 0 {
		o.Groups = make([]Key, n)
	}
	for i := range o.Groups {
		o.Groups[i] = r.bytes()
	}
	o.State, o.Effect, o.Tally = LeaseState(r.uint(math.MaxUint8)), r.bytes(), r.bytes()
	r.known(later)
}

// EncodeEntry returns e in its durable form. The caller owns the bytes.
func EncodeEntry(e *Entry) []byte {
	size := 32
	for _, b := range e.Batches {
		size += 5 + len(b)
	}
	w := &packer{append(make([]byte, 0, size), formatCommand1)}
	w.array(entryFields)
	w.int(int64(e.Time))
	w.list(len(e.Batches), e.Batches == nil)
	for _, b := range e.Batches {
		w.bytes(b)
	}
	return w.p
}

// DecodeEntry parses what EncodeEntry wrote. The batches are slices of p, which
// must not change while the entry is in use.
func DecodeEntry(p []byte) (*Entry, error) {
	r, err := openCommand(p)
	if err != nil {
		return nil, fmt.Errorf("decoding entry: %w", err)
	}
	e := &Entry{}
	later := r.fields(entryFields)
	e.Time = LogTime(r.int())
	if n := r.list(maxBatchesPerEntry); n > 0 {
		e.Batches = make([][]byte, n)
	}
	for i := range e.Batches {
		e.Batches[i] = r.bytes()
	}
	r.known(later)
	if err := r.end(); err != nil {
		return nil, fmt.Errorf("decoding entry: %w", err)
	}
	return e, nil
}

// openCommand checks the format of an encoded entry or batch.
func openCommand(p []byte) (*unpacker, error) {
	if len(p) == 0 {
		return nil, fmt.Errorf("%w: it is empty", errEncoding)
	}
	if p[0] != formatCommand1 {
		return nil, fmt.Errorf("format %d is unknown to this version", p[0])
	}
	return &unpacker{p: p[1:]}, nil
}
