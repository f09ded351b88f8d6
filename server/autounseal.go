package server

import (
	"context"
	"errors"
	"log/slog"
	"time"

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

// newProviderProbe returns what checks the providers of a node without a cluster. It leaves the data directory alone.
func newProviderProbe(cfg Config) *auto.Opener {
	all, _ := cfg.Unseal.providers() // validate has rejected invalid settings
	return auto.NewOpener(auto.Options{Disk: noCopies{}, Providers: all, NoCopies: true, Interval: cfg.Unseal.checkInterval()})
}

// probeWhileEmpty checks the auto-unseal providers until the node is closed or has a member, which then checks them. So an operator
// learns of a mistake before the node is initialised or joins.
func (n *Node) probeWhileEmpty(nodeID string) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	target := emptyTarget{nodeID, n.logger.With("part", "unseal")}
	look := time.NewTicker(sealPollInterval)
	defer look.Stop()
	for {
		if _, m := n.identityAndMember(); m != nil {
			return
		}
		n.providerProbe.Look(ctx, target)
		select {
		case <-n.closed:
			return
		case <-look.C:
		}
	}
}

// failingProviders returns names and no errors, which may name internal hosts.
func failingProviders(o *auto.Opener) (names []string) {
	for _, p := range o.Statuses() {
		if p.Err != nil {
			names = append(names, p.Name)
		}
	}
	return names
}

// emptyTarget is the auto.Node of a node without a cluster.
type emptyTarget struct {
	nodeID string
	logger *slog.Logger
}

func (o emptyTarget) ID() string                           { return o.nodeID }
func (o emptyTarget) Logger() *slog.Logger                 { return o.logger }
func (emptyTarget) Removed() bool                          { return false }
func (emptyTarget) Barrier() (*seal.Barrier, error)        { return nil, seal.ErrSealed }
func (emptyTarget) SealConfig() (seal.Config, bool, error) { return seal.Config{}, false, nil }
func (emptyTarget) Open(seal.Config, *seal.Keyring) error {
	return errors.New("the node has no cluster")
}

// noCopies is an auto.Disk without a file.
type noCopies struct{}

func (noCopies) Read() ([]byte, error) { return nil, nil }
func (noCopies) Write([]byte) error {
	return errors.New("a node without a cluster has no root key to store")
}
func (noCopies) Remove() error { return nil }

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
