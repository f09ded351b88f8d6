package kv

import (
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/authz"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Invariant: these routes name a secret only if the caller may list or read it, and its fields and versions only if the caller may read it.
// They show no name from a directory whose listing a rule denies.

const (
	defaultBrowseLimit = 200
	maxBrowseLimit     = 1000
	maxSearchResults   = 256 // bytes
)

type browseRequest struct {
	Path      string      `path:"path" doc:"the directory; empty: the whole mount"`
	Details   engine.Bool `json:"details" doc:"also describe the current version of each secret whose data or metadata the caller may read"`
	Recursive engine.Bool `json:"recursive" doc:"list the secrets in all subdirectories, in place of those directories"`
	searchRequest
}

type searchRequest struct {
	Search   engine.Text `json:"search" doc:"case-insensitive words that a path below the directory must all contain; if empty, version 2 lists the directory"`
	InFields engine.Bool `json:"in_fields" doc:"find instead the secrets that have the words only together with the name of a field"`
	After    string      `json:"after" doc:"continue after this name, from the previous response"`
	Limit    engine.Int  `json:"limit" doc:"maximum number of names; 200 by default, and up to 1000"`
}

type browseResponse struct {
	Entries []browsed `json:"entries"`
	After   string    `json:"after" doc:"cursor for the next page; empty: no more results"`
}

type browsed struct {
	Name    string         `json:"name" doc:"its path from the directory; that of a directory ends in a slash"`
	Fields  []fieldOutline `json:"fields,omitempty" doc:"in a search, if the caller may read them"`
	Matched []string       `json:"matching_fields,omitempty" doc:"in a search, the fields whose names have the words that the path lacks"`

	// With details:
	State   string    `json:"state,omitempty" doc:"of the current version: readable, deleted or destroyed"`
	Version uint64    `json:"version,omitempty"`
	Created time.Time `json:"created_time,omitzero"`
	Author  string    `json:"author,omitempty"`
}

type fieldOutline struct {
	Name string `json:"name"`
	Kind string `json:"kind" doc:"text, binary or json"`
}

type outlineRequest struct {
	secretPath
	Version engine.Int `json:"version" doc:"the version to describe; 0 or absent: the current one"`
}

type outlineResponse struct {
	State   string         `json:"state" doc:"readable, deleted or destroyed; conditional: a rule demands more, such as a reason; closed: the caller may not read it"`
	Version uint64         `json:"version,omitempty"`
	Created time.Time      `json:"created_time,omitzero"`
	Author  string         `json:"author,omitempty"`
	Fields  []fieldOutline `json:"fields,omitempty"`
}

const whoBrowses = "Any token with a permission in the mount may call this. It sees the secrets that it may list or read, and no values."

func (k v2) browseRoutes() []engine.Route {
	return []engine.Route{
		engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: "browse/{path*}", Filtered: true,
			Summary: "list or search the secrets that the caller can access", Description: whoBrowses}, k.browse),
		engine.NewRoute(engine.Route{Verb: engine.VerbRead, Path: "browse/{path...}", Filtered: true,
			Summary: "name the fields of a secret", Description: whoBrowses}, k.outline),
	}
}

// searchRoute is at the mount itself, because each other path of version 1 is the name of a secret. It has the verb of a write,
// because the listing has the GET of this path in OpenAPI. It changes nothing.
func (k v1) searchRoute() engine.Route {
	return engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "", Filtered: true,
		Summary: "search the secrets that the caller can access", Description: whoBrowses},
		func(c *engine.Call, r *searchRequest) (*browseResponse, error) {
			if strings.TrimSpace(string(r.Search)) == "" {
				return nil, engine.Invalid("the mount itself is not a secret: add the path of one, or send words in the parameter search")
			}
			return browser{c: c}.browse(nil, r)
		})
}

// A browser is one caller's view of a mount.
type browser struct {
	c *engine.Call
	// The prefixes of a secret's path in policies, for its data and for listing. Both are empty in version 1.
	data, metadata string
	recursive      bool // a listing includes the subdirectories
}

func (v2) browser(c *engine.Call) browser {
	return browser{c: c, data: kvapi.Data, metadata: kvapi.Metadata}
}

// below returns the text with which the paths in a directory begin.
func below(dir engine.Path) string {
	if len(dir) == 0 {
		return ""
	}
	return dir.String() + "/"
}

func (s browser) lists(dir string) bool { return s.c.Could(s.metadata+dir, engine.VerbList) }

func (s browser) denied(dir string) bool { return authz.Denied(s.c, s.metadata+dir, engine.VerbList) }

func (s browser) reads(path string) bool {
	return s.c.Could(s.data+path, engine.VerbRead) || s.c.Could(s.metadata+path, engine.VerbRead)
}

// entering lets engine.ScanBelow enter the directories where the caller has any permission, unless a rule denies listing them.
type entering struct {
	engine.Tx
	engine.Rights // nil: a scan asks only MayBelow
	browser
	top string
}

// MayBelow implements engine.Rights.
func (e entering) MayBelow(dir string) bool {
	return !e.denied(e.top+dir) && (e.c.AnyRightBelow(e.data+e.top+dir) || e.c.AnyRightBelow(e.metadata+e.top+dir))
}

// scan finds the secrets below a directory that the caller can see and whose full paths satisfy wanted.
func (s browser) scan(top engine.Path, after string, limit int, wanted func(path string) bool) (engine.Scan, error) {
	return engine.ScanBelow(entering{Tx: s.c.Tx, browser: s, top: below(top)}, top, after, limit,
		func(dir engine.Path, after string, limit int) ([]string, bool, error) {
			names, more, err := s.c.Children(dir, after, limit)
			front := below(dir)
			listed := s.lists(front)
			return slices.DeleteFunc(names, func(name string) bool {
				return !strings.HasSuffix(name, "/") && !(wanted(front+name) && (listed || s.reads(front+name)))
			}), more, err
		})
}

func anyPath(string) bool { return true }

func (k v2) browse(c *engine.Call, r *browseRequest) (*browseResponse, error) {
	dir, err := engine.ParseDirectory(r.Path, k.MaxPathBytes)
	if err != nil {
		return nil, err
	}
	s := k.browser(c)
	// A watch that can never report anything would look like one of a directory that does not change.
	if top := below(dir); c.Watched && !s.lists(top) && !(entering{browser: s}).MayBelow(top) {
		return nil, &engine.DeniedError{Why: "permission denied: your policies allow nothing in this directory"}
	}
	s.recursive = bool(r.Recursive)
	out, err := s.browse(dir, &r.searchRequest)
	if err != nil || !r.Details {
		return out, err
	}
	for i := range out.Entries {
		if err := s.describe(dir, &out.Entries[i]); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// describe adds the current version to the entry of a secret, if a read of its data or metadata would show it.
func (s browser) describe(dir engine.Path, entry *browsed) error {
	path := below(dir) + entry.Name
	if strings.HasSuffix(path, "/") || !s.c.May(s.data+path, engine.VerbRead) && !s.c.May(s.metadata+path, engine.VerbRead) {
		return nil
	}
	n, v, err := version(s.c, slices.Concat(dir, strings.Split(entry.Name, "/")), 0)
	if missing(err) { // it has only metadata
		return nil
	} else if err != nil {
		return err
	}
	entry.State, entry.Version, entry.Created, entry.Author = browseState(v), n, v.Created, authorOf(v)
	return nil
}

func browseState(v *engine.Version) string {
	switch {
	case v.Destroyed:
		return "destroyed"
	case v.Deleted:
		return "deleted"
	}
	return "readable"
}

func (s browser) browse(dir engine.Path, r *searchRequest) (*browseResponse, error) {
	if len(r.Search) > maxSearchResults {
		return nil, engine.Invalid("search has more than 256 bytes")
	}
	if s.denied(below(dir)) {
		return nil, &engine.DeniedError{Why: "permission denied: your policies deny listing this directory"}
	}
	limit := defaultBrowseLimit
	if r.Limit > 0 {
		limit = int(min(r.Limit, maxBrowseLimit))
	}
	if words := strings.Fields(strings.ToLower(string(r.Search))); len(words) > 0 {
		return s.search(dir, r.After, limit, words, bool(r.InFields))
	}
	if s.recursive {
		return s.descendants(dir, r.After, limit)
	}
	return s.children(dir, r.After, limit)
}

// descendants lists the secrets that the caller sees below a directory, at any depth.
func (s browser) descendants(dir engine.Path, after string, limit int) (*browseResponse, error) {
	found, err := s.scan(dir, after, limit, anyPath)
	out := &browseResponse{Entries: make([]browsed, len(found.Names))}
	for i, name := range found.Names {
		out.Entries[i].Name = name
	}
	if found.More {
		out.After = found.Names[len(found.Names)-1]
	}
	return out, err
}

// children lists what the caller sees directly in a directory.
func (s browser) children(dir engine.Path, after string, limit int) (*browseResponse, error) {
	out, front := &browseResponse{Entries: []browsed{}}, below(dir)
	listed, read := s.lists(front), limit+1
	if !listed {
		read = 1 << 20
	}
	names, _, err := s.c.Children(dir, after, read)
	if err != nil {
		return nil, err
	}
	for _, name := range names {
		seen := listed
		if inner, isDirectory := strings.CutSuffix(name, "/"); !seen && !isDirectory {
			seen = s.reads(front + name)
		} else if !seen && (entering{browser: s, top: front}).MayBelow(name) {
			found, err := s.scan(append(slices.Clone(dir), inner), "", 1, anyPath)
			if err != nil {
				return nil, err
			}
			seen = len(found.Names) > 0
		}
		if !seen {
			continue
		}
		if len(out.Entries) == limit {
			out.After = out.Entries[limit-1].Name
			break
		}
		out.Entries = append(out.Entries, browsed{Name: name})
	}
	return out, nil
}

// missingWords returns the words that a text does not contain.
func missingWords(words []string, text string) (rest []string) {
	text = strings.ToLower(text)
	for i, word := range words {
		if !strings.Contains(text, word) {
			if rest == nil && i == len(words)-1 {
				return words[i:] // as for most names: nothing is allocated
			}
			rest = append(rest, word)
		}
	}
	return rest
}

func (s browser) search(dir engine.Path, after string, limit int, words []string, inFields bool) (*browseResponse, error) {
	looked := limit
	if inFields {
		looked = findBatchSize
	}
	found, err := s.scan(dir, after, looked, func(path string) bool { return (missingWords(words, path) != nil) == inFields })
	if err != nil {
		return nil, err
	}
	out := &browseResponse{Entries: []browsed{}}
	if found.More {
		out.After = found.Names[len(found.Names)-1]
	}
	for _, name := range found.Names {
		if len(out.Entries) == limit {
			out.After = out.Entries[limit-1].Name
			break
		}
		path := slices.Concat(dir, strings.Split(name, "/"))
		about, err := s.outline(path, 0)
		if err != nil && !missing(err) {
			return nil, err
		}
		entry, rest := browsed{Name: name, Fields: about.Fields}, missingWords(words, path.String())
		for _, f := range about.Fields {
			if rest != nil && missingWords(rest, f.Name) == nil {
				entry.Matched = append(entry.Matched, f.Name)
			}
		}
		if rest == nil || entry.Matched != nil {
			out.Entries = append(out.Entries, entry)
		}
	}
	return out, nil
}

func (k v2) outline(c *engine.Call, r *outlineRequest) (*outlineResponse, error) {
	path, err := k.path(r.Path)
	if err != nil {
		return nil, err
	}
	s := k.browser(c)
	if !s.lists(below(path[:len(path)-1])) && !s.reads(path.String()) {
		return nil, &engine.DeniedError{Why: "permission denied"}
	}
	switch head, err := c.Head(path); {
	case err != nil:
		return nil, err
	case head == nil:
		return nil, &engine.NotFoundError{What: "secret"}
	}
	about, err := s.outline(path, uint64(max(r.Version, 0)))
	return &about, err
}

// outline describes a version of a secret that the caller sees; 0 is the current one.
func (s browser) outline(path engine.Path, number uint64) (about outlineResponse, err error) {
	switch data := s.data + path.String(); {
	case !s.c.Could(data, engine.VerbRead):
		return outlineResponse{State: "closed"}, nil
	case !s.c.May(data, engine.VerbRead):
		return outlineResponse{State: "conditional"}, nil
	}
	n, v, err := version(s.c, path, number)
	if err != nil {
		return about, err
	}
	about = outlineResponse{State: browseState(v), Version: n, Created: v.Created, Author: authorOf(v)}
	if !v.Destroyed && !v.Deleted {
		data, err := open(v)
		if err != nil {
			return about, err
		}
		for _, name := range slices.Sorted(maps.Keys(data)) {
			about.Fields = append(about.Fields, fieldOutline{name, kindOf(data[name])})
		}
	}
	return about, nil
}

func kindOf(f *conclavev1.Field) string {
	switch f.GetKind().(type) {
	case *conclavev1.Field_Binary:
		return "binary"
	case *conclavev1.Field_Json:
		return "json"
	}
	return "text"
}
