package server

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
	"github.com/conclave-secrets/conclave/storage/state"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

const logFile = raftDir + "/" + raftlog.FileName

// A DataReport is what CheckData found. Its errors are of type *DataDirError, unless the operating system refused access or a
// newer release wrote the file.
type DataReport struct {
	Critical []error // the node does not start, or must repair its log or stop when it reads the damage
	Warnings []error // the node starts without the file, or only the other members can tell whether it starts
	Skipped  []error // what was not examined, and why
}

// CheckData reads the files of the data directory with the checks that a node applies while it starts and scrubs. It changes
// nothing. It holds the directory's lock meanwhile, so that no node starts to write.
func CheckData(ctx context.Context, cfg Config) DataReport {
	cfg.Defaults()
	c := &dataCheck{dir: cfg.DataDir}
	running := false
	if lock, err := os.Open(filepath.Join(c.dir, lockFile)); err == nil {
		defer lock.Close() // it was only read
		running = vfs.Locked(lock)
	} else if !errors.Is(err, fs.ErrNotExist) {
		c.passes(lockFile, err)
		return c.DataReport
	}
	id := c.identity()
	if id != nil && !id.member() {
		c.skip("belongs to no cluster yet, so it has no data to examine", "initialise the node or let it join; if it was a member, check the path and the mount")
		return c.DataReport
	}
	c.unsealFiles()
	if running {
		c.skip("is in use by a running node, so its log, state, snapshots and audit log were not examined",
			"the node verifies its log and state continuously; to examine the files here, stop it first")
		return c.DataReport
	}
	if empty := c.stores(ctx, id); empty && id != nil {
		err := &DataDirError{c.dir, "belongs to a member, but has no log, state or snapshot",
			"check that its volume is mounted; otherwise the node can only recover its data from other members; " + seeRunbook}
		if len(id.Others) == 0 {
			c.Critical = append(c.Critical, err)
		} else {
			c.Warnings = append(c.Warnings, err)
		}
	}
	if !cfg.Audit.Disable {
		c.auditLog(ctx, cfg.Audit.File)
	}
	return c.DataReport
}

type dataCheck struct {
	DataReport
	dir string
}

// passes records err, which concerns the named file, as critical unless it is nil.
func (c *dataCheck) passes(name string, err error) bool {
	if err != nil {
		c.Critical = append(c.Critical, unusable(c.dir, name, err))
	}
	return err == nil
}

func (c *dataCheck) warn(name string, err error, next string) {
	c.Warnings = append(c.Warnings, &DataDirError{c.dir, fmt.Sprintf("cannot use %s: %v", name, err), next + "; " + seeRunbook})
}

func (c *dataCheck) skip(why, next string) {
	c.Skipped = append(c.Skipped, &DataDirError{c.dir, why, next})
}

// unusable names the file that err concerns and points to the runbook, unless err has another remedy.
func unusable(dataDir, name string, err error) error {
	var later *fsm.LevelError
	switch {
	case errors.As(err, &later):
		return &DataDirError{dataDir, "was written by a newer release: " + later.Error(), "start this node with that version; its data is intact"}
	case errors.As(err, new(*DataDirError)), errors.Is(err, raftlog.ErrNewerFormat), errors.Is(err, snapshot.ErrNewerFormat),
		errors.Is(err, raftlog.ErrInUse), errors.As(err, new(syscall.Errno)) && !errors.Is(err, fs.ErrNotExist):
		return err
	}
	// The text is bounded, because Pebble quotes a whole damaged line of its options file.
	return &DataDirError{dataDir, fmt.Sprintf("cannot use %s: %.400v", name, err), "check this disk, and keep the files; " + seeRunbook}
}

// identity examines the identity and the files that must match it. It returns nil if the identity is unusable.
func (c *dataCheck) identity() *identity {
	if _, err := os.Stat(filepath.Join(c.dir, identityFile)); errors.Is(err, fs.ErrNotExist) { // loadIdentity would create one
		if c.passes(identityFile, checkUnused(c.dir)) {
			return &identity{}
		}
		return nil
	}
	id, err := loadIdentity(c.dir)
	if !c.passes(identityFile, err) {
		return nil
	}
	renewal := id.takeRenewed(c.dir)
	if !c.passes(identityFile, id.check(c.dir)) {
		return nil
	}
	if !id.member() {
		return id
	}
	if renewal != nil {
		c.warn(certs.RenewedFile, renewal, "start the node, which gets another certificate")
	} else if err := id.checkSignatures(); err != nil {
		c.passes(identityFile, damagedIdentity(c.dir, err))
	}
	for _, name := range []string{stateDir, raftDir} {
		_, err := checkOwner(c.dir, name, id.owner())
		c.passes(name, err)
	}
	return id
}

// checkSignatures finds damaged certificates with which the node starts, but fails TLS handshakes.
func (i *identity) checkSignatures() error {
	leaf, err := certs.Parse(i.CertificatePEM)
	if err != nil {
		return err
	}
	authorities, err := certs.ParseAll(i.AuthorityPEM)
	if err != nil {
		return err
	}
	for _, ca := range authorities {
		if bytes.Equal(leaf.RawIssuer, ca.RawSubject) && leaf.CheckSignatureFrom(ca) == nil {
			return nil
		}
	}
	return errors.New("none of its CAs has signed the node's certificate")
}

// unsealFiles examines the syntax of the files with which a node unseals itself. Check decrypts the copies of the root key.
func (c *dataCheck) unsealFiles() {
	for _, name := range []string{copyFile, ticketFile} {
		raw, err := dataFile{c.dir, name}.Read()
		if err == nil && raw != nil && !json.Valid(raw) {
			err = errors.New("it is damaged")
		}
		if err != nil {
			c.warn(name, err, "if the node stays sealed, unseal it with key shares")
		}
	}
}

// auditLog verifies the file that the node continues. The older ones may be very large, and the node does not need them.
func (c *dataCheck) auditLog(ctx context.Context, path string) {
	const next = "start and unseal the node, and run 'conclave audit verify FILE --cluster'"
	var r audit.Report
	info, err := os.Stat(path)
	if err == nil && info.Mode().IsRegular() {
		r, err = audit.Verify(ctx, audit.VerifyOptions{Files: []string{path}, Live: true})
	}
	// Only an anchor shows whether records are missing, and a sealed node cannot read its anchors.
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ENOTDIR):
		c.skip("has no audit log at "+path+", which is normal only if the node was never unsealed, or the log was rotated or moved", next)
	case err != nil:
		c.warn("its audit log", err, "keep a copy of the file, "+next)
	case r.TornBytes > 0:
		c.skip("has an incomplete last record in "+path+": the node crashed, or the file was truncated", next)
	}
}

// stores verifies the state, the log and the snapshots, and then compares them. It reports whether all three are empty. id may be nil.
func (c *dataCheck) stores(ctx context.Context, id *identity) (empty bool) {
	machine, closeState := c.state()
	defer closeState()
	log, err := raftlog.OpenReadOnly(filepath.Join(c.dir, raftDir))
	logIntact := c.passes(logFile, explainLostLog(c.dir, err))
	if logIntact {
		defer log.Close()                               // it was only read
		logIntact = c.passes(logFile, log.Mend(ctx, 0)) // without peers, Mend only reads
	}
	var applied uint64
	if machine != nil {
		applied, _ = machine.Applied()
	}
	snapshots := c.snapshots(applied)
	if machine == nil || !logIntact || snapshots == nil {
		return false
	}
	if !c.passes(logFile, checkRecoveryFinished(c.dir, log)) {
		return false
	}
	if err := cluster.CheckNotRolledBack(log); err != nil {
		c.passes(logFile, &DataDirError{c.dir, "cannot be started: " + err.Error(), "see docs/operations/node-images.md#a-disk-image-was-restored"})
	}
	newest, err := newestSnapshotIndex(snapshots)()
	if !c.passes(snapshotDir, err) {
		return false
	}
	if err := log.CheckAgainst(applied, newest); err != nil {
		c.passes(logFile, explainLostLog(c.dir, fmt.Errorf("comparing %s with %s and %s: %w", logFile, stateDir, snapshotDir, err)))
		return false
	}
	last, err := log.LastIndex()
	if !c.passes(logFile, err) || max(last, applied, newest) == 0 {
		return err == nil
	}
	remains, err := cluster.Survey(machine, log, snapshots)
	if errors.Is(err, cluster.ErrStateLost) {
		c.passes(stateDir, explainLostState(c.dir, err))
	} else if c.passes(logFile, err) && id != nil {
		c.membership(id.NodeID, remains.Members)
	}
	return false
}

// membership warns if a node's own data does not list it as a member. Only the other members know whether that list is current.
func (c *dataCheck) membership(id string, members []cluster.Peer) {
	if !slices.ContainsFunc(members, func(m cluster.Peer) bool { return m.ID == id }) {
		c.Warnings = append(c.Warnings, &DataDirError{c.dir, "belongs to a node that was removed from the cluster, or has not caught up since it joined",
			"if 'conclave operator members' does not list " + id + ", the node cannot start: move the directory aside, and join with a new token"})
	}
}

// state opens and verifies the state machine. It returns nil if that fails.
func (c *dataCheck) state() (_ *fsm.Machine, done func()) {
	store, err := state.OpenReadOnly(filepath.Join(c.dir, stateDir), vfs.Default)
	if !c.passes(stateDir, err) {
		return nil, func() {}
	}
	machine, err := fsm.Open(store)
	if !c.passes(stateDir, err) {
		return nil, func() { _ = store.Close() } // it was only read
	}
	done = func() { _, _ = machine.Close(), store.Close() } // they were only read
	if !c.passes(stateDir, machine.Verify(func() error { return nil })) {
		return nil, done
	}
	return machine, done
}

// snapshots reads the retained snapshots to their ends. It returns nil if the node cannot start with them.
func (c *dataCheck) snapshots(applied uint64) *snapshot.Store {
	seen := map[string]bool{}
	store := snapshot.OpenReadOnly(filepath.Join(c.dir, snapshotDir), vfs.Default, snapshotRetain, func(name string, err error) {
		if !seen[name] {
			seen[name] = true
			c.warn(snapshotDir+"/"+name, err, "the node moves the file aside when it reads it, and starts unless another finding is critical")
		}
	})
	list, err := store.List()
	if !c.passes(snapshotDir, err) {
		return nil
	}
	for i, meta := range list {
		_, body, err := store.Open(meta.ID)
		if err == nil {
			_, err = io.Copy(io.Discard, body)
			err = errors.Join(err, body.Close())
		}
		needed := i == 0 && meta.Index > applied // the state has yet to be restored from it
		if (needed || !errors.Is(err, snapshot.ErrDamaged)) && !c.passes(snapshotDir+"/"+meta.ID, err) {
			return nil
		}
	}
	return store
}
