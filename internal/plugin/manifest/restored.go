package manifest

import (
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// A RestoredState is what a restore will leave.
type RestoredState struct {
	Mounts   *storev1.MountTable
	Projects []projects.Project
	// Access is the system mount of the state whose policies and login roles apply: the snapshot's, or the current one.
	Access engine.Tx
	// Content returns the snapshot's data of a mount.
	Content func(mountID string) engine.Tx
	// Kept has the secrets that stay as they are, by the id of their mount.
	Kept map[string][]engine.Path
}
