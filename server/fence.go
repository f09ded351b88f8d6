package server

import (
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"

	"github.com/conclave-secrets/conclave/backup"
	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// fencing protects a node of the former active site after a forced promotion: it keeps the node sealed, and saves its data.
type fencing struct {
	dataDir string
	keys    *keyKeeper
	machine *fsm.Machine
	node    *lateRef[cluster.Node]
	logger  *slog.Logger
}

// fence seals a node whose state a forced promotion is about to replace. Its keys and caches may have what the new epoch has lost.
func (f *fencing) fence() {
	if err := f.keys.wipeKeys(); err != nil {
		f.logger.Error("this node is fenced, and could not erase all its keys; restart it", "error", err)
	}
}

// checkNotFenced keeps a fenced node sealed.
func (f *fencing) checkNotFenced() error {
	if node := f.node.get(); node == nil || !node.Fenced() {
		return nil
	}
	return reject(conclavev1.Reason_REASON_NO_LEADER, "a promotion was forced, and this node does not have the promoted node's state yet",
		"try again when it has caught up: conclave status")
}

// saveFenced writes the state of a fenced node to a snapshot in its data directory, because it may have the only copy of the lost
// writes. The node is sealed, so key holders must authenticate that snapshot before they use it.
func (f *fencing) saveFenced() (err error) {
	cfg, initialized, err := appliedSealConfig(f.machine)
	if err != nil || !initialized {
		return err
	}
	state, err := f.machine.Snapshot()
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, state.Close()) }()
	name := fmt.Sprintf("fenced-%d.snap", state.Index())
	if _, err := os.Stat(filepath.Join(f.dataDir, name)); err == nil {
		return nil // the node has saved this state when it started
	}
	origin := backup.Origin{Release: Version, FeatureLevel: f.machine.FeatureLevel(), TakenAt: f.machine.Time().Time().UTC()}
	if err := streamPrivate(f.dataDir, name, func(w io.Writer) error { return contents.Write(w, state, origin, cfg, nil) }); err != nil {
		return fmt.Errorf("this node stays fenced until it can write %s; free space in its data directory: %w", name, err)
	}
	f.logger.Warn("this node is fenced, and has saved its data; to recover lost writes from the file, "+
		"run 'conclave backup recover', and otherwise delete it", "file", filepath.Join(f.dataDir, name))
	return nil
}
