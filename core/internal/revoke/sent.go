package revoke

import (
	"context"
	"slices"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A sender is a sync or a rotator. stopped means that the target has written it.
type sender struct {
	issued.Credential
	stopped bool
}

// findSent sets Sent, once all mounts are scanned.
func (f *Found) findSent() error {
	for _, s := range f.senders {
		if s.stopped || slices.Contains(f.stoppedVia, s.Via) {
			if err := s.Sent(f.target.Since, func(secret string) { f.Sent = append(f.Sent, secret) }); err != nil {
				return err
			}
		}
	}
	f.Sent = sliceops.SortedSet(f.Sent)
	return nil
}

// findConnected lists the credentials that mounts may have issued through a stopped connection, whoever has requested them.
func (f *Found) findConnected(table *mounts.Table) error {
	for _, name := range f.stoppedVia {
		for _, m := range table.ByPath {
			if m.Manifest.Connections == nil {
				continue
			}
			uses, err := m.Manifest.Connections.ConnectionUses(f.t.Mounts.Call(context.Background(), m), name)
			if err != nil {
				return err
			}
			for _, d := range m.Manifest.Credentials {
				if len(uses) > 0 && d.Cause == manifest.Personal {
					f.Left = append(f.Left, issued.Item{Kind: d.Name, Path: m.Path, Why: "any that was issued through the connection " + name +
						" may be known to its author: correct the connection, and open an incident for each role of the mount"})
				}
			}
		}
	}
	return nil
}
