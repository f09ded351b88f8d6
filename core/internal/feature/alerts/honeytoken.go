package alerts

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/internal/deny"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/alert"
)

// honeytokenRoutes take a honeytoken's path in the request body, not in the URL. The audit log hashes bodies but shows URLs, so a URL
// would reveal which secrets are honeytokens.
func honeytokenRoutes() []engine.Route {
	return []engine.Route{
		core.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "alerts/honey", Summary: "List the honeytokens."}, listHoneytokens),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "alerts/honey", Writes: true,
			Summary: "Mark a secret as a honeytoken: each read of it raises an alert."}, markHoneytoken),
		core.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "alerts/honey/unmark", Writes: true,
			Summary: "Unmark a honeytoken. The secret is not deleted."}, unmarkHoneytoken),
	}
}

// apiPathOfItem returns the API path, within the mount, at which an item is read. It returns "" if the name is not valid in that
// mount.
func apiPathOfItem(m *mounts.Mount, name string) string {
	if inventory := m.Manifest.Inventory; inventory != nil {
		if path := inventory.ReadPath(m.Options, name); m.ItemAt(path) == name {
			return path
		}
	}
	return ""
}

func describeHoneytoken(c *core.Call, table *mounts.Table, h *alerts.Honey) (alert.Honey, error) {
	out := alert.Honey{Path: h.Path, Since: h.Since, By: h.By, Note: h.Note}
	m := table.ByID[h.Mount]
	if m == nil || m.Row.Ending || !m.KeepsItems() {
		return out, nil
	}
	item, err := m.Manifest.Inventory.Item(c.Mounts.Call(c.Context, m), h.Name)
	out.Path, out.Read, out.Exists = m.Path+h.Name, m.Path+apiPathOfItem(m, h.Name), item != nil
	return out, err
}

func listHoneytokens(c *core.Call, _ *struct{}) (*alert.HoneyList, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	marks, err := alerts.AllHoney(c.Upkeep.Tx)
	if err != nil {
		return nil, err
	}
	out := &alert.HoneyList{Honey: make([]alert.Honey, len(marks))}
	for i, h := range marks {
		if out.Honey[i], err = describeHoneytoken(c, table, h); err != nil {
			return nil, err
		}
	}
	denied, err := deny.For(&c.Tokens)
	if err != nil {
		return nil, err
	}
	out.Honey = slices.DeleteFunc(out.Honey, func(h alert.Honey) bool { return denied.Secret(h.Path) })
	slices.SortFunc(out.Honey, func(a, b alert.Honey) int { return cmp.Compare(a.Path, b.Path) })
	return out, nil
}

type honeytokenPath struct {
	Path engine.Text `json:"secret_path" secret:"true" doc:"the mount and the name, such as secret/prod/aws"`
}

// resolve returns the mount and item name for a path, which may also be an API path.
func (p honeytokenPath) resolve(table *mounts.Table) (*mounts.Mount, string, error) {
	m, name := table.Find(strings.TrimPrefix(string(p.Path), "/"))
	if m == nil || !m.KeepsItems() {
		return nil, "", engine.Invalid("the path must begin with the mount of a secret engine, such as secret/prod/aws")
	}
	if _, err := engine.ParsePath(name, 0); err != nil {
		return nil, "", err
	}
	if name = cmp.Or(m.ItemAt(name), name); apiPathOfItem(m, name) == "" {
		return nil, "", engine.Invalid("this mount does not return a secret at that path")
	}
	return m, name, nil
}

type markHoneytokenRequest struct {
	honeytokenPath
	Note  engine.Text `json:"note" doc:"the purpose of the honeytoken"`
	Fresh engine.Bool `json:"fresh" doc:"fail unless the path is unused and in a kv mount; for callers that write the secret next"`
}

// maxHoneytokenPath limits a honeytoken's path, in bytes. Usage tracking does not record longer paths of denied reads, so an attempt
// to read such a honeytoken would raise no alert.
const maxHoneytokenPath = 500

func markHoneytoken(c *core.Call, r *markHoneytokenRequest) (*alert.Honey, error) {
	by, err := authorOfNote(c, r.Note)
	if err != nil {
		return nil, err
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	m, name, err := r.resolve(table)
	if err != nil {
		return nil, err
	}
	if denied, err := deny.For(&c.Tokens); err != nil || denied.Secret(m.Path+name) {
		return nil, cmp.Or(err, deny.ErrSecret)
	}
	marks, err := alerts.AllHoney(c.Upkeep.Tx)
	if err != nil {
		return nil, err
	}
	h := &alerts.Honey{Mount: m.ID, Name: name, Path: m.Path + name, Since: c.Upkeep.Now().UTC(), By: by, Note: string(r.Note)}
	if i := slices.IndexFunc(marks, func(o *alerts.Honey) bool { return o.Mount == h.Mount && o.Name == h.Name }); i >= 0 {
		h.Since, h.Note = marks[i].Since, cmp.Or(h.Note, marks[i].Note)
	} else if len(marks) >= alerts.MaxHoney {
		return nil, engine.Invalid("there are already %d honeytokens: unmark one", alerts.MaxHoney)
	}
	out, err := describeHoneytoken(c, table, h)
	switch {
	case err != nil:
		return nil, err
	case len(h.Path) > maxHoneytokenPath:
		return nil, engine.Invalid("the path of a honeytoken can have at most %d bytes", maxHoneytokenPath)
	case bool(r.Fresh) && (out.Exists || !m.Manifest.KeyValue):
		return nil, engine.Invalid("the path is in use, or not in a kv mount: choose another, or use 'conclave alert honeytoken mark' for an existing secret")
	case !bool(r.Fresh) && !out.Exists:
		c.Warn("nothing is stored at this path; an attempt to read it still raises an alert")
	}
	readers, err := usage.ReadersOf(c.Upkeep.Tx, m.ID, apiPathOfItem(m, name))
	if err != nil {
		return nil, err
	}
	if n := len(readers.List); n > 0 {
		c.Warn("it has had readers (%d, the last on %s), and each of them will raise an alert", n, readers.List[0].Latest().UTC().Format(time.DateOnly))
	}
	return &out, h.Put(c.Upkeep.Tx)
}

func unmarkHoneytoken(c *core.Call, r *honeytokenPath) (*none, error) {
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	marks, err := alerts.AllHoney(c.Upkeep.Tx)
	if err != nil {
		return nil, err
	}
	if denied, err := deny.For(&c.Tokens); err != nil || denied.Secret(string(r.Path)) || denied.Mentions(strings.TrimPrefix(string(r.Path), "/")) {
		return nil, cmp.Or(err, deny.ErrSecret)
	}
	listed := func(h *alerts.Honey) bool { // even if its mount no longer exists
		if m := table.ByID[h.Mount]; m != nil && !m.Row.Ending {
			return m.Path+h.Name == string(r.Path)
		}
		return h.Path == string(r.Path)
	}
	i := slices.IndexFunc(marks, listed)
	if m, name, err := r.resolve(table); i < 0 && err == nil {
		i = slices.IndexFunc(marks, func(h *alerts.Honey) bool { return h.Mount == m.ID && h.Name == name })
	}
	if i < 0 {
		return nil, &engine.NotFoundError{What: "honeytoken"}
	}
	return nil, marks[i].Delete(c.Upkeep.Tx)
}
