package coretest

import (
	"crypto/rand"
	"maps"
	"net/netip"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/auth/approle"
	"github.com/conclave-secrets/conclave/auth/jwt"
	"github.com/conclave-secrets/conclave/auth/userpass"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/ledgertest"
	"github.com/conclave-secrets/conclave/core/sys"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/cubbyhole"
	"github.com/conclave-secrets/conclave/engine/kv"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/seal"
)

// Harness is an unsealed core on a single-node state machine, with a fake clock and an in-memory audit log.
type Harness struct {
	DiskErr      error              // the error for requests that add data; nil: the disk has space
	FailureLimit int                // failures per second and address; 0: the default
	Storage      core.StorageLimits // of the nodes that NewNode returns
	RemovalWait  time.Duration      // of the same; at first a nanosecond, because most tests run no revoker
	MaxInFlight  int                // of the same; 0: the default
	T            *testing.T
	Ledger       *Ledger
	Pipeline     *core.Pipeline
	Audit        *AuditLog
	Root         core.Caller
	Shares       []string // the threshold is one
	Clock        *ledgertest.Clock
	NewNode      func() *core.Pipeline                 // another unsealed node of the cluster
	Gate         *core.Gate                            // of the last node
	Rand         Rand                                  // shared by all nodes
	Drivers      map[connection.Type]connection.Driver // of all nodes; a test adds those that it needs
	OnCallBatch  func(*fsm.Batch) error                // decides the result of the batch of an external call

	auditDir     string // see RecordToFile
	auditFile    *audit.Log
	auditArchive *auditArchive // see ArchiveAudit
}

// RecordToFile replaces the node with one that has a real audit log, which incidents can search. Audit then gets no entries.
func (o *Harness) RecordToFile() {
	if o.auditDir != "" {
		return
	}
	o.auditDir = o.T.TempDir()
	o.auditArchive = &auditArchive{dir: o.T.TempDir()}
	o.Pipeline = o.NewNode()
	o.T.Cleanup(func() {
		if err := o.auditFile.Close(); err != nil {
			o.T.Error(err)
		}
	})
}

func (o *Harness) openRecorder(b *seal.Barrier) (core.Recorder, error) {
	if o.auditDir == "" {
		return o.Audit, nil
	}
	hash, err := core.AuditHasher(b)
	if err == nil && o.auditFile == nil {
		o.auditFile, err = audit.Open(audit.Options{Path: filepath.Join(o.auditDir, "audit.log"), Node: "n1", Cluster: "c1", Hash: hash,
			Now: o.Now, SyncEvery: time.Minute, Archive: o.auditArchive})
	}
	return o.auditFile, err
}

// InVirtualTime runs a test that uses a Harness in a testing/synctest bubble, where stand-ins are reached in memory.
func InVirtualTime(t *testing.T, test func(*testing.T)) {
	synctest.Test(t, func(t *testing.T) {
		// A revocation that is retried in the background notices only after its pause that the ledger has closed.
		t.Cleanup(func() { time.Sleep(time.Minute) })
		test(t)
	})
}

// New returns a Harness with the kv and cubbyhole engines and the common auth methods.
func New(t *testing.T) *Harness { return NewWith(t, nil) }

// NewWith is like New, and adds backends to the catalog, both as engines and as auth methods.
func NewWith(t *testing.T, more map[string]engine.Backend) *Harness {
	t.Helper()
	catalog := core.Catalog{Engines: map[string]engine.Backend{"system": sys.Backend{}, "kv": kv.Backend{}, "cubbyhole": cubbyhole.Backend{}},
		Auth: map[string]engine.Backend{"token": sys.Tokens{}, "door": OpenAuth{}, "userpass": userpass.New(),
			"approle": approle.Backend{}, "jwt": jwt.New(time.Now)}, Drivers: map[connection.Type]connection.Driver{}}
	maps.Copy(catalog.Engines, more)
	maps.Copy(catalog.Auth, more)
	return NewWithCatalog(t, catalog)
}

// NewWithCatalog returns a Harness with exactly these backends and drivers.
func NewWithCatalog(t *testing.T, catalog core.Catalog) *Harness {
	t.Helper()
	o := &Harness{T: t, Ledger: &Ledger{Ledger: ledgertest.New(t)}, Audit: &AuditLog{}, Clock: &ledgertest.Clock{}, Drivers: catalog.Drivers,
		RemovalWait: time.Nanosecond}
	o.Clock.OnSleep = o.Ledger.Ledger.(*ledgertest.Ledger).Advance
	f, err := core.Found(rand.Reader, time.Unix(1_767_225_600, 0), "n1", catalog, 1, 1, nil)
	if err != nil {
		t.Fatal(err)
	}
	if r, err := o.Ledger.Propose(t.Context(), f.Batch); err != nil || r.Code != fsm.Applied {
		t.Fatalf("founding: %+v %v", r, err)
	}
	o.NewNode = func() *core.Pipeline {
		gate := core.NewGate(&o.Rand, catalog, o.openRecorder)
		if _, err := gate.Submit(f.Config, f.Shares[0], netip.Addr{}); err != nil {
			t.Fatal(err)
		}
		o.Gate = gate
		return core.NewPipeline(core.Options{Gate: gate, Ledger: o.Ledger, Clock: o.Clock, Rand: &o.Rand, Writable: func() error { return o.DiskErr },
			MaxFailures: o.FailureLimit, StorageLimits: o.Storage, RemovalWait: o.RemovalWait, MaxInFlight: o.MaxInFlight})
	}
	o.Pipeline = o.NewNode()
	o.Root, o.Shares = core.Caller{Token: f.RootToken}, f.Shares
	return o
}

// Index returns the applied index.
func (o *Harness) Index() uint64 {
	o.T.Helper()
	index, err := o.Ledger.ReadIndex(o.T.Context())
	if err != nil {
		o.T.Fatal(err)
	}
	return index
}

// Rows counts the stored secrets and records.
func (o *Harness) Rows() (n int) {
	o.T.Helper()
	view, err := o.Ledger.View()
	if err != nil {
		o.T.Fatal(err)
	}
	for _, table := range []fsm.Table{fsm.Records, fsm.Secrets} {
		keys, err := view.Keys(table, nil)
		if err != nil {
			o.T.Fatal(err)
		}
		for keys.Next() {
			n++
		}
		if err := keys.Close(); err != nil {
			o.T.Fatal(err)
		}
	}
	if err := view.Close(); err != nil {
		o.T.Fatal(err)
	}
	return n
}

// Now returns the cluster time. It is safe for concurrent use.
func (o *Harness) Now() time.Time {
	o.T.Helper()
	view, err := o.Ledger.View()
	if err != nil {
		o.T.Error(err)
		return time.Time{}
	}
	now := view.Time().Time()
	if err := view.Close(); err != nil {
		o.T.Error(err)
	}
	return now
}

// RaiseLevel sets the newest feature level.
func (o *Harness) RaiseLevel() {
	o.T.Helper()
	b := &fsm.Batch{Operations: []fsm.Operation{{Kind: fsm.OpSetFeatureLevel, Number: fsm.FeatureLevel}}}
	if r, err := o.Ledger.Propose(o.T.Context(), b); err != nil || r.Code != fsm.Applied {
		o.T.Fatalf("%+v, %v", r, err)
	}
}

// Advance advances the cluster time and the clock of the nodes.
func (o *Harness) Advance(d time.Duration) {
	o.Clock.Advance(d)
	o.Ledger.Ledger.(*ledgertest.Ledger).Advance(d)
}

// State returns the state machine, without the hooks.
func (o *Harness) State() *ledgertest.Ledger { return o.Ledger.Ledger.(*ledgertest.Ledger) }
