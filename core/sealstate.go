package core

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/leaked"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/people"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/ruling"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/cached"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/scan/match/kept"
	"github.com/conclave-secrets/conclave/seal"
)

// Gate is the seal state of a node. It holds the keys while the node is unsealed, and collects key shares while it is sealed.
// Safe for concurrent use.
type Gate struct {
	rand io.Reader

	catalog Catalog
	// openLog opens the audit log. It needs the keys. nil: there is no log.
	openLog func(*seal.Barrier) (Recorder, error)

	// keys is nil while the node is sealed. A request in flight keeps the keys that it started with; once they are wiped, the
	// barrier returns seal.ErrSealed.
	keys atomic.Pointer[keys]

	mu             sync.Mutex // guards the fields below, so shares are processed one at a time
	unsealer       *seal.Unsealer
	config         seal.Config
	shareProviders map[string]bool // hosts that have sent a valid share since the last reset
	refusal        func() error    // see RefuseWhile
}

// keys is everything that exists only while a node is unsealed.
type keys struct {
	barrier     *seal.Barrier
	followed    *atomic.Uint64 // revision of the seal configuration that the barrier last adopted
	directory   *mounts.Directory
	people      *people.Cache
	lists       *rights.Cache
	bounds      *quotas.Cache
	tokens      *tokens.Known
	kept        *kept.Memory
	rules       ruling.Cache
	uses        *usage.Gatherer
	honey       honeytokens
	records     cached.Cache
	leaked      leaked.Cache
	connections connection.Pool
	memories    memo.ByType // see Remembered
	recorder    Recorder    // nil: there is no audit log
}

// NewGate returns a sealed Gate. catalog lists the types that can be mounted. openLog, unless nil, opens the audit log on each
// unseal; if it fails, the node stays sealed.
func NewGate(rand io.Reader, catalog Catalog, openLog func(*seal.Barrier) (Recorder, error)) *Gate {
	return &Gate{rand: rand, catalog: catalog, openLog: openLog}
}

// RefuseWhile makes every way of unsealing fail while refusal returns an error.
func (g *Gate) RefuseWhile(refusal func() error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refusal = refusal
}

// Recorder is the audit log in use. It is nil while the node is sealed or if it has no log.
func (g *Gate) Recorder() Recorder {
	if k := g.keys.Load(); k != nil {
		return k.recorder
	}
	return nil
}

// AuditHead returns the head of the audit log in use. ok is false if there is none.
func (g *Gate) AuditHead() (head audit.Head, ok bool) {
	log, ok := g.Recorder().(interface{ Head() audit.Head })
	if !ok {
		return audit.Head{}, false
	}
	return log.Head(), true
}

func (g *Gate) Sealed() bool { return g.keys.Load() == nil }

// Barrier returns the barrier, or seal.ErrSealed.
func (g *Gate) Barrier() (*seal.Barrier, error) {
	keys, err := g.open()
	if err != nil {
		return nil, err
	}
	return keys.barrier, nil
}

// open returns the keys, or seal.ErrSealed.
func (g *Gate) open() (*keys, error) {
	if k := g.keys.Load(); k != nil {
		return k, nil
	}
	return nil, seal.ErrSealed
}

// Progress returns how many key shares this node has and needs.
func (g *Gate) Progress(cfg seal.Config) seal.Progress {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.Sealed() {
		return seal.Progress{Have: cfg.Threshold(), Need: cfg.Threshold()}
	}
	return g.unsealerFor(cfg).Progress()
}

// unsealerFor returns the unsealer for cfg. It starts a new one after a rekey, and also while there are no shares,
// because a rotation may have changed the keyring in cfg.
func (g *Gate) unsealerFor(cfg seal.Config) *seal.Unsealer {
	if g.unsealer == nil || g.unsealer.Progress().Have == 0 || g.config.Cluster != cfg.Cluster || g.config.Generation != cfg.Generation {
		g.unsealer, g.config, g.shareProviders = seal.NewUnsealer(cfg), cfg, map[string]bool{}
	}
	return g.unsealer
}

// Submit accepts one key share from an address, in any form that shamir.ParseShare reads. The share that reaches the
// threshold unseals the node.
func (g *Gate) Submit(cfg seal.Config, text string, from netip.Addr) (seal.Progress, error) {
	if !g.Sealed() {
		return g.Progress(cfg), nil
	}
	// Verify the share before taking the lock: that takes time, and anyone can send any number of wrong
	// shares.
	share, err := custody.ProvenShare(cfg, text)
	if err != nil {
		return g.Progress(cfg), err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.Sealed() {
		share.Share.Wipe()
		return seal.Progress{Have: cfg.Threshold(), Need: cfg.Threshold()}, nil
	}
	ceremony := g.unsealerFor(cfg)
	if host := auth.Host(from); host != "" {
		g.shareProviders[host] = true
	}
	progress, keyring, err := ceremony.Take(share)
	if err != nil {
		return progress, custody.ExplainShare(err)
	}
	if keyring == nil {
		return progress, nil
	}
	return progress, g.openWith(cfg, keyring)
}

// Open unseals the node with the keyring of cfg, and takes ownership of the keyring. Auto-unseal uses it.
func (g *Gate) Open(cfg seal.Config, keyring *seal.Keyring) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.Sealed() {
		return keyring.Wipe()
	}
	if g.unsealer != nil {
		g.unsealer.Reset()
	}
	return g.openWith(cfg, keyring)
}

// openWith unseals the node. The caller holds g.mu.
func (g *Gate) openWith(cfg seal.Config, keyring *seal.Keyring) error {
	if g.refusal != nil {
		if err := g.refusal(); err != nil {
			return errors.Join(err, keyring.Wipe())
		}
	}
	barrier, err := seal.NewBarrier(g.rand, cfg.Cluster, keyring)
	if err != nil {
		return errors.Join(fmt.Errorf("unsealing: %w", err), keyring.Wipe())
	}
	opened := &keys{barrier: barrier, followed: new(atomic.Uint64), directory: &mounts.Directory{Catalog: g.catalog},
		people: new(people.Cache), lists: new(rights.Cache), bounds: new(quotas.Cache), tokens: new(tokens.Known), kept: kept.NewMemory(),
		uses: new(usage.Gatherer)}
	if g.openLog != nil {
		if opened.recorder, err = g.openLog(barrier); err != nil {
			return errors.Join(fault.Refuse(conclavev1.Reason_REASON_INTERNAL, "the audit log cannot be opened, so the node stays sealed",
				"see the node's log"), err, barrier.Wipe())
		}
	}
	g.wipeEngines() // a request that outlasted the seal may have left something
	g.keys.Store(opened)
	return nil
}

// A secretHolder is an engine that keeps secrets in memory between requests.
type secretHolder interface{ WipeSecrets() }

func (g *Gate) wipeEngines() {
	for _, backend := range g.catalog.Engines {
		if holder, ok := backend.(secretHolder); ok {
			holder.WipeSecrets()
		}
	}
}

// Reset discards the shares submitted so far, and returns their number. Only a key holder may reset, or anyone could keep the
// node sealed. The caller must send a share, or call from an address that has submitted one. Callers on the node's own machine
// may also reset, because they could kill its process anyway.
func (g *Gate) Reset(cfg seal.Config, text string, from netip.Addr) (forgotten int, err error) {
	if text != "" {
		share, err := custody.ProvenShare(cfg, text)
		if err != nil {
			return 0, err
		}
		share.Share.Wipe()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	ceremony := g.unsealerFor(cfg)
	if forgotten = ceremony.Progress().Have; forgotten == 0 {
		return 0, nil
	}
	if text == "" && !from.IsLoopback() && !g.shareProviders[auth.Host(from)] {
		return 0, fault.Denied("only a key holder can reset the unseal progress: send a key share with the reset, " +
			"or reset from an address that has submitted one, or from the node's own machine")
	}
	ceremony.Reset()
	return forgotten, nil
}

// Close seals the node by wiping its keys. Requests in flight fail as sealed.
func (g *Gate) Close() error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.unsealer != nil {
		g.unsealer.Reset()
	}
	if k := g.keys.Swap(nil); k != nil {
		g.wipeEngines()
		err := k.barrier.Wipe()
		if k.recorder != nil {
			err = errors.Join(k.recorder.Close(), err)
		}
		return err
	}
	return nil
}

// A Signer signs this node's proposals with the keys of its Gate. It returns seal.ErrSealed while the node is sealed.
type Signer struct {
	Gate *Gate
	View func() (*fsm.View, error) // returns a view of this node's local state
}

// NewestKey returns the signing key that came with the newest data key.
func (s Signer) NewestKey() (number uint64, public []byte, err error) {
	b, err := s.Gate.Barrier()
	if err != nil {
		return 0, nil, err
	}
	n, public, err := b.SigningKey()
	return uint64(n), public, err
}

// Sign signs message with the key of a number. If this node lacks that key, it adopts the newest keyring first.
func (s Signer) Sign(number uint64, message []byte) ([]byte, error) {
	keys, err := s.Gate.open()
	if err != nil {
		return nil, err
	}
	signature, err := keys.barrier.Sign(uint32(number), message)
	if _, ok := errors.AsType[*seal.UnknownKeyError](err); !ok {
		return signature, err
	}
	if err := s.follow(keys); err != nil {
		return nil, err
	}
	return keys.barrier.Sign(uint32(number), message)
}

func (s Signer) follow(keys *keys) (err error) {
	view, err := s.View()
	if err != nil {
		return err
	}
	defer closeView(view, &err)
	return newTx(view, keys, s.Gate.rand, false).FollowRotation()
}

// Vouch returns a MAC of text: 32 bytes, which the caller owns. Only unsealed nodes of this cluster can compute it, so a node can
// verify what another node has issued. Texts of different kinds never have the same MAC.
func (g *Gate) Vouch(kind, text string) ([]byte, error) {
	barrier, err := g.Barrier()
	if err != nil {
		return nil, fault.Explain(err, false)
	}
	hash, err := barrier.ID("vouch/"+kind, []byte(text))
	if err != nil {
		return nil, fault.Explain(err, false)
	}
	return hash, nil
}
