package fsm

import "io"

// HashInterval is the spacing, in Raft indexes, of the state hashes that a
// machine remembers for comparison between replicas.
const HashInterval = 1024

// A LogEntry is a Raft log entry to apply. Data holds an encoded Entry. It is empty for Raft's own entries (no-ops, configuration
// changes), which only advance the applied index.
type LogEntry struct {
	Index, Term uint64
	Data        []byte
	// Nonce is a random number that the leader gave the entry, or 0. The first entry of each term has one.
	Nonce uint64
	// Members has the ids of the members, without read replicas, if the entry changes the configuration. Otherwise it is nil.
	Members []string
	// Exclusive marks the entry of a recovery or a forced promotion. It also removes the nodes that joined in entries which are lost.
	Exclusive bool
}

// A Snapshot is a stable image of the whole state at Index. It stays readable while later entries are applied. The caller must
// Close it.
type Snapshot interface {
	Index() uint64
	// Term is that of the entry at Index.
	Term() uint64
	// WriteTo streams the image in the snapshot format. It writes the same bytes each time.
	io.WriterTo
	Close() error
}

// StateHash is a digest of the contents of all tables at an index. Machines
// that applied the same log have equal hashes at equal indexes.
type StateHash [32]byte
