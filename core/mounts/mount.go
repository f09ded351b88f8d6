// Package mounts is the mount table: what is mounted where, and which routes it serves. The table is one record and is compiled
// once for each revision. Start at Tx.Table.
package mounts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/routecache"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
)

// Tx is the mount table part of a transaction.
type Tx struct {
	*txn.Tx
	Cache *Directory
	// Answers are the results of engines' Ask and Work calls in earlier runs of the request. Never nil.
	Answers *engine.Answers
}

// TableKey is the record of all mounts. One record is enough because there are few.
var TableKey = fsm.Key{byte(txn.SpaceMount), 1}

// SystemTTL is the default and the maximum lifetime of tokens and leases where nothing else is configured: 32
// days.
const SystemTTL = 768 * time.Hour

// maxMounts bounds the table, because a record has a limited size.
const maxMounts = 4096

// Table is the mount table at one revision, compiled.
type Table struct {
	revision fsm.Revision
	rows     *storev1.MountTable
	ByPath   []*Mount // longest path first
	ByID     map[string]*Mount
	atPath   map[string]*Mount // those of ByPath, without the final slash
	renamed  []*Mount          // those of ByPath whose usage id is not their path
}

// Revision is the same for two tables only if they have the same mounts.
func (m *Table) Revision() fsm.Revision { return m.revision }

type Mount struct {
	engine.Mount
	Row     *storev1.Mount
	Backend engine.Backend // nil, like Routes: this binary does not know the type
	Routes  *engine.Routes
	// Manifest is all that the core knows about the type. It is empty if Backend is nil.
	Manifest manifest.Manifest
	// ClearOfRequests and ClearOfAnswers are the request and response fields that the audit log records unhashed.
	ClearOfRequests, ClearOfAnswers []string
	// Headers are the request headers that the audit log records. They are the same for all mounts.
	Headers []*storev1.AuditedHeader
}

// KeepsItems reports whether the mount is a secret engine from which applications read secrets.
func (m *Mount) KeepsItems() bool { return m.Manifest.Inventory != nil }

// IsTokenStore reports whether the mount is auth/token/, whose tokens come from no login.
func (m *Mount) IsTokenStore() bool { return m.Manifest.Login.Users == manifest.Tokens }

// ItemAt returns the secret or role that a read of a path in the mount returns, or "".
func (m *Mount) ItemAt(path string) string {
	if m.KeepsItems() {
		return m.Manifest.Inventory.ItemAt(m.Options, path)
	}
	return ""
}

// Table returns the mount table, and guards it.
func (t *Tx) Table() (*Table, error) {
	r, err := t.Row(TableKey)
	if err != nil {
		return nil, err
	}
	var revision fsm.Revision
	if r != nil {
		revision = r.Revision
	}
	return memo.AtRevision(&t.Cache.Mounts, revision, (*Table).Revision, func() (*Table, error) {
		rows := &storev1.MountTable{}
		if _, err := t.Message(TableKey, rows); err != nil { // there may be no record; then rows stays empty
			return nil, err
		}
		return t.Cache.compileMounts(revision, rows)
	})
}

// Compile returns the table that some rows would give. It stores nothing.
func (t *Tx) Compile(rows *storev1.MountTable) (*Table, error) { return t.Cache.compileMounts(0, rows) }

func (d *Directory) compileMounts(revision fsm.Revision, rows *storev1.MountTable) (*Table, error) {
	table := &Table{revision: revision, rows: rows, ByID: map[string]*Mount{}, atPath: map[string]*Mount{}}
	alike := d.routesInUse()
	for _, row := range d.withIdentity(table) {
		m := &Mount{Row: row, ID: row.Id, Path: row.Path, Accessor: row.Accessor, Type: row.Type, Options: row.Options,
			DefaultTTL: cmp.Or(row.DefaultTtl.AsDuration(), SystemTTL), MaxTTL: cmp.Or(row.MaxTtl.AsDuration(), SystemTTL)}
		// If this binary does not know the type, only this mount is unavailable.
		if m.Backend = d.Catalog.Backend(row.Path, row.Type); m.Backend != nil {
			kind := kindOf(row)
			if alike[kind] == nil {
				compiled, err := routecache.Compile(m.Backend, row.Options)
				if err != nil {
					return nil, fmt.Errorf("mount of type %s: %w", row.Type, err)
				}
				alike[kind] = &Mount{Routes: compiled.Routes, Manifest: compiled.Manifest}
			}
			m.Routes, m.Manifest = alike[kind].Routes, alike[kind].Manifest
			m.ClearOfRequests, m.ClearOfAnswers = exempted(m.Routes, row.AuditClearRequestKeys), exempted(m.Routes, row.AuditClearResponseKeys)
		}
		table.ByID[row.Id] = m
		if !row.Ending {
			table.ByPath, table.atPath[strings.TrimSuffix(row.Path, "/")] = append(table.ByPath, m), m
			if usageID(row) != row.Path {
				table.renamed = append(table.renamed, m)
			}
		}
	}
	slices.SortFunc(table.ByPath, func(a, b *Mount) int { return cmp.Compare(len(b.Path), len(a.Path)) })
	if system, _ := table.Find(SystemPath); system != nil {
		for _, m := range table.ByID {
			m.Headers = system.Row.AuditedHeaders
		}
	}
	return table, nil
}

// IdentityPath is where entities and groups are administered.
const IdentityPath = "identity/"

// withIdentity returns the rows of a table plus one for IdentityPath. That row is never stored, because earlier releases would
// not know it. They allowed mounting an engine at that path, and such a mount stays there.
func (d *Directory) withIdentity(table *Table) []*storev1.Mount {
	if d.Catalog.Engines[IdentityID] == nil || table.conflict(IdentityPath, "") != "" {
		return table.rows.Mounts
	}
	return append(slices.Clone(table.rows.Mounts), &storev1.Mount{Id: IdentityID, Path: IdentityPath, Type: IdentityID, Accessor: IdentityID,
		Description: "entities and groups"})
}

// IdentityID is the id and the type of the mount at IdentityPath.
const IdentityID = "identity"

// Uncovered returns the built-in mounts that the mount at from hides, and that appear when it moves; to is empty for its deletion.
func (t *Tx) Uncovered(from, to string) ([]*Mount, error) {
	before, err := t.Table()
	if err != nil {
		return nil, err
	}
	rows := slices.DeleteFunc(slices.Clone(before.rows.Mounts), func(row *storev1.Mount) bool { return row.Path == from })
	if to != "" {
		rows = append(rows, &storev1.Mount{Path: to})
	}
	after, err := t.Cache.compileMounts(0, &storev1.MountTable{Mounts: rows})
	if err != nil {
		return nil, err
	}
	return slices.DeleteFunc(after.ByPath, func(m *Mount) bool { return m.Path == to || before.ByID[m.ID] != nil }), nil
}

// routesInUse returns a mount of each kind in the last table. Mounts with the same type and options share their routes,
// because compiling routes takes a hundred times as long as everything else about a mount.
func (d *Directory) routesInUse() map[string]*Mount {
	all := map[string]*Mount{}
	if last := d.Mounts.Load(); last != nil {
		for _, m := range last.ByID {
			all[kindOf(m.Row)] = m
		}
	}
	return all
}

// kindOf is equal for mounts that have the same routes.
func kindOf(row *storev1.Mount) string {
	half := ""
	if strings.HasPrefix(row.Path, AuthPrefix) {
		half = AuthPrefix
	}
	kind := fmt.Sprintf("%s%q", half, row.Type)
	for _, name := range slices.Sorted(maps.Keys(row.Options)) {
		kind += fmt.Sprintf(" %q=%q", name, row.Options[name])
	}
	return kind
}

// SystemPath is where the administration of the cluster is mounted.
const SystemPath = "sys/"

// AuthPrefix is the path prefix of auth methods.
const AuthPrefix = "auth/"

// IDs returns the sorted ids of all mounts, including those that are being disabled.
func (m *Table) IDs() []string { return slices.Sorted(maps.Keys(m.ByID)) }

// Find returns the mount that contains path, and the rest of the path inside it.
func (m *Table) Find(path string) (*Mount, string) {
	if len(m.ByPath) == 0 {
		return nil, ""
	}
	// Try each prefix that ends before a slash, longest first. The slash at the end of a mount's path is optional.
	for end := min(len(path), len(m.ByPath[0].Path)); end > 0; end-- {
		if end < len(path) && path[end] != '/' {
			continue
		}
		if e := m.atPath[path[:end]]; e != nil {
			return e, path[min(end+1, len(path)):]
		}
	}
	return nil, ""
}

// Vouches reports whether a token that a mount issued at the given time is still valid. The mount must exist, and must not have
// been disabled since: restoring a mount from a snapshot does not revive its tokens.
func (m *Table) Vouches(id string, given time.Time) bool {
	e := m.ByID[id]
	return e != nil && (e.Row.TokensEndedAt == nil || given.After(e.Row.TokensEndedAt.AsTime()))
}

// ByAccessor returns the mount with an accessor, or nil.
func (m *Table) ByAccessor(accessor string) *Mount {
	i := slices.IndexFunc(m.ByPath, func(e *Mount) bool { return e.Accessor == accessor })
	if i < 0 {
		return nil
	}
	return m.ByPath[i]
}

// Call prepares a call to a mount's engine that the cluster makes on its own, without a request.
func (t *Tx) Call(ctx context.Context, m *Mount) *engine.Call {
	return &engine.Call{Tx: t.Engines.Enter(m.ID), Context: ctx, Mount: m.Mount, Rand: t.Rand, Path: m.Path, Answers: t.Answers, Clock: t.WallClock}
}

// Prefix returns the beginning of the keys at and below a path of a mount.
func (t *Tx) Prefix(id string, dir engine.Path) (fsm.Key, error) {
	return t.Barrier.BlindPrefix(txn.SpaceSecret, append([]string{id}, dir...))
}

// Mounts lists the mounts by path. Callers must not change the rows.
func (t *Tx) Mounts() ([]*storev1.Mount, error) {
	table, err := t.Table()
	if err != nil {
		return nil, err
	}
	rows := slices.DeleteFunc(slices.Clone(t.Cache.withIdentity(table)), (*storev1.Mount).GetEnding)
	slices.SortFunc(rows, func(a, b *storev1.Mount) int { return cmp.Compare(a.Path, b.Path) })
	return rows, nil
}

// Errors of changes to the mount table.
var (
	// ErrPathInUse: another mount is at the path, above it or below it.
	ErrPathInUse = errors.New("path is already in use")
	// ErrUnknownType: nothing of that type can be mounted.
	ErrUnknownType = errors.New("unknown type")
)

// Enable stages a new mount and fills in its id, accessor and time. With ErrPathInUse it returns the conflicting path.
func (t *Tx) Enable(row *storev1.Mount) (conflict string, err error) {
	table, err := t.Table()
	if err != nil {
		return "", err
	}
	backend := t.Cache.Catalog.Backend(row.Path, row.Type)
	if backend == nil {
		return "", ErrUnknownType
	}
	if t.View.FeatureLevel() < t.Cache.Catalog.level(row.Path, row.Type) {
		return "", &engine.InvalidError{Why: "a node of an earlier release does not support the type " + row.Type + ": upgrade all nodes first"}
	}
	if _, err := backend.Routes(row.Options); err != nil {
		return "", err
	}
	if conflict, err := t.checkConflict(table, row.Path, ""); err != nil {
		return conflict, err
	}
	if len(table.rows.Mounts) >= maxMounts {
		return "", engine.Invalid("there are %d mounts already, which is the limit", maxMounts)
	}
	if row.Id, err = auth.NewUUID(t.Rand); err != nil {
		return "", err
	}
	imported := row.Accessor
	if err := t.Christen(row, t.Now()); err != nil {
		return "", err
	}
	if row.Accessor = cmp.Or(imported, row.Accessor); table.ByAccessor(row.Accessor) != nil {
		return "", engine.Invalid("another mount has this accessor")
	}
	table.assignUsageID(row)
	return "", t.PutMounts(table.with(row))
}

// Christen assigns a new mount its accessor and creation time.
func (t *Tx) Christen(row *storev1.Mount, now time.Time) error {
	id, err := auth.NewUUID(t.Rand)
	if err != nil {
		return err
	}
	row.Accessor, row.CreatedAt = row.Type+"_"+id[:8], txn.TimestampOf(now)
	return nil
}

// checkConflict returns ErrPathInUse with the result of conflict. IdentityPath conflicts once entities or groups exist, because a
// mount would hide them while they still apply.
func (t *Tx) checkConflict(table *Table, path, except string) (string, error) {
	if conflict := table.conflict(path, except); conflict != "" {
		return conflict, ErrPathInUse
	}
	if !strings.HasPrefix(path, IdentityPath) {
		return "", nil
	}
	for _, space := range []fsm.Space{txn.SpaceEntity, txn.SpaceGroup, txn.SpaceFactor} {
		if revision, err := t.GuardSpace(space); err != nil || revision > 0 {
			return IdentityPath, cmp.Or(err, ErrPathInUse)
		}
	}
	return "", nil
}

// conflict returns the path of a mount that is at path, above it or below it, or "" if there is none. It
// ignores the mount at except.
func (m *Table) conflict(path, except string) string {
	for _, row := range m.rows.Mounts {
		if !row.Ending && row.Path != except && (strings.HasPrefix(path, row.Path) || strings.HasPrefix(row.Path, path)) {
			return row.Path
		}
	}
	return ""
}

func (t *Tx) PutMounts(rows *storev1.MountTable) error { return t.PutMessage(TableKey, rows, nil) }

// Change stages a changed row for the mount at path. The id must stay.
func (t *Tx) Change(path string, change func(*storev1.Mount) error) error {
	table, err := t.Table()
	if err != nil {
		return err
	}
	rows := txn.CloneMessage(table.rows)
	for _, row := range rows.Mounts {
		if row.Path == path && !row.Ending {
			if err := change(row); err != nil {
				return err
			}
			if backend := t.Cache.Catalog.Backend(row.Path, row.Type); backend != nil {
				if _, err := backend.Routes(row.Options); err != nil {
					return err // otherwise the whole table would fail to compile, and no mount would work
				}
			}
			return t.PutMounts(rows)
		}
	}
	return fault.ErrNoMount
}

// Move stages moving a mount, and returns its id. With ErrPathInUse it returns the conflicting path.
func (t *Tx) Move(from, to string) (id, conflict string, err error) {
	table, err := t.Table()
	if err != nil {
		return "", "", err
	}
	if conflict, err := t.checkConflict(table, to, from); err != nil {
		return "", conflict, err
	}
	m, _ := table.Find(from)
	if m == nil || m.Path != from || m.ID == IdentityID {
		return "", "", fault.ErrNoMount
	}
	row := txn.CloneMessage(m.Row)
	if t.View.FeatureLevel() >= levels.Revocation {
		row.UsageId = usageID(row)
	}
	if t.KeepsFormerPaths() {
		row.FormerPaths = FormerPaths(row, to)
	}
	row.Path = to
	return row.Id, "", t.PutMounts(table.with(row))
}

// Disable stages disabling a mount. The mount, its tokens and its leases become invalid at once. Its data becomes unreachable,
// and is deleted in limited steps by this and later entries. A mount with credentials in external systems stays hidden in the
// table, because revoking them needs its configuration.
func (t *Tx) Disable(path string) error {
	table, err := t.Table()
	if err != nil {
		return err
	}
	m, rest := table.Find(path)
	if m == nil || rest != "" || m.Path != path {
		return fault.ErrNoMount
	}
	if m.ID == IdentityID {
		return &engine.InvalidError{Why: IdentityPath + " cannot be unmounted"}
	}
	t.Stage(fsm.Operation{Kind: fsm.OpRevokeGroup, Key: Group(m.ID)})
	busy, err := t.busy(m.ID)
	if err != nil {
		return err
	}
	// What outlives a mount is decided only once it takes no more requests, or a concurrent revocation could be lost.
	if m.Manifest.Effects != nil || busy && m.Manifest.Retires() || t.mayOutlive(m) {
		return t.Change(path, func(row *storev1.Mount) error {
			row.Ending = true
			return nil
		})
	}
	return t.purge(table, m.ID)
}

// purge stages the removal of a mount and of its data.
func (t *Tx) purge(table *Table, id string) error {
	if err := t.forgetRevocations(table); err != nil {
		return err
	}
	if err := t.purgeData(table.ByID[id]); err != nil {
		return err
	}
	rows := slices.DeleteFunc(slices.Clone(table.rows.Mounts), func(row *storev1.Mount) bool { return row.Id == id })
	return t.PutMounts(&storev1.MountTable{Mounts: rows})
}

// PurgeEnding stages the removal of one disabled mount that has no credentials left to revoke.
func (t *Tx) PurgeEnding() error {
	table, err := t.Table()
	if err != nil {
		return err
	}
	for _, row := range table.rows.Mounts {
		if !row.Ending {
			continue
		}
		busy, err := t.busy(row.Id)
		if err != nil {
			return err
		}
		if !busy {
			return t.purge(table, row.Id)
		}
	}
	return nil
}

// busy reports whether a mount has leases or wake-ups, whether they are due or not.
func (t *Tx) busy(id string) (bool, error) {
	if left, err := t.CountOf(id, false); err != nil || left > 0 {
		return true, err
	}
	return txn.Any(t.View.Grouped(Group(id)))
}

// Group returns the name of the group of a mount's leases. It is stored in each lease's row and in an index, so it is a short
// hash. The hash is only for a fixed length, not for secrecy.
func Group(id string) fsm.Key {
	return append(fsm.Key{byte(txn.SpaceMount), 2}, Digest(id)...)
}

// LoginHasName reports whether the path of a login contains the user's name.
func (m *Mount) LoginHasName() bool {
	if m.Routes == nil {
		return false
	}
	match, _ := m.Routes.Find(engine.VerbWrite, "login/name")
	return match.Route != nil
}

// Directory caches a node's compiled mount table. The table is immutable, and is replaced when a transaction sees another
// revision. The cache lives as long as the keys, so a sealed node has none.
type Directory struct {
	Catalog Catalog
	Mounts  atomic.Pointer[Table]
}

// Catalog has the types that this binary can mount.
type Catalog struct {
	Engines map[string]engine.Backend // by type
	Auth    map[string]engine.Backend
	Levels  map[string]uint64 // by type: the feature level that it requires
	// Drivers speak the APIs of connections, by their type. Package catalogue has them.
	Drivers map[connection.Type]connection.Driver
}

// SecretsLevelPrefix precedes the type in Catalog.Levels for a secrets engine that is newer than the auth method of the same type.
const SecretsLevelPrefix = "secrets/"

func (c Catalog) level(path, kind string) uint64 {
	if level, own := c.Levels[SecretsLevelPrefix+kind]; own && !strings.HasPrefix(path, AuthPrefix) {
		return level
	}
	return c.Levels[kind]
}

// Plugged is implemented by engines that work with several kinds of systems.
type Plugged interface {
	Plugins() []string // the plug-in names that configurations use
}

// Plugins lists what this node can mount and connect to, under the kinds that clients know: auth, secret and
// database. Each list is sorted.
func (t *Tx) Plugins() map[string][]string {
	c := t.Cache.Catalog
	all := map[string][]string{"auth": slices.Sorted(maps.Keys(c.Auth)), "secret": slices.Sorted(maps.Keys(c.Engines)), "database": {}}
	for _, name := range all["secret"] {
		if e, ok := c.Engines[name].(Plugged); ok {
			all["database"] = append(all["database"], e.Plugins()...)
		}
	}
	slices.Sort(all["database"])
	return all
}

// Backend returns the backend for a mount of a type, or nil if this binary has none.
func (c Catalog) Backend(path, kind string) engine.Backend {
	if strings.HasPrefix(path, AuthPrefix) {
		return c.Auth[kind]
	}
	return c.Engines[kind]
}

// Manifest returns the manifest of a mount that is not in the table, without the classes of its routes. It is empty for an unknown type.
func (c Catalog) Manifest(row *storev1.Mount) manifest.Manifest {
	if b := c.Backend(row.Path, row.Type); b != nil {
		return manifest.Of(b, row.Options, nil)
	}
	return manifest.Manifest{}
}

// exempted returns the wanted fields that the audit log may record unhashed. Secret fields are never among them, because whoever
// may tune a mount is not necessarily allowed to read its data or log in as its users.
func exempted(routes *engine.Routes, wanted []string) []string {
	return slices.DeleteFunc(slices.Clone(wanted), func(field string) bool {
		return field != "accessor" && !routes.MayShow(field) // core adds the accessor to each login response
	})
}
