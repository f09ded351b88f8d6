package incidents

import (
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/events"
	"github.com/conclave-secrets/conclave/core/internal/undo"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
	"github.com/conclave-secrets/conclave/internal/audit/undoapi"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/plugin/manifest"
)

// This file says what the writes in a suspect's audit records have left behind.
//
// Invariant: a write is harmless only if its route's manifest says so. Whatever this file does not know is reviewed.

type writesRequest struct {
	Writes  engine.Strings `json:"writes" limit:"1MiB" doc:"each is the operation of an audit record, a space, and its path"`
	Callers engine.Strings `json:"callers" limit:"256KiB" doc:"for each write, who made it first"`
	Authors engine.Strings `json:"authors" limit:"64KiB" doc:"all who have made those writes, or others of the suspects"`
	Since   engine.Text    `json:"since" doc:"the start of the leak, as in RFC 3339"`
}

// verbs are those of the operations in audit records.
var verbs = map[string]engine.Verb{
	"read":   engine.VerbRead,
	"create": engine.VerbWrite,
	"update": engine.VerbWrite,
	"patch":  engine.VerbPatch,
	"delete": engine.VerbDelete,
}

// A write is a request in an audit record, with the route that it has now.
type write struct {
	mount *mounts.Mount // nil: there is none
	rest  string
	route *engine.Route // nil: there is none
}

func findWrite(table *mounts.Table, text string) (w write) {
	operation, path, _ := strings.Cut(text, " ")
	w.mount, w.rest = table.Find(path)
	for i := 0; w.mount == nil && i < len(table.ByPath); i++ {
		w.mount, w.rest = table.Find(table.ByPath[i].Current(path))
	}
	if verb, known := verbs[operation]; known && w.mount != nil && w.mount.Routes != nil {
		match, _ := w.mount.Routes.Find(verb, w.rest)
		w.route = match.Route
	}
	return w
}

// secret returns the name of the secret whose versions or metadata the write has changed, and which of both.
func (w write) secret() (name string, _ undoapi.Class) {
	if w.route == nil || !w.mount.Manifest.Versioned {
		return "", undoapi.Unknown
	}
	dir, name, _ := strings.Cut(w.rest, "/")
	switch {
	case dir+"/" == kvapi.Data || w.deletes():
		return name, undoapi.Secret
	case dir+"/" == kvapi.Metadata:
		return name, undoapi.Metadata
	}
	return "", undoapi.Unknown
}

// deletes reports whether a write to a kv mount deletes or destroys versions.
func (w write) deletes() bool {
	dir, _, _ := strings.Cut(w.route.Path, "/")
	return dir == "delete" || dir == "destroy" || w.route.Verb == engine.VerbDelete && (dir+"/" == kvapi.Data || dir+"/" == kvapi.Metadata)
}

func classifyWrites(c *core.Call, q *writesRequest) (*undoapi.Leftovers, error) {
	since, err := time.Parse(time.RFC3339, string(q.Since))
	if err != nil || len(q.Callers) != len(q.Writes) || len(q.Writes) > undoapi.MaxClassified {
		return nil, engine.Invalid("a request needs since, and at most %d writes with a caller for each", undoapi.MaxClassified)
	}
	table, err := c.Mounts.Table()
	if err != nil {
		return nil, err
	}
	out := &undoapi.Leftovers{Leftovers: []undoapi.Leftover{}}
	for n, text := range q.Writes {
		w := findWrite(table, text)
		left := w.leftover()
		name, _ := w.secret()
		if left.Class == undoapi.Secret {
			by := undo.Suspects{Authors: append([]string{q.Callers[n]}, q.Authors...), Since: since}
			parts := []undo.Part{undo.Additions, undo.Edits}
			if w.deletes() {
				parts = []undo.Part{undo.Deletion}
			}
			for _, by.Part = range parts {
				reversal, err := undo.OfSecret(c.Mounts.Call(c.Context, w.mount), &c.Tokens, w.mount, name, by)
				if err != nil {
					return nil, err
				}
				left.Reversals = append(left.Reversals, reversal)
			}
		}
		out.Leftovers = append(out.Leftovers, left)
	}
	return out, nil
}

// leftover classifies a write by its route.
func (w write) leftover() undoapi.Leftover {
	if w.route == nil {
		return undoapi.Leftover{Class: undoapi.Unknown}
	}
	m := &w.mount.Manifest
	if manifest.IsHarmless(m, w.route) {
		return undoapi.Leftover{Class: undoapi.Harmless}
	}
	var left undoapi.Leftover
	_, left.Class = w.secret()
	if action := events.ActionOf(w.mount.Path, m.ClassOf(w.route), w.route); action == auditevent.ConfigWrite || action == auditevent.ConfigDelete {
		left.Class = undoapi.Events
	}
	if read, _ := w.mount.Routes.Find(engine.VerbRead, w.rest); read.Route != nil && !read.Route.Writes && w.route.Verb != engine.VerbDelete {
		left.Command = "conclave api read " + humanize.ShellWord(w.mount.Path+w.rest)
	}
	return left
}
