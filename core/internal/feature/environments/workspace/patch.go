package workspace

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A patch changes one secret of an environment. Edits and rollbacks become patches, and a change request stores them.
type patch struct {
	Environment string       `json:"environment"`
	Secret      string       `json:"secret"` // its name in the mount
	Fields      []fieldPatch `json:"fields,omitempty"`
	// Parents has the environment's parent before and after, if that changes.
	Parents *[2]string `json:"parents,omitempty"`
}

type fieldPatch struct {
	Field     string              `json:"field"`
	Variable  string              `json:"variable"`
	Action    environments.Action `json:"action"`
	Base      string              `json:"base"`            // see reader.base
	Value     []byte              `json:"value,omitempty"` // a conclave.v1.Field, if it is added or changed
	Reference bool                `json:"reference,omitempty"`
	Comment   *string             `json:"comment,omitempty"`
	Public    *bool               `json:"public,omitempty"`
	Exact     bool                `json:"exact,omitempty"` // see note
}

// value returns the new value, or nil if there is none.
func (p fieldPatch) value() (*conclavev1.Field, error) {
	if p.Action != environments.Added && p.Action != environments.Changed {
		return nil, nil
	}
	f := &conclavev1.Field{}
	return f, proto.Unmarshal(p.Value, f)
}

// base returns a keyed hash of what a patch's field has now. That of a new field says whether it shadows a variable, so
// that an addition which was approved as such cannot replace a value later.
func (r *reader) base(s *secret, p fieldPatch) (string, error) {
	f := s.fields[p.Field]
	_, refers, err := r.template(s, p.Field, f)
	if err != nil {
		return "", err
	}
	state := fmt.Sprintf("base %t %T %s", refers, f.GetKind(), bytesOf(f))
	if f == nil {
		shadowed, err := r.shadowed(s.place, p.Variable)
		if err != nil {
			return "", err
		}
		if shadowed != nil {
			state += "shadows"
		}
	}
	return r.mounted(s.mount).Hash(state)
}

// outdated returns what has changed since a patch was made, or "". The secret's other fields do not matter, so that the requests for
// different variables do not invalidate each other.
func (p *patch) outdated(r *reader, s *secret) (string, error) {
	for _, f := range p.Fields {
		if now, err := r.base(s, f); err != nil || now != f.Base {
			return f.Variable, err
		}
	}
	if p.Parents != nil && p.Parents[0] != s.parent() {
		return "the parent", nil
	}
	return "", nil
}

// A plan is a change of one project.
type plan struct {
	Project string   `json:"project"`
	Mount   string   `json:"mount"` // its id
	Patches []*patch `json:"patches"`
}

// patchOf returns the patch of a secret, and adds it if necessary.
func (p *plan) patchOf(e *environment, s *secret) *patch {
	for _, known := range p.Patches {
		if known.Secret == s.name {
			return known
		}
	}
	p.Project, p.Mount = e.name.Project, s.mount.ID
	p.Patches = append(p.Patches, &patch{Environment: e.name.Environment, Secret: s.name})
	return p.Patches[len(p.Patches)-1]
}

// A content is what a field is to have. A nil value removes the field, and a nil comment or mark stays as it is.
type content struct {
	value   *conclavev1.Field
	refers  bool
	comment *string
	public  *bool
	exact   bool // the variable has the field's name
}

// contentOf returns all that a field has.
func (r *reader) contentOf(s *secret, name string) (content, error) {
	_, refers, err := r.template(s, name, s.fields[name])
	return content{s.fields[name], refers, new(s.notes.Fields[name].Comment), new(s.isPublic(name)), s.nameOf(name) == name}, err
}

// ifOther returns nil unless to differs from the current value.
func ifOther[T comparable](to *T, current T) *T {
	if to == nil || *to == current {
		return nil
	}
	return to
}

// set plans a field's content. It plans nothing if the field is like that already.
func (p *plan) set(r *reader, e *environment, s *secret, name string, c content) error {
	before, to, n := s.fields[name], c.value, s.notes.Fields[name]
	_, referred, err := r.template(s, name, before)
	if err != nil {
		return err
	}
	if c.public != nil && *c.public && isCredential(name, bytesOf(to)) {
		c.public = new(false)
		r.c.Warn("%s stays secret, because it is recognized as a password or key.", name)
	}
	change := fieldPatch{Field: name, Variable: s.nameOf(name), Action: environments.Changed, Reference: c.refers,
		Comment: ifOther(c.comment, n.Comment), Public: ifOther(c.public, n.Public)}
	if change.Exact = c.exact && change.Variable != name; change.Exact && before != nil {
		return engine.Invalid("the field %s of %s is the variable %s: change that, or rename it", name, s.place, change.Variable)
	} else if change.Exact {
		change.Variable = name
	}
	if _, errShort := reference.ParseText(to.GetText()); r.c.View.FeatureLevel() < levels.Services && (c.refers && errShort != nil || e.name.Service() != "") {
		return engine.Invalid("a node of an earlier release knows neither short references nor services: upgrade all nodes first")
	}
	annotated := change.Comment != nil || change.Public != nil
	unconfirmed, err := r.unconfirmed(s, name)
	if err != nil {
		return err
	}
	if change.Base, err = r.base(s, change); err != nil {
		return err
	}
	switch same := proto.Equal(before, to) && referred == c.refers && (!unconfirmed || annotated); {
	case same && (!annotated || to == nil):
		return nil
	case same:
		change.Action = environments.Commented
	case to == nil:
		change.Action = environments.Removed
	default:
		if before == nil {
			change.Action = environments.Added
		}
		if change.Value, err = (proto.MarshalOptions{Deterministic: true}).Marshal(to); err != nil {
			return err
		}
	}
	patch := p.patchOf(e, s)
	patch.Fields = append(patch.Fields, change)
	return nil
}

// writable reads a secret that is to be changed. Its other fields are written back, so the caller must be able to read it.
func (r *reader) writable(at place) (*secret, error) {
	s, err := r.secret(at)
	if err == nil && s.denial != nil {
		err = failure(denied(at, s.denial))
	}
	return s, err
}

// inherit plans an environment's parent.
func (p *plan) inherit(r *reader, e *environment, from string) error {
	if e.folder != e.root() && from != "" {
		return engine.Invalid("a service has the parent of its environment: name %s", e.name.For(""))
	}
	s, err := r.writable(e.main())
	if err == nil && from != e.parent {
		p.patchOf(e, s).Parents = &[2]string{e.parent, from}
	}
	return err
}

const maxNameBytes = 256

// checkEdit rejects a malformed edit. Its errors quote no name that may be a pasted value.
func checkEdit(edit environments.Edit) error {
	switch {
	case !reference.IsName(edit.Name) || len(edit.Name) > maxNameBytes:
		return engine.Invalid("the name of a variable has up to %d bytes; %s", maxNameBytes, reference.NameRule)
	case edit.Unset && (edit.Value != nil || edit.Comment != nil):
		return engine.Invalid("%s: an edit that removes a variable has no value and no comment", edit.Name)
	case !edit.Unset && edit.Value == nil && edit.Comment == nil && edit.Public == nil:
		return engine.Invalid("%s: an edit needs value, unset or comment", edit.Name)
	case edit.Comment != nil && (len(*edit.Comment) > environments.MaxCommentBytes || strings.ContainsFunc(*edit.Comment, unicode.IsControl)):
		return engine.Invalid("%s: a comment is one line of up to %d bytes", edit.Name, environments.MaxCommentBytes)
	}
	return nil
}

func bytesIn(edit environments.Edit) ([]byte, error) {
	value, err := edit.Value.Bytes()
	if err != nil {
		return nil, engine.Invalid("%s: the value is not valid base64", edit.Name)
	} else if len(value) > environments.MaxValueBytes {
		return nil, engine.Invalid("%s: a value can have %d KiB at most", edit.Name, environments.MaxValueBytes>>10)
	}
	return value, nil
}

// fieldFor returns the field for an edit's value. It keeps the kind of the field that it replaces, where it can.
func fieldFor(edit environments.Edit, before *conclavev1.Field) (f *conclavev1.Field, refers bool, _ error) {
	value, err := bytesIn(edit)
	if err != nil {
		return nil, false, err
	}
	_, wasJSON := before.GetKind().(*conclavev1.Field_Json)
	switch {
	case before != nil && bytes.Equal(value, bytesOf(before)) && before.GetText() == "":
		return before, false, nil
	case !utf8.Valid(value):
		return &conclavev1.Field{Kind: &conclavev1.Field_Binary{Binary: value}}, false, nil
	}
	if !edit.Literal {
		text, err := reference.ParseValue(string(value))
		if err != nil {
			return nil, false, engine.Invalid("%s: %v; if this is no reference, save the value as literal text", edit.Name, err)
		}
		refers = text.References() != nil
	}
	if wasJSON && !refers && json.Valid(value) && value[0] != '"' && len(bytes.TrimSpace(value)) == len(value) {
		return &conclavev1.Field{Kind: &conclavev1.Field_Json{Json: string(value)}}, false, nil
	}
	return &conclavev1.Field{Kind: &conclavev1.Field_Text{Text: string(value)}}, refers, nil
}

// edit plans an edit of a shared variable.
func (p *plan) edit(r *reader, e *environment, edit environments.Edit) error {
	v := e.own[edit.Name]
	switch {
	case v != nil && v.conflict != nil:
		return failure(v.conflict.within("%s: ", edit.Name))
	case v == nil && edit.Value == nil:
		return r.missing(e, edit.Name)
	case v == nil:
		if hiding := unread(e.problems); hiding != nil {
			return failure(hiding.within("%s cannot be added to %s, because ", edit.Name, e.name))
		}
		s, err := r.writable(e.main())
		if err != nil {
			return err
		}
		in, err := r.scope(e)
		if err != nil {
			return err
		}
		inherited := in.variables[edit.Name]
		// Nothing is left of an earlier variable with this name.
		edit.Comment, edit.Public = cmp.Or(edit.Comment, new("")), cmp.Or(edit.Public, new(inherited != nil && inherited.isPublic(inherited.field)))
		v = &variable{secret: s, field: edit.Name}
	}
	to := v.fields[v.field]
	_, refers, err := r.template(v.secret, v.field, to)
	if edit.Unset {
		to, refers = nil, false
	} else if edit.Value != nil && err == nil {
		to, refers, err = fieldFor(edit, to)
	}
	if err != nil {
		return err
	}
	return p.set(r, e, v.secret, v.field, content{to, refers, edit.Comment, edit.Public, v.in == nil})
}

// apply returns a secret as a patch would leave it.
func (p *patch) apply(r *reader, s *secret, by stamp) (*secret, error) {
	stamps, err := r.stamps(s)
	if err != nil {
		return nil, err
	}
	next := &secret{place: s.place, state: state{s.Version + 1, by.Changed, true}, fields: fields{}, rotated: s.rotated, listed: true,
		notes: &notes{Version: s.Version + 1, Fields: map[string]note{}, Parents: slices.Clone(s.notes.Parents), Reasons: slices.Clone(s.notes.Reasons)}}
	maps.Copy(next.fields, s.fields)
	for name, n := range s.notes.Fields {
		n.stamp = stamp{}
		next.notes.Fields[name] = n
	}
	for _, change := range p.Fields {
		n := next.notes.Fields[change.Field]
		engine.Set(&n.Comment, change.Comment)
		engine.Set(&n.Public, change.Public)
		n.Exact = n.Exact || change.Exact
		value, err := change.value()
		if err != nil {
			return nil, err
		} else if value != nil {
			mark, err := r.mark(s.place, value.GetText())
			if err != nil {
				return nil, err
			}
			n.References = sliceops.Remove(slices.Clone(n.References), mark)
			if change.Reference {
				n.References = lastOf(append(n.References, mark), maxFormer)
			}
			if _, looks := parse(value); looks && !change.Reference {
				n.Literal = mark
			}
			next.fields[change.Field], stamps[change.Field] = value, by
		} else if change.Action == environments.Removed {
			delete(next.fields, change.Field)
		}
		next.notes.Fields[change.Field] = n
	}
	for name := range next.fields {
		n := next.notes.Fields[name]
		n.stamp = stamps[name]
		next.notes.Fields[name] = n
	}
	next.notes.prune(next.fields)
	from := s.parent() // a new variable must not bring back that of a deleted secret
	if p.Parents != nil {
		from = p.Parents[1]
	}
	if from != s.notes.parentAt(s.Version) {
		next.notes.Parents = lastOf(append(next.notes.Parents, parent{next.Version, from}), maxFormer)
	}
	return next, nil
}

func (p *plan) removes() bool {
	return slices.ContainsFunc(p.Patches, func(p *patch) bool {
		return slices.ContainsFunc(p.Fields, func(f fieldPatch) bool { return f.Action == environments.Removed })
	})
}

// missing returns the error for a variable that an environment does not have itself.
func (r *reader) missing(e *environment, name string) error {
	in, err := r.scope(e)
	if inherited := in.variables[name]; inherited != nil {
		return engine.Invalid("%s inherits %s from %s: change it there, with --env %[3]s, or give it a value here", e.name, name, inherited.in.name)
	} else if err == nil {
		err = failure(problemf(environments.Dangling, "%s has no variable %s", e.name, name))
	}
	return err
}
