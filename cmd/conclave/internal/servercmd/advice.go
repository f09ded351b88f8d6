package servercmd

import (
	"errors"
	"io/fs"
	"syscall"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/storage/raftlog"
	"github.com/conclave-secrets/conclave/storage/snapshot"
)

// adviceNode returns a hint for a node that cannot start or continue, if its error has none. Such faults often hit all nodes at
// once, so no hint here suggests discarding data: none of these errors proves that it is lost.
func adviceNode(err error) string {
	for _, a := range []struct {
		when   []error
		advice string
	}{
		{[]error{raftlog.ErrNewerFormat, snapshot.ErrNewerFormat}, "A newer version wrote this data: start that version."},
		{[]error{cluster.ErrOtherHistory}, "No data is lost yet. Find out which nodes were restored, and decide which history to keep: " +
			"see docs/operations/node-images.md#a-disk-image-was-restored."},
		{[]error{fs.ErrPermission}, "The file is owned by another user, for example after a start with sudo. No data is lost: " +
			"run 'sudo chown -R USER DIRECTORY' with the node's user, and start it again."},
		{[]error{syscall.EROFS},
			"The file system is mounted read-only. No data is lost: check the kernel log for the cause, remount it read-write, and start the node again."},
		{[]error{syscall.ENOSPC, syscall.EDQUOT}, "The disk is full. No data is lost: free space outside the data directory, and start the node again."},
		{[]error{syscall.EMFILE, syscall.ENFILE}, "Raise the limit on open files ('ulimit -n', or systemd's LimitNOFILE), and start the node again."},
		{[]error{syscall.EIO}, "The disk reports errors: see the kernel log. Keep the data directory, and copy it to another disk while it can be read."},
	} {
		for _, when := range a.when {
			if errors.Is(err, when) {
				return a.advice
			}
		}
	}
	return "See the node's log for earlier errors. Leave the data directory unchanged: this error does not mean that data is lost. " +
		"To look for a damaged file, run 'conclave operator diagnose --config FILE', and see docs/operations/node-maintenance.md#a-file-is-damaged."
}
