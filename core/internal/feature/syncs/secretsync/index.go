package secretsync

import (
	"maps"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// This file finds the syncs of a secret. Each source has a record with the names of its syncs.

// markMounts stages the flag in the mount table that makes a mount's writes call Changed. Writes to other mounts cost nothing. A
// transaction can change the table only once, so marked means that further mounts may lack the flag.
func (s *sync) markMounts(c *engine.Call, more []location) (marked bool, _ error) {
	table, err := mountsTx(c).Table()
	if err != nil {
		return false, err
	}
	for _, at := range append([]location{s.indexed()}, more...) {
		if m := table.ByID[at.Mount]; m != nil && !m.Row.Ending && !m.Row.Synced {
			return true, mountsTx(c).Change(m.Path, func(row *storev1.Mount) error {
				row.Synced = true
				return nil
			})
		}
	}
	return false, nil
}

// markMount is markMounts for everything that the sync depends on.
func (s *sync) markMount(c *engine.Call) error {
	links, err := s.links(c)
	if err == nil {
		_, err = s.markMounts(c, links)
	}
	return err
}

// links returns where the sync of an environment is in the index, besides its own folder.
func (s *sync) links(tx engine.Tx) ([]location, error) {
	if !s.Resolves {
		return nil, nil
	}
	e, _, err := s.entry(tx, s.Path)
	return e.Depends.Links, err
}

func sourcePath(tx engine.Tx, mount, path string) (engine.Path, error) {
	return hashed(tx, engine.Path{Dir, "source"}, mount+"/"+path)
}

// maxSyncs limits the syncs of a secret, because each adds two operations to its writes.
const maxSyncs = 32

// link adds a sync to the index, or removes it.
func (s *sync) link(tx engine.Tx, on bool) error {
	links, err := s.links(tx)
	for _, l := range append(links, s.indexed()) {
		if err == nil {
			err = s.linkAt(tx, l, on)
		}
	}
	return err
}

func (s *sync) linkAt(tx engine.Tx, l location, on bool) error {
	at, err := sourcePath(tx, l.Mount, l.Path)
	if err != nil {
		return err
	}
	var names []string
	if _, err := engine.GetJSON(tx, at, &names); err != nil {
		return err
	}
	names = sliceops.Remove(names, s.name)
	if on {
		names = append(names, s.name)
	}
	if len(names) == 0 {
		return tx.DeleteRecord(at)
	} else if len(names) > maxSyncs {
		return engine.Invalid("a source can have at most %d syncs", maxSyncs)
	}
	return engine.PutJSON(tx, at, names)
}

// covering visits the syncs of a secret, each with its entry.
func covering(tx engine.Tx, mount string, secret engine.Path, visit func(s *sync, e *entry, found bool) error) error {
	sources := []string{secret.String(), ""}
	for depth := 1; depth < len(secret); depth++ {
		sources = append(sources, secret[:depth].String()+"/")
	}
	visited := map[string]bool{} // the sync of an environment may be at a secret and at its folder
	for _, source := range sources {
		var names []string
		at, err := sourcePath(tx, mount, source)
		if err == nil {
			_, err = engine.GetJSON(tx, at, &names)
		}
		if err != nil {
			return err
		}
		for _, name := range names {
			if visited[name] {
				continue
			}
			s, err := load(tx, name)
			if err != nil {
				return err
			}
			visited[name] = true
			path := secret.String()
			if s.Resolves {
				path = s.Path
			}
			e, found, err := s.entry(tx, path)
			if err == nil {
				err = visit(s, e, found)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// maxWakes limits the deliveries that one write schedules. The syncs beyond it notice the write at their next check.
const maxWakes = 3 * maxSyncs

// Changed stages the delivery of a secret in the transaction that changes it, and returns the wake-ups to stage with it. tx is that of the
// system mount.
func Changed(tx engine.Tx, mount string, secret engine.Path, change manifest.SourceChange) (wakes []engine.Wake, err error) {
	err = covering(tx, mount, secret, func(s *sync, e *entry, found bool) error {
		switch {
		case len(wakes) == maxWakes:
			return nil
		case s.Resolves:
			e.Depends.changed(location{mount, secret.String()}, tx.Now())
		case !found && change.Offered.IsZero(): // there is no copy, and nothing to deliver
			return nil
		case !found: // a restore may bring back an older version, whose deletion was delivered
			e.Newest = change.Offered.UTC()
		case e.Pending && e.Purged == change.Purged:
			return nil
		}
		if !e.Pending {
			wakes = append(wakes, s.deliveryWake(e.Path, 0))
		}
		e.Pending, e.Purged = true, change.Purged && !s.Resolves
		return s.put(tx, e)
	})
	return wakes, err
}

// Undelivered names the syncs that had not delivered a secret's current version at a time, or still restart its workloads. Stopped
// ones do not count, or an attacker's sync would keep a leaked key valid.
func Undelivered(tx engine.Tx, mount string, secret engine.Path, at time.Time) (names []string, err error) {
	err = covering(tx, mount, secret, func(s *sync, e *entry, found bool) error {
		stopped, err := issued.Stopped(tx, s.Author)
		if !stopped && (!found || e.Pending || e.Problem != "" || e.Restart != nil || e.Delivered.After(at)) {
			names = append(names, e.Restart.awaited(s.name))
		}
		return err
	})
	return names, err
}

// Destinations describes where a secret is copied to.
func Destinations(tx engine.Tx, mount string, secret engine.Path) (all []insight.Destination, err error) {
	err = covering(tx, mount, secret, func(s *sync, e *entry, found bool) error {
		d := insight.Destination{Sync: s.name, Place: s.Place.String(), Names: slices.Sorted(maps.Keys(e.Objects)), Author: s.reader(),
			State: string(e.state()), Delivered: e.Delivered}
		stopped, err := issued.Stopped(tx, s.Author)
		if stopped {
			d.State = "stopped"
		} else if !found {
			d.State = string(syncapi.Pending)
		}
		all = append(all, d)
		return err
	})
	return all, err
}

// From names the syncs whose source is in a mount that is moved or disabled.
func From(c *engine.Call, change manifest.Change) (all []manifest.Reference, err error) {
	err = each(c, func(s *sync) error {
		detail := "stops, and its copies stay at the destination: delete the sync"
		if change.To != "" {
			detail = "follows the mount, but is blocked unless its " + map[bool]string{true: "author", false: "owner"}[s.Owner == ""] + " may read " + change.To + s.Path
		}
		if s.Mount == change.MountID {
			all = append(all, manifest.Reference{Kind: "sync", Path: s.item(), Detail: detail})
		}
		return nil
	})
	return all, err
}
