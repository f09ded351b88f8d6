package server

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/auto"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// copyFile has the copy of the root key with which a node opens itself; see package auto.
const copyFile = "unseal.json"

// keeperPatience bounds how long a keeper may take.
const keeperPatience = 10 * time.Second

// A selfOpener opens a node that was restarted. It keeps a copy of the root key on the disk while the node is unsealed, and
// renews it after a rekey. Whoever seals the node on purpose, or removes it, has the copy removed, so that the node stays sealed.
type selfOpener struct {
	keeper auto.Keeper // nil: custodians open the node
	path   string

	mu     sync.Mutex
	copied uint32 // generation of the shares of which the copy is; 0: there is none, or nobody has looked
	barred bool   // the copy could not be removed, and must not be used
	told   string // what the log has said already
}

func newSelfOpener(cfg Config) *selfOpener {
	s := &selfOpener{path: filepath.Join(cfg.DataDir, copyFile)}
	if !cfg.Unseal.PeersOnly {
		s.keeper = cfg.Unseal.keeper()
	}
	return s
}

// look opens a sealed node if there is a copy, and makes one if the node is unsealed. It tells whether it has opened the node.
func (s *selfOpener) look(ctx context.Context, m *member) (opened bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, keeperPatience)
	defer cancel()
	var err error
	switch {
	case s.keeper == nil: // it was once set: the copy is of no use any more
		if !s.barred {
			s.barred = true
			err = s.remove()
		}
	case m.gate.Sealed():
		opened, err = s.open(ctx, m)
	default:
		s.barred = false // custodians have opened the node again
		err = s.keep(ctx, m)
	}
	if err == nil || ctx.Err() != nil && errors.Is(err, context.Canceled) {
		s.told = ""
		return opened
	}
	if err.Error() != s.told {
		s.told = err.Error()
		m.logger.Warn("this node cannot open itself: shares open it", "error", err)
	}
	return opened
}

func (s *selfOpener) open(ctx context.Context, m *member) (opened bool, err error) {
	if s.barred || m.node.Dismissed() {
		return false, nil
	}
	copied, err := os.ReadFile(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	cfg, ok, err := m.sealConfig()
	if err != nil || !ok {
		return false, err
	}
	keyring, err := auto.Open(ctx, s.keeper, cfg, m.id.NodeID, copied)
	if errors.Is(err, seal.ErrRekeyed) {
		return false, fmt.Errorf("there are new shares since it was unsealed last: %w", err)
	}
	if err != nil {
		return false, err
	}
	if err := m.gate.Open(cfg, keyring); err != nil {
		return false, err
	}
	s.copied = cfg.Generation
	m.logger.Info("this node has opened itself", "with", s.keeper)
	return true, nil
}

// keep makes a copy of the present root key, unless there is one.
func (s *selfOpener) keep(ctx context.Context, m *member) error {
	barrier, err := m.gate.Barrier()
	if err != nil {
		return nil // it was sealed just now
	}
	generation, err := barrier.Generation()
	if err != nil || generation == s.copied {
		return nil
	}
	copied, err := auto.Copy(ctx, rand.Reader, s.keeper, barrier, m.id.NodeID)
	if err != nil {
		return err
	}
	if err := vfs.AtomicWrite(vfs.Default, s.path, copied); err != nil {
		return err
	}
	s.copied = generation
	m.logger.Info("this node will open itself after a restart", "with", s.keeper)
	if file, ok := s.keeper.(auto.KeyFile); ok && onOneDisk(string(file), s.path) {
		m.logger.Warn("the key of unseal.key_file lies on the disk of the data directory: whoever steals the disk can open it", "file", file)
	}
	return nil
}

// onOneDisk tells whether two files are on the same file system.
func onOneDisk(a, b string) bool {
	var of [2]syscall.Stat_t
	return syscall.Stat(a, &of[0]) == nil && syscall.Stat(b, &of[1]) == nil && of[0].Dev == of[1].Dev
}

// forget seals the node for longer than until its next restart: until custodians open it.
func (s *selfOpener) forget(forgetKeys func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	err := forgetKeys()
	s.barred = true
	if removed := s.remove(); removed != nil {
		err = errors.Join(err, fmt.Errorf("this node is sealed, and would open itself after a restart: remove %s: %w", s.path, removed))
	}
	return err
}

func (s *selfOpener) remove() error {
	s.copied = 0
	err := vfs.Default.Remove(s.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return errors.Join(err, vfs.SyncDir(vfs.Default, filepath.Dir(s.path)))
}
