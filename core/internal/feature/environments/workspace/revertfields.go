package workspace

import (
	"encoding/json"
	"maps"
	"slices"

	"github.com/conclave-secrets/conclave/core/internal/parts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// This file reverts single fields of a secret, for an incident. Unlike a rollback, it also brings back values that have leaked: the
// incident replaces those next.

type revertFieldsRequest struct {
	parts.Composite
	Path     string        `path:"path" doc:"a secret with its mount, such as secret/shop/production/variables"`
	Versions engine.Object `json:"versions" doc:"for each field, the version whose value it gets; 0 removes it"`
	CAS      engine.Int    `json:"cas" doc:"the version that must be current"`
	Reason   string        `json:"reason" doc:"for the approvers, if it becomes a change request"`
}

func revertFields(r *reader, q *revertFieldsRequest) (*environments.Result, error) {
	if err := r.takeReason(q.Reason); err != nil {
		return nil, err
	}
	m, name := r.table.Find(q.Path)
	if m == nil || !m.Manifest.Versioned || name == "" {
		return nil, &engine.DeniedError{Why: "permission denied: you have no permission for a secret at this path in a kv version 2 mount"}
	}
	s, err := r.writable(place{m, name})
	if err != nil {
		return nil, err
	}
	if !s.Readable || uint64(q.CAS) != s.Version {
		return nil, changedMeanwhile("the secret has changed meanwhile", "read its metadata again")
	}
	values, err := r.earlierFields(s, q.Versions)
	if err != nil {
		return nil, err
	}
	c := &change{reader: r, plan: &plan{}, out: &environments.Result{Revisions: map[string]string{}}}
	e, err := r.environmentWith(s)
	if err != nil {
		return nil, err
	}
	if e == nil {
		return c.out, c.patchOutside(s, values)
	}
	for _, field := range slices.Sorted(maps.Keys(values)) {
		_, refers, err := r.template(s, field, values[field])
		if err != nil {
			return nil, err
		}
		if err := c.plan.set(r, e, s, field, content{value: values[field], refers: refers}); err != nil {
			return nil, err
		}
	}
	return c.out, c.submit()
}

// earlierFields reads the fields of earlier versions as the caller. One that is to be removed is nil.
func (r *reader) earlierFields(s *secret, versions engine.Object) (fields, error) {
	if len(versions) == 0 || len(versions) > environments.MaxEdits {
		return nil, engine.Invalid("versions needs from 1 to %d fields", environments.MaxEdits)
	}
	values, read := fields{}, map[uint64]fields{0: {}}
	for field, text := range versions {
		var number uint64
		if json.Unmarshal(text, &number) != nil {
			return nil, engine.Invalid("versions needs a number for each field")
		}
		if read[number] == nil {
			earlier, err := r.get(s.place, number, false)
			if err != nil {
				return nil, err
			}
			read[number] = earlier
		}
		values[field] = read[number][field]
	}
	return values, nil
}

// environmentWith returns the environment or service that has a secret, or nil.
func (r *reader) environmentWith(s *secret) (*environment, error) {
	name, ok := environmentOf(s.place)
	if !ok {
		return nil, nil
	}
	folder, missing, err := r.locate(name)
	if err != nil || missing != nil || folder.mount != s.mount {
		return nil, err
	}
	if service := serviceOf(s.place); service != environments.Shared {
		name = name.For(service)
	}
	return r.open(name.Project, name.Environment)
}

// patchOutside writes a secret that is in no environment. If no field is left, it deletes the current version.
func (c *change) patchOutside(s *secret, values fields) error {
	next := maps.Clone(s.fields)
	maps.Copy(next, values)
	maps.DeleteFunc(next, func(_ string, f *conclavev1.Field) bool { return f == nil })
	q := parts.Request{Message: &conclavev1.PutSecretRequest{Mount: s.mount.Path, Path: s.name, Data: next, Cas: &s.Version}}
	if len(next) == 0 {
		q = parts.Request{Verb: engine.VerbDelete, Path: s.dataPath()}
	}
	c.c.Timely()
	return c.guarded(func() error {
		out, err := c.parts.RunPart(c.c.Context, q)
		c.out.Applied = err == nil
		c.out.Notes = out.Warnings
		return err
	})
}
