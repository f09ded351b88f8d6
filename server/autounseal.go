package server

import (
	"log/slog"

	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/auto"
	"github.com/conclave-secrets/conclave/seal/auto/providers"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// copyFile holds the copies of the root key for auto-unseal; see package auto.
const copyFile = "unseal.json"

// newAutoUnsealer returns what unseals a restarted node with the configured providers.
func newAutoUnsealer(cfg Config) *auto.Opener {
	all, _ := cfg.Unseal.providers() // validate has rejected invalid settings
	return auto.NewOpener(auto.Options{
		Disk: dataFile{cfg.DataDir, copyFile}, Providers: all, NoCopies: cfg.Unseal.PeersOnly, Interval: cfg.Unseal.checkInterval(),
	})
}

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

// unsealTarget adapts unsealing to auto.Node.
type unsealTarget struct{ u *unsealCoordinator }

func (o unsealTarget) ID() string                      { return o.u.nodeID }
func (o unsealTarget) Logger() *slog.Logger            { return o.u.logger }
func (o unsealTarget) Removed() bool                   { return o.u.node.Dismissed() }
func (o unsealTarget) Barrier() (*seal.Barrier, error) { return o.u.gate.Barrier() }

func (o unsealTarget) SealConfig() (seal.Config, bool, error) {
	cfg, ok, err := appliedSealConfig(o.u.machine)
	return cfg, ok && !o.u.node.Fenced(), err
}

func (o unsealTarget) Open(cfg seal.Config, k *seal.Keyring) error { return o.u.gate.Open(cfg, k) }
