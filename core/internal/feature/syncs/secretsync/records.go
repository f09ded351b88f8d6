// Package secretsync copies kv secrets to other platforms, one way. Its routes, records and wake-ups belong to the system mount.
//
// Start at DESIGN.md, then Changed.
package secretsync

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/internal/delegate"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/connection/destination"
	"github.com/conclave-secrets/conclave/internal/connection/providers"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/plugin/services"
)

func host(c *engine.Call) delegate.Host { return services.Must[delegate.Host](c) }

func mountsTx(c *engine.Call) *mounts.Tx { return host(c).TokensTx().Mounts }

func level(c *engine.Call) uint64 { return mountsTx(c).View.FeatureLevel() }

// Dir has all records of this package. A restore keeps it, because it describes the destinations.
const Dir = "sync"

var settingsRecords = engine.Records[syncapi.Settings]{What: "sync", Path: "syncs", Dir: Dir + "/settings"}

// A binding is what the cluster derives from the settings when they are written.
type binding struct {
	// ID is random. It marks what the sync creates, so another sync of the same name does not own that.
	ID string `json:"id"`
	// Mount is the ID of the source's mount, and Path the secret in it, or a directory: "" or with a trailing slash.
	Mount string `json:"mount"`
	Path  string `json:"path"`
	// Resolves means that Path is an environment, PROJECT/ENVIRONMENT; see environment.go.
	Resolves bool   `json:"resolves,omitempty"`
	Service  string `json:"service,omitempty"` // of that environment; "": all
	// Endpoint identifies where the connection led. If that changes, the author has not agreed to it.
	Endpoint string `json:"endpoint"`
	// ClaimedAt is the first Endpoint, if the author has confirmed another since. The sync's claims stay under it.
	ClaimedAt  string         `json:"claimed_at,omitempty"`
	Author     *engine.Author `json:"author"`
	Delegation []byte         `json:"delegation"`
	Ending     ending         `json:"ending,omitempty"`
}

// An ending says what becomes of the copies of a sync that is being deleted.
type ending string

const (
	keepCopies   ending = "keep"
	removeCopies ending = "remove"
)

func (b *binding) single() bool { return b.Path != "" && !strings.HasSuffix(b.Path, "/") }

func (b *binding) claimedAt() string { return cmp.Or(b.ClaimedAt, b.Endpoint) }

// item names the sync among the uses of its connection.
func (s *sync) item() string { return settingsRecords.Path + "/" + s.name }

func bindingPath(name string) engine.Path { return engine.Path{Dir, "binding", name} }

// A sync is loaded from its records.
type sync struct {
	name string
	syncapi.Settings
	binding
}

// kind returns the rules of the destination, which checkSettings has found.
func (s *sync) kind() *destination.Kind { return providers.Destination(s.Destination) }

// load returns nil if there is no such sync.
func load(tx engine.Tx, name string) (*sync, error) {
	settings, err := settingsRecords.Get(tx, name)
	if err != nil || settings == nil {
		return nil, err
	}
	s := &sync{name: name, Settings: *settings}
	_, err = engine.GetJSON(tx, bindingPath(name), &s.binding)
	return s, err
}

func each(tx engine.Tx, visit func(*sync) error) error {
	for name, err := range engine.RecordsIn(tx, engine.Path{Dir, "settings"}) {
		if err != nil {
			return err
		}
		s, err := load(tx, name)
		if err == nil && s != nil {
			err = visit(s)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// An entry is the state of one secret in a sync.
type entry struct {
	Path string `json:"path"` // in the source mount
	// Pending means that a wake-up will deliver it.
	Pending bool `json:"pending,omitempty"`
	// Purged means that a request has removed the secret. Without it, a missing secret is no reason to delete its copies.
	Purged bool `json:"purged,omitempty"`
	// Problem is Blocked, Drifted, Failing, Pending while it waits for a rate limit, or "".
	Problem syncapi.State `json:"problem,omitempty"`
	Why     string        `json:"why,omitempty"`
	Since   time.Time     `json:"since,omitzero"`

	Source    source             `json:"source"`             // at the last delivery
	Delivered time.Time          `json:"delivered,omitzero"` // when the destination last changed
	Objects   map[string]*object `json:"objects,omitempty"`  // by name at the destination

	// Newest is the creation time of the newest version that may have been sent. Before that, it is that of the version
	// for which the entry was created.
	Newest time.Time `json:"newest,omitzero"`
	// Sequence grows with each attempt to send, and is at least its time in Unix microseconds. Until Hold, a request with the values that Sent
	// identifies may still arrive.
	Sequence int64     `json:"sequence,omitempty"`
	Sent     string    `json:"sent,omitempty"`
	Hold     time.Time `json:"hold,omitzero"`
	// Progress is nil unless a delivery is under way that takes several attempts.
	Progress *progress `json:"progress,omitempty"`

	Restart *restart     `json:"restart,omitempty"`
	Depends dependencies `json:"depends,omitzero"` // of an environment
}

// An object is a name at the destination that belongs to an entry.
type object struct {
	// Digest is that of the value that was delivered, and Revision and Created are the destination's. Revision is "" while the outcome of
	// a write is unknown.
	Digest   string `json:"digest,omitempty"`
	Revision string `json:"revision,omitempty"`
	Created  string `json:"created,omitempty"`
	Adopted  bool   `json:"adopted,omitempty"`
	Kept     bool   `json:"kept,omitempty"` // its field or secret is deleted
	// Wrapped means that it was a JSON object when it was adopted, and stays one even if its only field is "value".
	Wrapped bool `json:"wrapped,omitempty"`
}

func (e *entry) state() syncapi.State {
	switch {
	case e.Problem != "" && (!e.Pending || e.Problem == syncapi.Failing):
		return e.Problem
	case e.Pending:
		return syncapi.Pending
	case !e.Source.Readable:
		return syncapi.Kept
	case e.Restart != nil:
		return e.Restart.state()
	}
	return syncapi.Synced
}

func (s *sync) entryDir() engine.Path { return engine.Path{Dir, "entry", s.ID} }

// hashed returns the path of a record in dir, for a name of any length.
func hashed(tx engine.Tx, dir engine.Path, name string) (engine.Path, error) {
	hash, err := tx.Hash(name)
	return append(slices.Clip(dir), hash), err
}

// entry returns a secret's entry, or a new one.
func (s *sync) entry(tx engine.Tx, path string) (e *entry, found bool, err error) {
	at, err := hashed(tx, s.entryDir(), path)
	e = (&entry{Path: path})
	if err == nil {
		found, err = engine.GetJSON(tx, at, e)
	}
	return e, found, err
}

func (s *sync) put(tx engine.Tx, e *entry) error {
	at, err := hashed(tx, s.entryDir(), e.Path)
	if err != nil {
		return err
	}
	return engine.PutJSON(tx, at, e)
}

func (s *sync) drop(tx engine.Tx, e *entry) error {
	at, err := hashed(tx, s.entryDir(), e.Path)
	if err != nil {
		return err
	}
	return tx.DeleteRecord(at)
}

// entries visits up to n entries after a cursor, and returns the next cursor; nil: there are no more.
func (s *sync) entries(c *engine.Call, after fsm.Key, n int, visit func(*entry) error) (fsm.Key, error) {
	return walk(c, fsm.Records, c.Mount.ID, s.entryDir(), after, n, func(at engine.Path) error {
		e := &entry{}
		if found, err := engine.GetJSON(c, at, e); err != nil || !found {
			return err
		}
		return visit(e)
	})
}

// walk visits the paths below a directory of a mount, in the order of their keys. Unlike a listing, it reads only the names of its page.
func walk(c *engine.Call, table fsm.Table, mount string, dir engine.Path, after fsm.Key, n int, visit func(engine.Path) error) (fsm.Key, error) {
	t := mountsTx(c)
	prefix, err := t.Prefix(mount, dir)
	if err != nil {
		return nil, err
	}
	return txn.Slice(t.View, table, prefix, after, n, func(key fsm.Key) error {
		segments, err := t.Barrier.Unblind(txn.SpaceSecret, key)
		if err != nil || len(segments) == 1+len(dir) {
			return err
		}
		return visit(segments[1:])
	})
}

// A claim reserves a name at a destination for one secret of one sync.
type claim struct {
	Sync string `json:"sync"`
	Path string `json:"path"`
}

func (s *sync) claimPath(tx engine.Tx, name string) (engine.Path, error) {
	return hashed(tx, engine.Path{Dir, "claim"}, fmt.Sprintf("%q", []string{s.claimedAt(), s.Destination, strings.ToLower(s.Target), s.Environment, name}))
}

// release forgets an object.
func (s *sync) release(tx engine.Tx, e *entry, name string) error {
	at, err := s.claimPath(tx, name)
	if err != nil {
		return err
	}
	delete(e.Objects, name)
	return tx.DeleteRecord(at)
}
