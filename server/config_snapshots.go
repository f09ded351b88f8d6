package server

import (
	"github.com/conclave-secrets/conclave/backup/target"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A SnapshotsConfig restricts what snapshot schedules may do on this node.
type SnapshotsConfig struct {
	// IAMRoleBuckets are the buckets for which a schedule may use the node's AWS credentials; see target.IAMRoleBuckets. Empty: none.
	IAMRoleBuckets []string
}

func (c SnapshotsConfig) validate(wrong settingError) {
	if err := target.IAMRoleBuckets(c.IAMRoleBuckets).Validate(); err != nil {
		wrong("snapshots.iam_role_buckets", "%v", err)
	}
}

// backupTargets opens the targets of backup schedules, within the limits of this node's configuration.
type backupTargets struct {
	config  SnapshotsConfig
	dataDir string
}

// open does not use the file system, so a dead mount cannot block it.
func (t backupTargets) open(s *storev1.SnapshotTarget) (target.Target, error) {
	return target.NewForNode(s, t.config.IAMRoleBuckets, t.dataDir)
}
