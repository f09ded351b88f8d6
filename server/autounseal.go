package server

import (
	"context"
	"log/slog"
	"sync"

	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/auto"
	"github.com/conclave-secrets/conclave/seal/auto/providers"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// copyFile holds the copies of the root key for auto-unseal; see package auto.
const copyFile = "unseal.json"

// An autoUnsealer unseals a restarted node with the configured providers.
type autoUnsealer struct {
	opener *auto.Opener
	first  sync.Once
}

func newAutoUnsealer(cfg Config) *autoUnsealer {
	all, _ := cfg.Unseal.providers() // validate has rejected invalid settings
	return &autoUnsealer{opener: auto.NewOpener(auto.Options{
		Disk: dataFile{cfg.DataDir, copyFile}, Providers: all, NoCopies: cfg.Unseal.PeersOnly, Interval: cfg.Unseal.checkInterval(),
	})}
}

// poll unseals a sealed node if it has a copy of the root key, and maintains the copies of an unsealed one. It reports whether it
// unsealed the node. It does not wait for a slow provider, whose result a later poll collects, so ctx must live as long as the
// member.
func (s *autoUnsealer) poll(ctx context.Context, m *member) (opened bool) {
	s.first.Do(func() { go warnOfKeyFiles(m.cfg, m.logger) }) // a key file on a network file system may hang
	return s.opener.Look(ctx, unsealTarget{m})
}

// forget seals the node so that it stays sealed across restarts, until key holders unseal it.
func (s *autoUnsealer) forget(forgetKeys func() error) error { return s.opener.Forget(forgetKeys) }

// stageRootKey stores auto-unseal copies for a rekey that is about to be committed.
func (m *member) stageRootKey(ctx context.Context, next *seal.Barrier) error {
	return m.opener.opener.Stage(ctx, next, m.id.NodeID)
}

// providers returns the last known status of each provider, without calling it.
func (s *autoUnsealer) providers() []auto.Status { return s.opener.Statuses() }

func warnOfKeyFiles(cfg Config, logger *slog.Logger) {
	for _, file := range []string{cfg.Unseal.KeyFile, cfg.Unseal.Providers[providers.Second+auto.KeyFileName]} {
		if file != "" && onOneDisk(file, cfg.DataDir) {
			logger.Warn("unseal.key_file is on the same disk as the data directory, so whoever steals the disk can unseal it; "+
				"move the file to another device", "file", file)
		}
	}
}

// onOneDisk reports whether two files are on the same file system.
func onOneDisk(a, b string) bool {
	same, _ := vfs.SameDisk(a, b) // a missing file counts as being elsewhere
	return same
}

// unsealTarget adapts a member to auto.Node.
type unsealTarget struct{ m *member }

func (o unsealTarget) ID() string                      { return o.m.id.NodeID }
func (o unsealTarget) Logger() *slog.Logger            { return o.m.logger }
func (o unsealTarget) Removed() bool                   { return o.m.node.Dismissed() }
func (o unsealTarget) Barrier() (*seal.Barrier, error) { return o.m.gate.Barrier() }

func (o unsealTarget) SealConfig() (seal.Config, bool, error) {
	cfg, ok, err := o.m.sealConfig()
	return cfg, ok && !o.m.node.Fenced(), err
}

func (o unsealTarget) Open(cfg seal.Config, k *seal.Keyring) error { return o.m.gate.Open(cfg, k) }
