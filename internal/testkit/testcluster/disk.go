package testcluster

import (
	"math/rand/v2"

	"github.com/conclave-secrets/conclave/internal/testkit/crashfs"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/vfs"
)

// disk is a node's storage across restarts: a file system for state and snapshots, the log, and its peer-unseal ticket.
type disk struct {
	fs     *crashfs.FS
	log    *raftlog.Memory
	wallet *Wallet
}

func newDisk() *disk {
	return &disk{fs: crashfs.New(vfs.NewCrashableMem()), log: raftlog.NewMemory(), wallet: &Wallet{}}
}

// after returns the disk as a restarted node would find it after a crash now. keep is the percentage of unsynced blocks that
// survive: 100 for a process crash, less for a power cut. The network must already be cut, so that the old process has no visible
// effects.
//
// The log and the file system cannot be copied atomically, so the log is frozen first and copied last. Entries reach the log
// before the state, and leave it only after a snapshot has them, so the result is one that a real crash could leave.
func (d *disk) after(keep int, rng *rand.Rand) *disk {
	thaw := make(chan struct{})
	d.log.SetStall(func() { <-thaw })
	next := &disk{fs: crashfs.New(d.fs.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: keep, RNG: rng}))}
	next.log, next.wallet = d.log.Crash(), d.wallet.Copy()
	// The killed process may keep writing to its abandoned copy. Failing those writes would stop the Raft library's main loop, and a
	// queued leadership transfer would wait for that loop forever.
	d.log.SetStall(nil)
	close(thaw)
	return next
}
