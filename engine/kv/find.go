package kv

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// To replace a value, a user needs to know where else it is stored. The serving node decrypts the current secrets and compares,
// so no index is needed and writes cost nothing extra. It searches only secrets that the caller may read, so it cannot be used to
// guess other values.

// findBatchSize is how many secrets one request searches. That takes about 0.1 s.
const findBatchSize = 5000

type findRequest struct {
	Path  string       `path:"path" doc:"the directory to search; empty: the whole mount"`
	Value *engine.Text `json:"value" secret:"true" limit:"32MiB" doc:"the value; a trailing newline is ignored"`
	After string       `json:"after" doc:"continue after this path, from the previous response"`
}

type findResponse struct {
	Matches []match `json:"matches"`
	After   string  `json:"after" doc:"cursor for the next page; empty: everything was searched"`
	Looked  int     `json:"searched" doc:"how many secrets were searched"`
}

// A match is a current secret that has the value.
type match struct {
	Path    string    `json:"path"`
	Field   string    `json:"field" doc:"the field that has the value, at whatever depth"`
	Version uint64    `json:"version"`
	Created time.Time `json:"created_time"`
}

func (k v2) findRoutes() []engine.Route {
	return []engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "find/{path*}", Parallel: true,
		Summary:     "find the current secrets that have a value",
		Description: "Only secrets that the caller may read are searched."}, k.find)}
}

func (k v2) find(c *engine.Call, r *findRequest) (*findResponse, error) {
	if r.Value == nil || lineOf([]byte(*r.Value)) == "" {
		return nil, engine.Invalid("value is missing or empty")
	}
	dir, err := engine.ParseDirectory(r.Path, k.MaxPathBytes)
	if err != nil {
		return nil, err
	}
	found, err := engine.ScanBelow(c.Tx, dir, r.After, findBatchSize, c.Children)
	if err != nil {
		return nil, err
	}
	out := &findResponse{Matches: []match{}}
	if found.More {
		out.After = found.Names[len(found.Names)-1]
	}
	for _, name := range found.Names {
		path := slices.Concat(dir, strings.Split(name, "/"))
		full := strings.Join(path, "/")
		if !c.May(kvapi.Data+full, engine.VerbRead) {
			continue
		}
		n, v, err := readable(c.Tx, path, 0)
		if missing(err) {
			continue
		}
		if err != nil {
			return nil, err
		}
		data, err := open(v)
		if err != nil {
			return nil, err
		}
		out.Looked++
		for _, field := range fieldsWith(data, lineOf([]byte(*r.Value))) {
			out.Matches = append(out.Matches, match{full, field, n, v.Created})
		}
	}
	return out, nil
}

// missing reports whether a secret has no current version that can be read.
func missing(err error) bool {
	var gone *engine.GoneError
	var none *engine.NotFoundError
	return errors.As(err, &gone) || errors.As(err, &none)
}

// lineOf returns a value without its trailing newline, which comes from the file that it was read from.
func lineOf(value []byte) string { return string(bytes.TrimRight(value, "\r\n")) }

// fieldsWith names the fields that have a value, in order.
func fieldsWith(data fields, value string) (names []string) {
	for name, f := range data {
		has := false
		switch kind := f.GetKind().(type) {
		case *conclavev1.Field_Text:
			has = lineOf([]byte(kind.Text)) == value
		case *conclavev1.Field_Binary:
			has = lineOf(kind.Binary) == value
		case *conclavev1.Field_Json:
			// A value inside JSON appears there in encoded form, so most fields need not be decoded.
			var inner any
			has = kind.Json == value || strings.Contains(kind.Json, `"`) && json.Unmarshal([]byte(kind.Json), &inner) == nil && contains(inner, value)
		}
		if has {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// contains reports whether a decoded JSON value has a text among its values.
func contains(v any, text string) bool {
	switch v := v.(type) {
	case string:
		return lineOf([]byte(v)) == text
	case []any:
		return slices.ContainsFunc(v, func(one any) bool { return contains(one, text) })
	case map[string]any:
		for _, one := range v {
			if contains(one, text) {
				return true
			}
		}
	}
	return false
}
