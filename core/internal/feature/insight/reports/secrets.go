package reports

import (
	"cmp"
	"errors"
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

func (p itemLocation) inventory() engine.Inventory { return p.mount.Manifest.Inventory }

func (p itemLocation) readPath() string {
	return p.mount.Path + p.inventory().ReadPath(p.mount.Options, p.name)
}

// item returns nil if there is none, or if the caller's policies deny it.
func (l reader) item(p itemLocation) (*engine.Item, error) {
	if p.name == "" || slices.Contains(strings.Split(p.name, "/"), "") || l.denied.Secret(p.path()) {
		return nil, nil
	}
	return p.inventory().Item(l.Mounts.Call(l.ctx, p.mount), p.name)
}

// defaultMount is assumed for a path without a mount, as on the command line.
const defaultMount = "secret/"

// mountOf splits a path into its mount and the rest. The mount is nil if it is not a secret engine.
func (l reader) mountOf(path string) (itemLocation, error) {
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

// find finds an item by its name with or without the mount, or by the path that reads it. It rejects a path that the caller's policies deny.
func (l reader) find(path string) (itemLocation, *engine.Item, error) {
	p, err := l.mountOf(path)
	if err != nil || p.mount == nil {
		return p, nil, err
	}
	item, err := l.item(p)
	if name := p.mount.ItemAt(p.name); item == nil && err == nil && name != "" {
		p.name = name
		item, err = l.item(p)
	}
	if err == nil && l.denied.Secret(p.path()) {
		err = deny.ErrSecret
	}
	return p, item, err
}

// slice is how many rows are read from one view.
const slice = 200

// items visits a slice of the items in a directory of a mount, as txn.Slice does.
func (l reader) items(dir itemLocation, after fsm.Key, visit func(itemLocation, *engine.Item) error) (next fsm.Key, err error) {
	one := func(name string) error {
		p := itemLocation{dir.mount, name}
		item, err := l.item(p)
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
	return txn.Slice(l.View, fsm.Secrets, prefix, after, slice, func(key fsm.Key) error {
		segments, err := l.Barrier.Unblind(txn.SpaceSecret, key)
		if err != nil {
			return err
		}
		return one(strings.Join(segments[1:], "/"))
	})
}

// describe returns what is known about an item.
func (l reader) describe(p itemLocation, item *engine.Item, known owners) (insight.Secret, *usage.Readers, error) {
	in := func(path string) string {
		if path == "" {
			return ""
		}
		return p.mount.Path + path
	}
	s := insight.Secret{Path: p.path(), Kind: item.Kind, Read: in(item.Read), Version: item.Version, Changed: item.Changed.UTC(), Ends: item.Ends.UTC(),
		Owner: cmp.Or(item.Metadata["owner"], known.of(p.path())), Rotate: in(item.Rotate), NextRotation: item.NextRotation.UTC(),
		Grace: item.Grace.UTC(), Failure: item.Failure, Waits: item.Waits, System: in(item.System)}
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
func (a *query) secretsBelow(path string) (all insight.List[insight.Secret], err error) {
	dir, err := a.mountOf(path)
	if err != nil || dir.mount == nil {
		return all, cmp.Or[error](err, errNoSecretsHere)
	}
	known, err := ownersIn(a.Tx)
	var after fsm.Key
	for seen := 0; err == nil && seen < maxRows && (seen == 0 || after != nil); seen += slice {
		after, err = a.items(dir, after, func(p itemLocation, item *engine.Item) error {
			s, _, err := a.describe(p, item, known)
			all.Rows = append(all.Rows, s)
			return err
		})
	}
	slices.SortFunc(all.Rows, byAge)
	all.More = after != nil
	return all, err
}

type secretPath struct {
	Path string `path:"path" doc:"path of a secret or role, such as secret/app/db or database/static-creds/web"`
}

func reportSecret(a *query, q *secretPath) (*insight.Detail, error) {
	p, item, err := a.find(q.Path)
	if err != nil || item == nil {
		return nil, cmp.Or[error](err, &engine.NotFoundError{What: "secret or role"})
	}
	known, err := ownersIn(a.Tx)
	if err != nil {
		return nil, err
	}
	secret, readers, err := a.describe(p, item, known)
	s, failure := a.survey()
	out := &insight.Detail{Basis: a.Basis, Secret: secret, Copies: s.copiesOf(secret.Path), Leaks: append([]engine.Leak{}, s.Leaks[secret.Path]...)}
	for _, r := range readers.List {
		one := insight.Reader{Who: r.Who, Name: r.Name, Role: r.Role, First: r.First, Last: r.Last, Times: r.Times,
			Policy: r.Policy, Pattern: a.pattern(r.Policy, r.Pattern), Networks: r.Networks}
		one.Judge(r.Watched, a.Basis.Now)
		// A suspended reader has no valid token, not even a batch token that has yet to expire, and cannot confirm.
		suspended, failure := a.suspended(&one)
		if suspended {
			r.Tokens = nil
		}
		err = cmp.Or(err, failure)
		if err == nil {
			err = a.countTokens(&one, r.Tokens, secret.Written)
		}
		one.Unconfirmed = !suspended && unconfirmed(&one, secret.Written)
		out.Readers.Rows = append(out.Readers.Rows, one)
	}
	out.Readers.More = readers.More
	out.Readers = out.Readers.First(maxRows)
	for _, e := range storedCredentials(secret.Path, item, known, a.wall()) {
		e.Name = "" // the caller need not be allowed to read the values
		out.Types = append(out.Types, e)
	}
	var unjudged error
	out.Violations, unjudged = violationsOf(a, p, item, s)
	credentials, undated := a.credentials(p, item)
	out.Credentials = sliceops.First(credentials, maxRows)
	destinations, unlisted := a.destinations(p)
	out.Destinations = destinations
	return out, errors.Join(err, failure, unjudged, undated, unlisted, a.advise(out, p))
}

// advise adds what an incident must know about an item.
func (a *query) advise(out *insight.Detail, p itemLocation) error {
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

// destinations lists the syncs of a secret.
func (l reader) destinations(p itemLocation) ([]insight.Destination, error) {
	table, err := l.Mounts.Table()
	if err != nil || p.mount == nil || p.name == "" {
		return nil, err
	}
	sys, _ := table.Find("sys/")
	return secretsync.Destinations(l.Mounts.Call(l.ctx, sys), p.mount.ID, strings.Split(p.name, "/"))
}

// The time of a read is a node's estimate, and the time of a change is before its commit. So a read counts as a read of the new
// value only after a margin. An application that watches needs none: if it had received the old value, it would have read again
// at once. For it, the watch notification is enough, because the node that served its read may have died before recording that.
const (
	readMargin  = 2 * time.Second
	watchMargin = -100 * time.Millisecond
)

// countTokens counts a reader's valid tokens, and those that have not read the current value.
func (a *query) countTokens(r *insight.Reader, all []usage.Token, changed time.Time) error {
	table, err := a.Mounts.Table()
	if err != nil {
		return err
	}
	login, _ := table.Find(mounts.AuthPrefix + r.Who)
	r.Person = r.Who == "token/root" || forPeople(login)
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
			r.Late += one(!changed.IsZero() && latest(t.Last, t.Told).Before(changed.Add(margin)))
		}
	}
	return nil
}

// unconfirmed reports whether a reader without a valid token has not read the current version. It may still run with an old value,
// as under 'conclave run --login', which revokes its token at the start.
func unconfirmed(r *insight.Reader, written time.Time) bool {
	margin := readMargin
	if r.Learns == insight.Watches {
		margin = watchMargin
	}
	return r.Tokens == 0 && !written.IsZero() && !r.Last.IsZero() && r.Last.Before(written.Add(margin))
}

func (a *query) suspended(r *insight.Reader) (bool, error) {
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
