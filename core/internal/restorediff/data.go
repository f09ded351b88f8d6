package restorediff

import (
	"bytes"
	"cmp"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file compares the data that the manifests declare.

const isNewer = "is newer than the snapshot, and is removed"

func (c *comparison) declaredData() {
	after := map[string]bool{mounts.IdentityID: true}
	for _, row := range c.plan.Mounts.Mounts {
		after[row.Id] = !row.Ending
		if m := c.now.table.ByID[row.Id]; m != nil && !m.Row.Ending && m.Path != row.Path {
			c.data.add("mount", m.Path, "moves to %s: clients must use that path", row.Path)
		}
	}
	for _, m := range c.now.table.ByPath {
		if !after[m.ID] {
			c.data.add("mount", m.Path, isNewer)
		}
		if err := c.losses(m, after[m.ID]); err != nil {
			c.data.add("unknown", m.Path, "could not be compared: %v", err)
		}
	}
	for _, m := range c.then.table.ByPath {
		now := c.now.table.ByID[m.ID]
		if now != nil && now.Row.Ending {
			now = nil
		}
		switch auth := strings.HasPrefix(m.Path, mounts.AuthPrefix); {
		case !after[m.ID] && !auth && m.Manifest.Has(manifest.Content):
			c.data.add("mount", m.Path, "stays disabled until its previous credentials are revoked: restore again then, or without keeping access")
			continue
		case !after[m.ID] && !auth:
			c.data.add("mount", m.Path, "stays disabled, because all its data lets someone in: only a full restore brings it back")
			continue
		case auth && (c.keepAccess || now == nil): // authMethod reports that it returns
			continue
		case now == nil && !c.keepAccess && m.Manifest.Has(manifest.External):
			c.add("mount", m.Path, "was disabled and returns; its rotations and revocations since the snapshot may be lost")
		}
		for _, d := range m.Manifest.Data {
			if d.Kind == "" || !d.InDir() || d.Class == manifest.Content || d.Class == manifest.External && now != nil {
				continue
			}
			if err := c.returning(m, d); err != nil {
				c.add("unknown", m.Path+d.Path, "could not be compared: %v", err)
			}
		}
	}
}

// returning lists the snapshot's records of one kind that let someone in, and were deleted or changed since.
func (c *comparison) returning(m *mounts.Mount, d manifest.Data) error {
	prefix, err := c.now.Mounts.Prefix(m.ID, d.Dir)
	if err != nil {
		return err
	}
	kind, present := strings.ReplaceAll(d.Kind, " ", "-"), c.now.table.ByID[m.ID]
	var inUse []byte
	if d.DormantIf != nil {
		if inUse, _, err = c.record(m, d.DormantIf...); err != nil {
			return err
		}
	}
	return txn.Each(c.then.View, fsm.Records, prefix, func(key fsm.Key) error {
		segments, err := c.now.Barrier.Unblind(txn.SpaceSecret, key)
		if err != nil {
			return err
		}
		now, then, err := c.record(m, segments[1:]...)
		switch name := m.Path + d.NameOf(segments[1:]); {
		case err != nil || then == nil:
		case (now == nil || present.Row.Ending) && c.keepAccess:
			c.data.add(kind, name, "stays deleted: only a full restore brings it back")
		case now == nil && inUse != nil && !present.Row.Ending:
			c.data.add(kind, name, "was deleted and returns, but grants no access unless you put it into use again")
		case now == nil || present.Row.Ending:
			c.add(kind, name, "%s", strings.TrimSuffix("was deleted and returns; "+d.OnReturn, "; "))
		case d.Class == manifest.Access && !c.keepAccess && !bytes.Equal(now, then):
			c.add(kind, name, "gets earlier settings back")
		}
		return err
	})
}

// losses counts the current secrets and records of a mount that the restore removes or rolls back.
func (c *comparison) losses(m *mounts.Mount, remains bool) error {
	for _, d := range m.Manifest.Data {
		if kept, _ := d.Kept(c.keepAccess); d.Kind == "" || kept && remains {
			continue
		}
		prefix, err := c.now.Mounts.Prefix(m.ID, d.Dir)
		name := m.Path + d.Path
		if d.Counted != nil {
			prefix, name = d.Counted, "cluster"
		} else if d.Spaces != nil {
			prefix, name = d.Spaces, "cluster"
		}
		if err != nil {
			return err
		}
		if err := c.count(d.Kind, name, fsm.Records, prefix); err != nil {
			return err
		}
	}
	prefix, err := c.now.Mounts.Prefix(m.ID, nil)
	if err != nil {
		return err
	}
	return c.count("secret", m.Path, fsm.Secrets, prefix)
}

// count reports how many rows below a prefix are newer than the snapshot or changed since, and are not kept.
func (c *comparison) count(kind, name string, table fsm.Table, prefix fsm.Key) error {
	kept := map[string]bool{}
	for _, s := range c.plan.Stay {
		switch {
		case table == fsm.Secrets && !s.Secrets:
		case s.Exact, len(s.Prefix) > len(prefix):
			kept[string(s.Prefix)] = true
		case bytes.HasPrefix(prefix, s.Prefix):
			return nil
		}
	}
	var newer, changed, spared int
	err := txn.Each(c.now.View, table, prefix, func(key fsm.Key) error {
		now, errNow := revision(c.now.View, table, key)
		then, errThen := revision(c.then.View, table, key)
		switch {
		case now == then:
		case kept[string(key)]:
			spared++
		case then == 0:
			newer++
		default:
			changed++
		}
		return cmp.Or(errNow, errThen)
	})
	kind = strings.ReplaceAll(kind, " ", "-")
	if newer > 0 {
		c.data.add(kind, name, "newer than the snapshot, and lost: %d", newer)
	}
	if changed > 0 {
		c.data.add(kind, name, "changed since the snapshot, and rolled back: %d", changed)
	}
	if spared > 0 && table == fsm.Secrets {
		c.data.add(kind, name, "rotated, so not rolled back: %d", spared)
	}
	return err
}

// revision is 0 for a missing row.
func revision(v *fsm.View, table fsm.Table, key fsm.Key) (fsm.Revision, error) {
	if table == fsm.Secrets {
		h, err := v.Head(key)
		if h == nil {
			return 0, err
		}
		return h.Revision, err
	}
	r, err := v.Record(key)
	if r == nil {
		return 0, err
	}
	return r.Revision, err
}

// auditedHeaders names those that the audit log no longer shows. They are stored in the mount table.
func (c *comparison) auditedHeaders() error {
	now, _ := c.now.table.Find(mounts.SystemPath)
	then, _ := c.then.table.Find(mounts.SystemPath)
	for _, h := range now.Row.AuditedHeaders {
		if !slices.ContainsFunc(then.Row.AuditedHeaders, func(old *storev1.AuditedHeader) bool { return old.Name == h.Name }) {
			c.data.add("audited-header", h.Name, isNewer)
		}
	}
	return nil
}
