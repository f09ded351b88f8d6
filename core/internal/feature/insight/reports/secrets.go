package reports

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/internal/feature/syncs/secretsync"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// An itemLocation is the name of an item in a mount. The item need not exist.
type itemLocation struct {
	mount *mounts.Mount
	name  string
}

func (p itemLocation) path() string { return p.mount.Path + p.name }

func (p itemLocation) mountInventory() engine.Inventory { return p.mount.Manifest.Inventory }

func (p itemLocation) apiPath() string {
	return p.mount.Path + p.mountInventory().ReadPath(p.mount.Options, p.name)
}

// readItem returns the item at a location. It returns nil if there is none, or if the caller's policies deny it.
func (l storeReader) readItem(p itemLocation) (*engine.Item, error) {
	if p.name == "" || slices.Contains(strings.Split(p.name, "/"), "") || l.denied.Secret(p.path()) {
		return nil, nil
	}
	return p.mountInventory().Item(l.Mounts.Call(l.ctx, p.mount), p.name)
}

// defaultMount is assumed for a path without a mount, as on the command line.
const defaultMount = "secret/"

// mountOf splits a path into its mount and the rest. The mount is nil if it is not a secret engine.
func (l storeReader) mountOf(path string) (itemLocation, error) {
	table, err := l.Mounts.Table()
	if err != nil {
		return itemLocation{}, err
	}
	path = strings.Trim(path, "/") + "/"
	m, rest := table.Find(path)
	if m == nil {
		m, rest = table.Find(defaultMount + path)
	}
	if m == nil || !m.KeepsItems() {
		return itemLocation{}, nil
	}
	return itemLocation{m, strings.TrimSuffix(rest, "/")}, nil
}

// findItem finds an item by its name, with or without the mount, or by the API path at which it is read. It fails if the caller's
// policies deny the item.
func (l storeReader) findItem(path string) (itemLocation, *engine.Item, error) {
	p, err := l.mountOf(path)
	if err != nil || p.mount == nil {
		return p, nil, err
	}
	item, err := l.readItem(p)
	if name := p.mount.ItemAt(p.name); item == nil && err == nil && name != "" {
		p.name = name
		item, err = l.readItem(p)
	}
	if err == nil && l.denied.Secret(p.path()) {
		err = deny.ErrSecret
	}
	return p, item, err
}

// rowsPerView is how many records a scan reads from one snapshot of the store before it takes a new one, so that no snapshot stays
// open for long.
const rowsPerView = 200

// visitItems visits up to rowsPerView items in a directory of a mount, beginning after a key. It returns the key at which to continue,
// or nil at the end.
func (l storeReader) visitItems(dir itemLocation, after fsm.Key, visit func(itemLocation, *engine.Item) error) (next fsm.Key, err error) {
	one := func(name string) error {
		p := itemLocation{dir.mount, name}
		item, err := l.readItem(p)
		if err != nil || item == nil {
			return err
		}
		return visit(p, item)
	}
	if roster := dir.mount.Manifest.Roster; roster != nil {
		names, err := roster.ItemNames(l.Mounts.Call(l.ctx, dir.mount))
		for _, name := range names {
			if err == nil && (dir.name == "" || strings.HasPrefix(name+"/", dir.name+"/")) {
				err = one(name)
			}
		}
		return nil, err
	}
	prefix, err := l.Barrier.BlindPrefix(txn.SpaceSecret,
		append([]string{dir.mount.ID}, strings.FieldsFunc(dir.name, func(c rune) bool { return c == '/' })...))
	if err != nil {
		return nil, err
	}
	return txn.Slice(l.View, fsm.Secrets, prefix, after, rowsPerView, func(key fsm.Key) error {
		segments, err := l.Barrier.Unblind(txn.SpaceSecret, key)
		if err != nil {
			return err
		}
		return one(strings.Join(segments[1:], "/"))
	})
}

// describeItem returns an item's row in the inventory, and the identities that have read it.
func (l storeReader) describeItem(p itemLocation, item *engine.Item, known ownersByPath) (insight.Secret, *usage.Readers, error) {
	in := func(path string) string {
		if path == "" {
			return ""
		}
		return p.mount.Path + path
	}
	s := insight.Secret{Path: p.path(), Kind: item.Kind, Read: in(item.Read), Version: item.Version, Changed: item.Changed.UTC(), Ends: item.Ends.UTC(),
		Owner: cmp.Or(item.Metadata["owner"], known.ownerOf(p.path())), Rotate: in(item.Rotate), NextRotation: item.NextRotation.UTC(),
		Grace: item.Grace.UTC(), NoOverlap: item.NoOverlap, Failure: item.Failure, Waits: item.Waits, System: in(item.System),
		LastUsed: item.Used.UTC()}
	readers, err := usage.CurrentReaders(l.Mounts, p.mount.ID, item.Read)
	s.Readers = len(readers.List)
	for _, r := range readers.List {
		if r.Last.After(s.LastRead) {
			s.LastRead, s.LastReader = r.Last, r.Who
		}
	}
	if err == nil {
		err = l.setAge(&s, p, item)
	}
	return s, readers, err
}

// byAge puts dynamic secrets, which have no age, last.
func byAge(a, b insight.Secret) int {
	if a.Changed.IsZero() != b.Changed.IsZero() {
		return b.Changed.Compare(a.Changed)
	}
	return cmp.Or(a.Changed.Compare(b.Changed), cmp.Compare(a.Path, b.Path))
}

// secretsBelow describes up to maxRows secrets below a path.
func (a *reportQuery) secretsBelow(path string) (all insight.List[insight.Secret], err error) {
	dir, err := a.mountOf(path)
	if err != nil || dir.mount == nil {
		return all, cmp.Or[error](err, errNoSecretsHere)
	}
	known, err := readOwners(a.Tx)
	var after fsm.Key
	for seen := 0; err == nil && seen < maxRows && (seen == 0 || after != nil); seen += rowsPerView {
		after, err = a.visitItems(dir, after, func(p itemLocation, item *engine.Item) error {
			s, _, err := a.describeItem(p, item, known)
			all.Rows = append(all.Rows, s)
			return err
		})
	}
	slices.SortFunc(all.Rows, byAge)
	all.More = after != nil
	return all, err
}

type secretReportRequest struct {
	Path string `path:"path" doc:"path of a secret or role, such as secret/app/db or database/static-creds/web"`
}

func reportSecret(a *reportQuery, q *secretReportRequest) (*insight.Detail, error) {
	p, item, err := a.findItem(q.Path)
	if err != nil || item == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "secret or role"})
	}
	known, err := readOwners(a.Tx)
	if err != nil {
		return nil, err
	}
	secret, readers, err := a.describeItem(p, item, known)
	if err != nil {
		return nil, err
	}
	s, err := a.currentSurvey()
	if err != nil {
		return nil, err
	}
	out := &insight.Detail{Basis: a.Basis, Secret: secret, Copies: s.duplicatesOf(secret.Path), Leaks: append([]engine.Leak{}, s.Leaks[secret.Path]...)}
	for _, r := range readers.List {
		row, err := a.describeReader(r, secret.Written)
		if err != nil {
			return nil, err
		}
		out.Readers.Rows = append(out.Readers.Rows, row)
	}
	out.Undelivered = sliceops.First(item.Unconfirmed, maxRows)
	out.Readers.More = readers.More
	out.Readers = out.Readers.First(maxRows)
	for _, e := range storedCredentials(secret.Path, item, known, a.wallClockTime()) {
		e.Name = "" // the caller need not be allowed to read the values
		out.Types = append(out.Types, e)
	}
	out.Violations, err = violationsOf(a, p, item, s)
	if err != nil {
		return nil, err
	}
	credentials, err := a.credentialsOfItem(p, item)
	if err != nil {
		return nil, err
	}
	out.Credentials = sliceops.First(credentials, maxRows)
	out.Destinations, err = a.syncDestinations(p)
	if err != nil {
		return nil, err
	}
	return out, a.addIncidentAdvice(out, p)
}

// describeReader returns the row for an identity that has read a secret. written is when the secret's current version was written.
func (a *reportQuery) describeReader(r usage.Reader, written time.Time) (insight.Reader, error) {
	row := insight.Reader{Who: r.Who, Name: r.Name, Role: r.Role, First: r.First, Last: r.Last, Times: r.Times,
		Policy: r.Policy, Pattern: a.patternIfVisible(r.Policy, r.Pattern), Networks: r.Networks}
	row.Judge(r.Watched, a.Basis.Now)
	suspended, err := a.isSuspended(&row)
	if err != nil {
		return row, err
	}
	if suspended { // none of its tokens works, not even a batch token that has yet to expire
		r.Tokens = nil
	}
	if err := a.countTokens(&row, r.Tokens, written); err != nil {
		return row, err
	}
	row.Unconfirmed = !suspended && mayUseOldValue(&row, written)
	return row, nil
}

// addIncidentAdvice adds what a responder needs if the item has leaked: the engine's advice, the paths of its leases, and whether it
// is a honeytoken.
func (a *reportQuery) addIncidentAdvice(out *insight.Detail, p itemLocation) error {
	if d := p.mount.Manifest.Exported(); d != nil {
		out.Advice = d.Advice
	}
	if paths := p.mount.IssuingWrites(p.name); len(paths) > 1 {
		for _, path := range paths {
			out.LeasePaths = append(out.LeasePaths, p.mount.Path+path)
		}
	}
	table, err := a.Mounts.Table()
	if err != nil {
		return err
	}
	sys, _ := table.Find(mounts.SystemPath)
	if a.could(sys, "alerts/honey", engine.VerbRead) || out.Secret.Readers > 0 && a.could(sys, "incidents", engine.VerbWrite) {
		mark, err := alerts.HoneyAt(a.Tx, p.mount.ID, p.name)
		out.Honeytoken = mark != nil
		return err
	}
	return nil
}

// syncDestinations lists the syncs of a secret.
func (l storeReader) syncDestinations(p itemLocation) ([]insight.Destination, error) {
	table, err := l.Mounts.Table()
	if err != nil || p.mount == nil || p.name == "" {
		return nil, err
	}
	sys, _ := table.Find("sys/")
	return secretsync.Destinations(l.Mounts.Call(l.ctx, sys), p.mount.ID, strings.Split(p.name, "/"))
}

// These margins decide whether a read has returned a secret's new value. The recorded times of reads and of changes are inexact, so an
// ordinary read counts only if it is at least readMargin later than the change.
//
// An application that watches the secret reads again whenever it is notified, so it cannot keep the old value. Its read or
// notification counts even if it was recorded slightly before the change, which is why watchMargin is negative.
const (
	readMargin  = 2 * time.Second
	watchMargin = -100 * time.Millisecond
)

// countTokens counts the valid tokens of an identity that has read a secret, and how many of them have not read its current value.
func (a *reportQuery) countTokens(r *insight.Reader, all []usage.Token, changed time.Time) error {
	table, err := a.Mounts.Table()
	if err != nil {
		return err
	}
	login, _ := table.Find(mounts.AuthPrefix + r.Who)
	r.Person = r.Who == "token/root" || hasHumanUsers(login)
	for _, t := range all {
		alive, err := t.Alive(a.Tx)
		if err != nil {
			return err
		}
		margin := readMargin
		if !t.Told.IsZero() {
			margin = watchMargin
		}
		if alive {
			r.Tokens++
			r.Late += oneIf(!changed.IsZero() && latestTime(t.Last, t.Told).Before(changed.Add(margin)))
		}
	}
	return nil
}

// mayUseOldValue reports whether a reader has no valid token left, and has not read the current version. Such an application may still
// be running with the old value: 'conclave run --login', for example, revokes its token after the start.
func mayUseOldValue(r *insight.Reader, written time.Time) bool {
	margin := readMargin
	if r.Learns == insight.Watches {
		margin = watchMargin
	}
	return r.Tokens == 0 && !written.IsZero() && !r.Last.IsZero() && r.Last.Before(written.Add(margin))
}

func (a *reportQuery) isSuspended(r *insight.Reader) (bool, error) {
	table, err := a.Mounts.Table()
	if err != nil {
		return false, err
	}
	m, name := table.Find(mounts.AuthPrefix + r.Who)
	if m == nil {
		return false, nil
	}
	return a.Tokens.Off.Any(append(issuer.AccountKeys(m.Accessor, name), issuer.RoleKey(m.Accessor, r.Role)))
}
