package auth

import (
	"github.com/conclave-secrets/conclave/engine"
)

// Deprecated: Use [engine.PageRequest].
type ListRequest = engine.PageRequest

// Deprecated: Use [engine.ListAnswer].
type ListResponse = engine.ListAnswer

// Deprecated: Use [engine.PageRequest.List].
func List(tx engine.Tx, dir engine.Path, q ListRequest, what string) (*ListResponse, error) {
	response, err := q.List(tx, dir, what)
	if err != nil {
		return nil, err
	}
	return response, nil
}

// Deprecated: Use [engine.Records.ListAt].
func ListRoute(dir, what, summary string) engine.Route {
	return engine.NewRoute(engine.Route{Verb: engine.VerbList, Path: dir, Summary: summary},
		func(c *engine.Call, q *ListRequest) (*ListResponse, error) {
			return List(c, engine.Path{dir}, *q, what)
		})
}

// Deprecated: Use [engine.Records.Find].
func Named[T any](tx engine.Tx, kind, name string, at func(folded string) engine.Path) (folded string, record *T, err error) {
	if folded, err = FoldName(kind, name); err != nil {
		return "", nil, err
	}
	record = new(T)
	if found, err := engine.GetJSON(tx, at(folded), record); err != nil || !found {
		return folded, nil, err
	}
	return folded, record, nil
}

// Deprecated: Use [engine.Set].
func Set[T any](to *T, from ...*T) { engine.Set(to, from...) }
