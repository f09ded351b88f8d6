package core

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"fmt"
	"time"

	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/rights"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/cached"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/invariant"
	"github.com/conclave-secrets/conclave/policy"
	"github.com/conclave-secrets/conclave/seal"
)

func (t *mounted) PasswordPolicyText(name string) (text string, ok bool, err error) {
	return t.tx.Rights.PasswordPolicyText(name)
}

// ExpandIdentity implements engine.Identities. Identifying the caller has already guarded their entity and groups.
func (t *mounted) ExpandIdentity(template string, accept func(name, value string) error) (string, error) {
	var rejected error
	text, err := policy.Expand(template, func(name string) (value string) {
		if who := t.Tokens.Who; who != nil {
			value = rights.TemplateValue(who.Token.Token, who.Token.Person, name)
		}
		if rejected == nil {
			rejected = accept(name, value)
		}
		return value
	})
	if err != nil {
		return "", &engine.InvalidError{Why: err.Error()}
	}
	if rejected != nil {
		return "", rejected
	}
	return text, nil
}

func (t *mounted) Undoing(visit func(undo []byte)) error { return t.tx.Leases.Undoing(visit) }

// in returns the transaction as the engine of a mount sees it.
func (t *tx) in(m *mounts.Mount) *mounted { return &mounted{callerAccess{t}, m.ID} }

// Enter implements txn.Entrance.
func (t *tx) Enter(mount string) engine.Tx { return &mounted{callerAccess{t}, mount} }

func (t *mounted) Record(p engine.Path) ([]byte, error) {
	key, err := t.name(p)
	if err != nil {
		return nil, err
	}
	_, value, err := t.Read(key)
	return value, err
}

// EncryptedRecord implements cached.Source.
func (t *mounted) EncryptedRecord(p engine.Path) (key, ciphertext []byte, _ *cached.Cache, err error) {
	if key, err = t.name(p); err != nil {
		return nil, nil, nil, err
	}
	r, err := t.Row(key)
	if err != nil || r == nil {
		return nil, nil, nil, err
	}
	return key, r.Value, &t.keys.records, nil
}

// declared returns the key of a record that is about to be written.
func (t *mounted) declared(p engine.Path) (fsm.Key, error) {
	if table := t.keys.directory.Mounts.Load(); invariant.Enabled && table != nil && table.ByID[t.id] != nil {
		m := table.ByID[t.id]
		invariant.Check(m.Backend == nil || m.Manifest.DataAt(p) != nil, "the manifest of %s does not declare the records in %q", m.Type, p[:min(len(p), 1)])
	}
	return t.name(p)
}

func (t *mounted) PutRecord(p engine.Path, value []byte) error {
	key, err := t.declared(p)
	if err != nil {
		return err
	}
	if err := t.applyProfile(p, value); err != nil {
		return err
	}
	return t.Put(key, value, nil)
}

// PutExpiring implements engine.Tx. Each put gets its own lease. The lease of an earlier put expires without effect, because it
// no longer owns the record.
func (t *mounted) PutExpiring(p engine.Path, value []byte, ttl time.Duration) error {
	key, err := t.declared(p)
	if err != nil {
		return err
	}
	return t.Tx.PutExpiring(key, value, ttl)
}

func (t *mounted) PutOwned(p engine.Path, value []byte) error {
	key, err := t.declared(p)
	if err != nil {
		return err
	}
	if t.Tokens.Who == nil || t.Tokens.Who.Lease == nil {
		return &engine.InvalidError{Why: "this data is stored per token, and the request has no token that can own it"}
	}
	if err := t.Put(key, value, t.Tokens.Who.Lease); err != nil || t.id != cubbyholeID { // other engines store a small note for each token
		return err
	}
	return t.countStaged(dataCubbyhole, len(t.Batch.Operations)-1, nil)
}

func (t *mounted) Hash(value string) (string, error) {
	hash, err := t.Barrier.ID("engine/"+t.id, []byte(value))
	return hex.EncodeToString(hash), err
}

func (t *mounted) FeatureLevel() uint64 { return t.View.FeatureLevel() }

func (t *mounted) StoresFingerprints() bool { return t.View.FeatureLevel() >= levels.Revocation }

func (t *mounted) TracksReuse() bool { return t.View.FeatureLevel() >= levels.Reuse }

// VersionAuthor implements kvapi.Authored. A background job, such as a rotation, writes as "conclave".
func (t *mounted) VersionAuthor() (string, error) {
	if t.View.FeatureLevel() < levels.Authors {
		return "", nil
	}
	if t.Tokens.Who == nil {
		return "conclave", nil
	}
	table, err := t.Mounts.Table()
	if err != nil {
		return "", err
	}
	return t.Tokens.Who.Token.Bearer(table), nil
}

func (t *mounted) DeleteRecord(p engine.Path) error {
	return t.stage(p, fsm.Operation{Kind: fsm.OpDeleteRecord})
}

// stage stages an operation on the record or secret at a path.
func (t *mounted) stage(p engine.Path, op fsm.Operation) (err error) {
	if op.Key, err = t.name(p); err != nil {
		return err
	}
	t.Stage(op)
	if op.Kind == fsm.OpDeleteRecord || op.Kind == fsm.OpSetLimits {
		return nil
	}
	t.changed = append(t.changed, p)
	change, err := t.sourceChange(op)
	if err != nil {
		return err
	}
	return t.scheduleSyncs(p, change)
}

// head reads the head of a secret and guards it.
func (t *mounted) head(key fsm.Key) (h *fsm.Head, err error) {
	h, known := t.heads[string(key)] // perhaps from a read without guards
	if !known {
		if h, err = t.View.Head(key); err != nil {
			return nil, err
		}
		t.heads[string(key)] = h
	}
	g := fsm.Guard{Kind: fsm.GuardHead, Key: key}
	if h != nil {
		g.Number, g.Revision = h.Current, h.Revision
	}
	t.Guard(g)
	return h, nil
}

func (t *mounted) Head(p engine.Path) (*engine.Head, error) {
	key, err := t.name(p)
	if err != nil {
		return nil, err
	}
	h, err := t.head(key)
	if err != nil || h == nil {
		return nil, err
	}
	return &engine.Head{Current: h.Current, Oldest: h.Oldest, Keep: h.Keep,
		Created: txn.Wall(h.Created), Updated: txn.Wall(h.Updated)}, nil
}

// Version implements engine.Tx. The guard on the head covers the version, because each change of a version
// changes the head's revision.
func (t *mounted) Version(p engine.Path, n uint64) (*engine.Version, error) {
	key, err := t.name(p)
	if err != nil {
		return nil, err
	}
	if _, err := t.head(key); err != nil {
		return nil, err
	}
	v, err := t.View.Version(key, n)
	if err != nil || v == nil {
		return nil, err
	}
	out := &engine.Version{Made: v.Made, Created: txn.Wall(v.Created), DeletedAt: txn.Wall(v.DeletedAt),
		Deleted: v.Deleted(t.View.Time()), Destroyed: v.Destroyed}
	if out.Deleted || out.Destroyed {
		return out, nil
	}
	t.Expiring(v.DeletedAt)
	out.Value, err = t.OpenSealed(seal.TableVersion, key, n, v.Value)
	return out, err
}

func (t *mounted) AppendVersion(p engine.Path, value []byte, ttl time.Duration) (uint64, error) {
	key, err := t.name(p)
	if err != nil {
		return 0, err
	}
	h, err := t.head(key)
	if err != nil {
		return 0, err
	}
	n := uint64(1)
	if h != nil {
		n = h.Current + 1
	}
	for _, op := range t.Batch.Operations {
		if op.Kind == fsm.OpAppendVersion && bytes.Equal(op.Key, key) {
			n++
		}
	}
	sealed, err := t.Seal(seal.TableVersion, key, n, value)
	if err != nil {
		return 0, err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpAppendVersion, Key: key, Number: n, Value: sealed, TTL: ttl})
	t.appended = appended{p, append(t.appended.versions, value), ttl}
	t.changed = append(t.changed, p)
	return n, t.scheduleSyncs(p, manifest.SourceChange{Offered: t.Now()})
}

func (t *mounted) ChangeVersions(p engine.Path, change engine.Change, numbers []uint64) error {
	kinds := map[engine.Change]fsm.OperationKind{engine.Delete: fsm.OpDeleteVersions,
		engine.Undelete: fsm.OpUndeleteVersions, engine.Destroy: fsm.OpDestroyVersions}
	kind, ok := kinds[change]
	if !ok {
		return fmt.Errorf("changing versions: unknown change %d", change)
	}
	return t.stage(p, fsm.Operation{Kind: kind, Numbers: numbers})
}

// RestoreFor implements engine.Tx. While some member does not support the feature, restored versions get no expiry.
func (t *mounted) RestoreFor(p engine.Path, numbers []uint64, ttl time.Duration) error {
	if t.View.FeatureLevel() < levels.RestoreFor {
		ttl = 0
	}
	return t.stage(p, fsm.Operation{Kind: fsm.OpUndeleteVersions, Numbers: numbers, TTL: ttl})
}

func (t *mounted) PurgeSecret(p engine.Path) error {
	return t.stage(p, fsm.Operation{Kind: fsm.OpPurgeSecret})
}

func (t *mounted) SetLimits(p engine.Path, keep uint64) error {
	return t.stage(p, fsm.Operation{Kind: fsm.OpSetLimits, Number: keep})
}

func (t *mounted) Children(dir engine.Path, after string, limit int) (names []string, more bool, err error) {
	return t.list(fsm.Secrets, dir, after, limit, func(*fsm.Keys) (bool, error) { return true, nil })
}

func (t *mounted) Records(dir engine.Path, after string, limit int) (names []string, more bool, err error) {
	return t.list(fsm.Records, dir, after, limit, func(keys *fsm.Keys) (bool, error) {
		r, err := keys.Record()
		return r != nil, err
	})
}

// A listing is a directory that a watched request has listed.
type listing struct {
	table  fsm.Table
	prefix fsm.Key
}

// list lists the direct children of a directory in a table. Keys are sorted by their blinded names, so each page has to scan
// every child. Below a child, it stops at the first existing row.
func (t *mounted) list(table fsm.Table, dir engine.Path, after string, limit int, there func(*fsm.Keys) (bool, error)) (names []string, more bool, err error) {
	parent, err := t.name(dir)
	if err != nil {
		return nil, false, err
	}
	if t.Watched {
		t.listed = append(t.listed, listing{table, parent})
	}
	keys, err := t.View.Keys(table, parent)
	if err != nil {
		return nil, false, err
	}
	page := txn.NewPage(after, limit, func(name string) string { return name })
	for ok := keys.Next(); ok; {
		key := keys.Key()
		if len(key) == len(parent) { // an entry with the directory's own name
			ok = keys.Next()
			continue
		}
		alive, err := there(keys)
		if err != nil {
			errClose := keys.Close()
			return nil, false, cmp.Or(err, errClose)
		}
		if !alive {
			ok = keys.Next()
			continue
		}
		name, rest, err := t.Barrier.UnblindSegment(parent, key)
		if err != nil {
			errClose := keys.Close()
			return nil, false, cmp.Or(err, errClose)
		}
		if len(rest) == 0 {
			page.Add(name)
			ok = keys.Next()
			continue
		}
		page.Add(name + "/")
		ok = keys.Skip(key[:len(key)-len(rest)])
	}
	if err := keys.Close(); err != nil {
		return nil, false, err
	}
	names, more = page.Done()
	return names, more, nil
}

// name returns the blinded key of a path in the mount.
func (t *mounted) name(p engine.Path) (fsm.Key, error) {
	path := t.id + "\x00" + p.String()
	if key, ok := t.names[path]; ok {
		return key, nil
	}
	key, err := t.Barrier.BlindPrefix(txn.SpaceSecret, append([]string{t.id}, p...))
	if err == nil {
		t.names[path] = key
	}
	return key, err
}

func (t *mounted) Leaseless() (bool, error) {
	n, err := t.View.Tally(mounts.LeaseTally(t.id))
	if err != nil || n > 0 {
		return false, err
	}
	waiting, err := t.View.Keys(fsm.Effects, mounts.Effects(t.id))
	if err != nil {
		return false, err
	}
	some := waiting.Next()
	return !some, waiting.Close()
}
