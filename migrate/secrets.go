package migrate

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
)

// maxPath stops the walk through a source with endlessly nested directories.
const maxPath = 4096

// secrets copies a kv mount.
func (p *pass) secrets(ctx context.Context, m mount) {
	w := &walk{pass: p, of: m, mount: m.path, listed: m.path, batcher: writeBatcher{size: p.Parallel / 4}}
	w.copy = w.plain
	if m.kind() == kindKV2 {
		var limit struct {
			MaxVersions uint64 `json:"max_versions"`
		}
		if _, err := p.target.has(ctx, m.path+kvConfig.path, &limit); err != nil {
			limit.MaxVersions = 1 // unknown: each secret sets its own while it is copied
		}
		w.listed, w.copy, w.keeps = m.path+kvapi.Metadata, w.versioned, limit.MaxVersions
		w.details = &details{source: p.Source, mount: m.path}
	}
	for _, start := range p.starts(m.path) {
		if start != "" {
			w.secret(ctx, start, listingHints{})
			start += "/"
		}
		w.directory(ctx, start)
	}
	w.group.Wait()
	if m.kind() == kindKV2 && p.wants(m.path) {
		p.records(ctx, m, []row{kvConfig}) // last, or old versions would get the TTL meant for new ones
	}
}

// starts returns the paths in a mount at which the copy begins: a token with access to a subtree may be unable to list its
// parents.
func (p *pass) starts(mount string) (starts []string) {
	if p.wants(mount) {
		return []string{""}
	}
	for _, only := range slices.Sorted(slices.Values(p.Only)) {
		path, inside := strings.CutPrefix(strings.Trim(only, "/"), mount)
		if inside && !slices.ContainsFunc(starts, func(start string) bool { return within(path, start) }) {
			starts = append(starts, path)
		}
	}
	return starts
}

// A walk visits the secrets of one mount. Paths in it are below the mount.
type walk struct {
	*pass
	of      mount
	mount   string   // its path
	listed  string   // where directories are listed
	keeps   uint64   // the cluster's limit of versions in this mount; 0: the default
	details *details // nil: the mount has no metadata
	copy    func(ctx context.Context, path string, said listingHints) (changed bool, err error)
	group   sync.WaitGroup
	batcher writeBatcher
}

// listingHints is what earlier listings said about a secret. It may be stale.
type listingHints struct {
	unlisted bool     // the cluster's directory lacked it
	history  *history // at the source; nil: not known
}

// secret copies one secret.
func (w *walk) secret(ctx context.Context, path string, said listingHints) {
	if w.skipsSecret != nil && w.skipsSecret(w.mount+path) {
		return
	}
	changed, err := w.copy(ctx, path, said)
	w.note(ctx, Secrets, w.mount+path, changed, err)
}

func (w *walk) directory(ctx context.Context, dir string) {
	listed, err := w.Source.list(ctx, w.listed+dir)
	if err != nil {
		w.note(ctx, Secrets, w.mount+dir, false, err)
	}
	if err == nil {
		for _, name := range w.onlyHere(ctx, Secrets, w.listed+dir, listed.Keys) {
			w.harmless(w.mount+dir+name, "secret or directory")
		}
	}
	var unlisted map[string]bool
	var histories map[string]*history
	if w.details != nil {
		var release func()
		unlisted = w.unlisted(ctx, dir, listed.Keys)
		histories, release = w.details.of(ctx, dir, len(listed.Keys))
		defer release()
	}
	for _, name := range listed.Keys {
		switch segment := strings.TrimSuffix(name, "/"); {
		case ctx.Err() != nil:
			return
		case segment == "" || segment == "." || segment == ".." || len(dir+name) > maxPath:
			w.note(ctx, Secrets, w.mount+dir+name, false, refusal("its path is too long, or has an empty or dot segment"))
		case segment != name:
			w.spawn(&w.group, func() { w.directory(ctx, dir+name) })
		default:
			w.spawn(&w.group, func() { w.secret(ctx, dir+name, listingHints{unlisted[name], histories[name]}) })
		}
	}
}

// unlisted returns the names that the cluster's directory lacks. One listing thus saves a request for each.
func (w *walk) unlisted(ctx context.Context, dir string, names []string) map[string]bool {
	if w.Mode != Copy || len(names) < 2 {
		return nil
	}
	here, err := w.target.list(ctx, w.listed+dir)
	if err != nil { // the token need not have this permission, and other errors show up at each secret
		return nil
	}
	lacks := make(map[string]bool, len(names))
	for _, name := range names {
		lacks[name] = true
	}
	for _, name := range here.Keys {
		delete(lacks, name)
	}
	return lacks
}

// plain copies a kv version 1 secret. It always reads first, because there is no check-and-set.
func (w *walk) plain(ctx context.Context, path string, _ listingHints) (bool, error) {
	var from, to document
	if err := w.Source.read(ctx, w.mount+path, &from); err != nil {
		return false, err
	}
	exists, err := w.target.has(ctx, w.mount+path, &to)
	if err != nil || exists && w.digests.of(from.data()) == w.digests.of(to.data()) {
		return false, err
	}
	w.noteSecret(w.of, w.mount+path, exists)
	differs := ""
	if exists {
		differs = "values"
	}
	return w.settle(w.mount+path, differs, func() error { return w.target.write(ctx, w.mount+path, from) })
}

// A document is the data of a secret as JSON. Numbers keep their digits.
type document map[string]json.RawMessage

func (d document) data() client.Data {
	data := make(client.Data, len(d))
	for name, raw := range d {
		var text string
		if raw[0] == '"' && json.Unmarshal(raw, &text) == nil {
			data[name] = client.Text(text)
		} else {
			data[name] = client.JSON(raw)
		}
	}
	return data
}
