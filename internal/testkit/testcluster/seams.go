package testcluster

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/peers"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// Seams are the hooks between packages at which a test can inject a bug that a checker must find. A nil hook changes nothing.
// Each is called once per process.
type Seams struct {
	// Ledger wraps the replicated state for the request pipeline.
	Ledger func(*Process, core.Ledger) core.Ledger
	// Machine wraps the state machine, below the Witness.
	Machine func(*Replica, cluster.Machine) cluster.Machine
	// Transport wraps the network, above the Witness.
	Transport func(*Process, cluster.Transport) cluster.Transport
	// Clock wraps the Raft node's clock.
	Clock func(cluster.Clock) cluster.Clock
	// Log wraps the in-memory storage under the Raft log.
	Log func(*raftlog.Memory) raftlog.Inner
	// State wraps the state store's file system.
	State func(vfs.FS) vfs.FS
	// Repair changes an entry that was fetched to replace a corrupt one.
	Repair func(*raft.Log) *raft.Log
	// Unsigned disables the state machine's signature checks.
	Unsigned bool
	// Unfenced lets a fenced node keep its keys.
	Unfenced bool
	// Recorder wraps the audit log.
	Recorder func(core.Recorder) core.Recorder
	// Peers changes the peer-unseal configuration of a node or an attacker.
	Peers func(*peers.Node)
	// Crash damages the log at a power cut, like a disk that ignores fsync.
	Crash func(*raftlog.Memory)
}

// Nobodys is a key space that the product does not use.
const Nobodys fsm.Space = 0x7e

// ChangedBatches is a ledger for Seams.Ledger that modifies proposed batches. Change owns the batch's two slices, but not what
// they point to.
type ChangedBatches struct {
	core.Ledger
	Change func(*fsm.Batch)
}

// Propose implements core.Ledger.
func (l ChangedBatches) Propose(ctx context.Context, b *fsm.Batch) (fsm.Result, error) {
	c := *b
	c.Guards, c.Operations = slices.Clone(b.Guards), slices.Clone(b.Operations)
	l.Change(&c)
	if len(c.Operations) == 0 { // a batch must do something
		c.Operations = []fsm.Operation{{Kind: fsm.OpDeleteRecord, Key: fsm.Key{byte(Nobodys)}}}
	}
	return l.Ledger.Propose(ctx, &c)
}

// A Trail is a node's in-memory audit log across restarts. It records only which entries exist. Safe for concurrent use.
type Trail struct {
	mu    sync.Mutex
	kinds map[string][]audit.Type // by request; guarded by mu
	asked map[string]int          // requests for the keys, by caller, address and outcome; guarded by mu
	count int                     // guarded by mu
}

func newTrail() *Trail { return &Trail{kinds: map[string][]audit.Type{}, asked: map[string]int{}} }

// Append implements core.Recorder.
func (t *Trail) Append(_ context.Context, e *audit.Entry) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.kinds[e.RequestID] = append(t.kinds[e.RequestID], e.Type)
	t.count++
	if e.Type != audit.TypeRequest && strings.HasPrefix(e.Path, "sys/peer-unseal/grant/") {
		t.asked[fmt.Sprint(e.Auth.DisplayName, " ", e.Remote, " ", e.Outcome)]++
	}
	return nil
}

// Close implements core.Recorder. The records are kept for the next process.
func (t *Trail) Close() error { return nil }

// Answered reports whether a request's response was audited.
func (t *Trail) Answered(request string) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(t.kinds[request], audit.TypeResponse) || slices.Contains(t.kinds[request], audit.TypeAccess)
}

// Records returns the number of records.
func (t *Trail) Records() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.count
}

// KeyRequests returns how many key requests were audited as "CALLER ADDRESS OUTCOME".
func (t *Trail) KeyRequests(as string) int {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.asked[as]
}
