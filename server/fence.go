package server

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/backup/contents"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// fence seals a node whose state a forced promotion is about to replace. Its keys and caches may have what the new epoch has lost.
func (m *member) fence() {
	if err := m.forgetKeys(); err != nil {
		m.logger.Error("this node is fenced, and could not erase all its keys; restart it", "error", err)
	}
}

// checkNotFenced keeps a fenced node sealed.
func (m *member) checkNotFenced() error {
	if node := m.nodeNow.Load(); node == nil || !node.Fenced() {
		return nil
	}
	return reject(conclavev1.Reason_REASON_NO_LEADER, "a promotion was forced, and this node does not have the promoted node's state yet",
		"try again when it has caught up: conclave status")
}

// saveFenced writes the state of a fenced node to a snapshot in its data directory, because it may have the only copy of the lost
// writes. The node is sealed, so key holders must authenticate that snapshot before they use it.
func (m *member) saveFenced() (err error) {
	cfg, initialized, err := m.sealConfig()
	if err != nil || !initialized {
		return err
	}
	state, err := m.machine.Snapshot()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	name := fmt.Sprintf("fenced-%d.snap", state.Index())
	if _, err := os.Stat(filepath.Join(m.cfg.DataDir, name)); err == nil {
		return nil // the node has saved this state when it started
	}
	origin := backup.Origin{Release: Version, FeatureLevel: m.machine.FeatureLevel(), TakenAt: m.machine.Time().Time().UTC()}
	if err := streamPrivate(m.cfg.DataDir, name, func(w io.Writer) error { return contents.Write(w, state, origin, cfg, nil) }); err != nil {
		return fmt.Errorf("this node stays fenced until it can write %s; free space in its data directory: %w", name, err)
	}
	m.logger.Warn("this node is fenced, and has saved its data; to recover lost writes from the file, "+
		"run 'conclave backup recover', and otherwise delete it", "file", filepath.Join(m.cfg.DataDir, name))
	return nil
}
