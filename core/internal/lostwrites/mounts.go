package lostwrites

import (
	"cmp"
	"errors"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// mounts compares the data of each mount in the snapshot.
func (c *comparison) mounts() error {
	table, err := c.old.row(fsm.Records, mounts.TableKey)
	if err != nil {
		return err
	}
	for _, old := range c.old.table.ByPath {
		live := c.counterpart(old, table.written > c.Replicated)
		if live == nil {
			continue
		}
		if err := errors.Join(c.mountData(old, live, fsm.Records), c.mountData(old, live, fsm.Secrets), c.spaces(old)); err != nil {
			return fmt.Errorf("comparing %s: %w", old.Path, err)
		}
	}
	return nil
}

// counterpart returns the mount that has the data of old now, or will have it once old is enabled again. It is nil if there is none.
func (c *comparison) counterpart(old *mounts.Mount, tableLost bool) *mounts.Mount {
	if live := c.live.table.ByID[old.ID]; live != nil && !live.Row.Ending {
		if tableLost && !proto.Equal(old.Row, live.Row) {
			c.add("", false, manifest.LostWrite{Kind: "mount", Name: live.Path, Detail: "had other settings, or another path"})
		}
		return live
	}
	w := manifest.LostWrite{Kind: "mount", Name: old.Path, Detail: "is missing here"}
	switch other, _ := c.live.table.Find(old.Path); {
	case other == nil && tableLost:
		w.Repeat = manifest.Write(routeOf(old), manifest.Body{"type": old.Type, "options": old.Options, "description": old.Row.Description})
		c.add("", false, w)
		return old
	case other != nil && other.Path == old.Path && other.Type == old.Type && c.old.table.ByID[other.ID] == nil:
		return other
	case tableLost:
		w.Detail += ", and its path is in use, so its data was not compared"
		c.add("", false, w)
	}
	return nil
}

// routeOf returns the path at which a mount is enabled and disabled.
func routeOf(m *mounts.Mount) string {
	if strings.HasPrefix(m.Path, mounts.AuthPrefix) {
		return "sys/" + strings.TrimSuffix(m.Path, "/")
	}
	return "sys/mounts/" + strings.TrimSuffix(m.Path, "/")
}

// disabledMounts finds the mounts that have replicated data, and that the snapshot lacks.
func (c *comparison) disabledMounts() error {
	for _, live := range c.live.table.ByPath {
		if old := c.old.table.ByID[live.ID]; old != nil && !old.Row.Ending {
			continue
		}
		prefix, err := c.live.Mounts.Prefix(live.ID, nil)
		if err != nil {
			return err
		}
		replicated := false
		note := func(_ fsm.Key, r row) error {
			replicated = replicated || !c.sincePromotion(r.revision)
			return nil
		}
		if err := errors.Join(c.eachRow(c.live, fsm.Records, prefix, note), c.eachRow(c.live, fsm.Secrets, prefix, note)); err != nil {
			return err
		}
		if replicated {
			c.add("", false, manifest.LostWrite{Kind: "mount", Name: routeOf(live), Detail: "was disabled, which deletes all its data",
				Revocation: strings.HasPrefix(live.Path, mounts.AuthPrefix), Explicit: true, Repeat: manifest.Delete(routeOf(live))})
		}
	}
	return nil
}

func (c *comparison) mountData(old, live *mounts.Mount, table fsm.Table) error {
	prefix, err := c.old.Mounts.Prefix(old.ID, nil)
	if err != nil {
		return err
	}
	liveKey := sameKey
	if live.ID != old.ID {
		liveKey = func(key fsm.Key) (fsm.Key, error) {
			segments, err := c.old.Barrier.Unblind(txn.SpaceSecret, key)
			if err != nil {
				return nil, err
			}
			return c.live.Mounts.Prefix(live.ID, segments[1:])
		}
	}
	oldCall, liveCall := c.old.Mounts.Call(c.ctx, old), c.live.Mounts.Call(c.ctx, live)
	return c.eachDifference(table, prefix, liveKey, func(d difference) error {
		segments, err := c.old.Barrier.Unblind(txn.SpaceSecret, d.key)
		if err != nil {
			return err
		}
		path := engine.Path(segments[1:])
		data := cmp.Or(old.Manifest.DataAt(path), &manifest.Data{})
		lost := []manifest.LostWrite{defaultWrite(*data, path, d)}
		if isAccount(&old.Manifest, path) {
			lost[0], err = c.account(old, path[1], d)
		} else if data.Lost != nil {
			lost, err = data.Lost(manifest.Divergence{Old: oldCall, Live: liveCall, Path: path, Default: lost,
				Secret: table == fsm.Secrets, Deleted: d.deleted, Conflict: d.conflict})
		}
		c.add(live.Path, d.conflict, lost...)
		return err
	})
}

// defaultWrite describes a record by what any manifest says. Only a deletion can be repeated without knowing the record's route.
func defaultWrite(data manifest.Data, path engine.Path, d difference) manifest.LostWrite {
	if data.Kind == "" {
		return manifest.LostWrite{Detail: cmp.Or(data.Name, "records")}
	}
	w := manifest.LostWrite{Kind: data.Kind, Name: data.NameOf(path), Detail: d.detail(), Explicit: true}
	if d.deleted {
		w.Revocation, w.Repeat = data.Class&manifest.Access != 0, manifest.Delete(w.Name)
	}
	return w
}

// isAccount reports whether a record is a user or role at manifest.Login.Accounts.
func isAccount(m *manifest.Manifest, path engine.Path) bool {
	return m.Accounts != nil && m.Login.Accounts != "" && len(path) == 2 && m.Accounts.AccountDirs()[0].Dir == path[0]
}

// account describes a user or role. A change counts as a revocation until it is written here, because it may be a new password.
func (c *comparison) account(m *mounts.Mount, name string, d difference) (manifest.LostWrite, error) {
	w := manifest.LostWrite{Kind: m.Manifest.Accounts.AccountDirs()[0].Noun, Name: m.Manifest.Login.Accounts + name, Detail: d.detail(),
		Revocation: !d.created && !d.conflict}
	if !d.deleted {
		return w, nil
	}
	withTokens, err := issuer.RevokedSince(c.old.Tx.Tx, []string{issuer.SessionsKey(m.ID, name)}, int64(c.Replicated))
	w.Repeat = &manifest.Request{Verb: engine.VerbDelete, Path: w.Name, Fields: manifest.Body{"revoke_tokens": withTokens}}
	return w, err
}
