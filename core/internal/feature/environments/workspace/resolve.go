package workspace

import (
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/kvapi"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/policy"
)

// A value is a field with its references expanded, or a problem.
type value struct {
	bytes    []byte
	from     []*secret // what it is made of
	refers   bool
	public   bool // none of its parts is secret
	personal bool // an override is part of it
	depth    int  // the references in its longest chain
	problem  *problem
}

func valueOf(b []byte) *environments.Value {
	if utf8.Valid(b) {
		return &environments.Value{Text: string(b)}
	}
	return &environments.Value{Text: base64.StdEncoding.EncodeToString(b), Base64: true}
}

// target returns the field that a reference in a secret means.
func (r *reader) target(from place, ref reference.Reference) (field, *problem) {
	path := ref.Path.API()
	if ref.Path.InKV() {
		path = kvapi.DataPath(from.mount.Path, string(ref.Path))
	}
	m, rest := r.table.Find(path)
	name, isData := strings.CutPrefix(rest, kvapi.Data)
	parsed, err := engine.ParsePath(name, 0)
	switch {
	case m != nil && m.Manifest.Versioned && isData && err == nil && parsed.String() == name:
		return field{place{m, name}, ref.Field}, nil
	case m != nil && m.Manifest.ReferableAt(rest) != nil:
		return field{place{m, rest}, ref.Field}, nil
	case ref.Path.InKV():
		return field{}, problemf(environments.Invalid, "that is not the path of a secret")
	case !r.could(path, policy.CapabilityRead):
		return field{}, &problem{environments.Problem{Kind: environments.Denied, Message: "you may not read " + path, Path: path}, fault.Denied("")}
	}
	return field{}, problemf(environments.Dangling, "that is not a secret in a kv version 2 mount, nor the credential of a static role: "+
		"write /MOUNT/data/PATH#FIELD or /MOUNT/static-creds/ROLE#FIELD, with the new path if the mount was moved")
}

// errUnresolved stops an expansion.
var errUnresolved = errors.New("a reference has a problem")

// resolve expands a field. chain has the fields whose expansion has led to it.
func (r *reader) resolve(in *scope, at field, chain []field) (*value, error) {
	v := in.values[at]
	switch {
	case slices.Contains(chain, at):
		return &value{problem: problemf(environments.Cycle, "the references form a cycle: replace one of them")}, nil
	case len(chain) > environments.MaxDepth, v != nil && len(chain)+v.depth > environments.MaxDepth:
		return &value{problem: problemf(environments.TooLarge, "a chain can have %d references at most", environments.MaxDepth)}, nil
	case v != nil:
		return v, nil
	}
	v, err := r.expand(in, at, chain)
	if err == nil && v.problem == nil { // a problem may depend on the chain
		in.values[at] = v
	}
	return v, err
}

func (r *reader) expand(in *scope, at field, chain []field) (*value, error) {
	s, err := r.secret(at.place)
	if err != nil {
		return nil, err
	}
	in.targets[at.place] = s
	switch {
	case s.denial != nil:
		return &value{problem: denied(s.place, s.denial)}, nil
	case s.unavailable != nil:
		return &value{problem: s.unavailable}, nil
	case s.fields == nil:
		return &value{problem: problemf(environments.Dangling, "the secret %s does not exist, or is deleted", s.place)}, nil
	case s.fields[at.name] == nil:
		return &value{problem: problemf(environments.Dangling, "the secret %s has no field %s", s.place, at.name)}, nil
	}
	v := &value{bytes: bytesOf(s.fields[at.name]), from: []*secret{s}, public: s.isPublic(at.name)}
	if r.privileged { // a limit must not reveal the size of a value
		v.bytes = nil
	}
	text, refers, err := r.template(s, at.name, s.fields[at.name])
	if err != nil || !refers {
		return v, err
	}
	size := len(v.bytes)
	v.refers = true
	v.bytes, err = text.Fill(func(ref reference.Reference) ([]byte, error) {
		part, err := r.follow(in, s, ref, append(chain[:len(chain):len(chain)], at))
		if err != nil {
			return nil, err
		}
		switch size, r.expanded = size+len(part.bytes), r.expanded+len(part.bytes)+1; {
		case part.problem != nil:
			v.problem = part.problem.within("refers to %s: ", ref)
		case size > environments.MaxValueBytes:
			v.problem = problemf(environments.TooLarge, "its references expand to more than %d KiB", environments.MaxValueBytes>>10)
		case r.expanded > environments.MaxTotalBytes:
			v.problem = problemf(environments.TooLarge, "all references together expand to more than %d MiB", environments.MaxTotalBytes>>20)
		default:
			for _, from := range part.from {
				if !slices.Contains(v.from, from) {
					v.from = append(v.from, from)
				}
			}
			if !part.refers && !part.public {
				r.referenced[string(part.bytes)] = true
			}
			v.public, v.personal = v.public && part.public, v.personal || part.personal
			v.depth = max(v.depth, part.depth+1)
			return part.bytes, nil
		}
		return nil, errUnresolved
	})
	if errors.Is(err, errUnresolved) {
		return &value{problem: v.problem}, nil
	}
	return v, err
}

// follow expands a reference in the last field of chain, which belongs to s.
func (r *reader) follow(in *scope, s *secret, ref reference.Reference, chain []field) (*value, error) {
	switch {
	case ref.Path != "":
	case !in.has(s.place): // its author did not mean this reader's variables
		return &value{problem: problemf(environments.Invalid, "that is a variable of another environment: inherit from it, or refer to the parts")}, nil
	case unread(in.problems) != nil:
		return &value{problem: unread(in.problems)}, nil
	default:
		return r.variable(in, ref.Field, chain)
	}
	to, p := r.target(s.place, ref)
	if p != nil {
		return &value{problem: p}, nil
	}
	part, err := r.resolve(in, to, chain)
	if err != nil || part.problem != nil || !in.has(to.place) || !in.has(s.place) {
		return part, err
	}
	user, name := s.nameOf(chain[len(chain)-1].name), part.from[0].nameOf(to.name)
	_, overridden := in.overrides[name]
	if own := in.variables[name]; own != nil && user != name && (overridden || !own.in.has(to.place)) {
		in.warnings = append(in.warnings, fmt.Sprintf("%s ignores the %s that applies in %s, because it names a stored field: replace %s with %s.",
			user, name, in.name, reference.Braced(ref), reference.Braced(reference.Reference{Field: name})))
	}
	return part, nil
}

func (r *reader) variable(in *scope, name string, chain []field) (*value, error) {
	own, overridden := in.overrides[name]
	switch v := in.variables[name]; {
	case overridden:
		raw, err := own.Bytes()
		return &value{bytes: raw, personal: true}, err
	case v == nil:
		return &value{problem: problemf(environments.Dangling, "%s has no variable %s", in.name, name)}, nil
	case v.conflict != nil:
		return &value{problem: v.conflict}, nil
	default:
		return r.resolve(in, v.at(), chain)
	}
}

// valueOf expands a variable. The message of a problem begins with its name.
func (r *reader) valueOf(in *scope, name string) (*value, error) {
	out, err := r.variable(in, name, nil)
	if err == nil && out.problem != nil {
		separator := ": "
		if strings.HasPrefix(out.problem.Message, "refers") {
			separator = " "
		}
		out = &value{problem: out.problem.within("%s%s", name, separator)}
	}
	return out, err
}

// resolveAll expands all variables of a scope. With problems, nobody can read it.
func (r *reader) resolveAll(in *scope) (values map[string]*value, problems []*problem, _ error) {
	values = map[string]*value{}
	problems = slices.Clip(in.problems)
	size := 0
	for _, name := range in.names() {
		v, err := r.valueOf(in, name)
		if err != nil {
			return nil, nil, err
		}
		values[name] = v
		if v.problem != nil {
			problems = append(problems, v.problem)
		}
		size += len(v.bytes)
		if size > environments.MaxTotalBytes {
			return nil, []*problem{problemf(environments.TooLarge, "%v", errTooLarge())}, nil
		}
	}
	return values, problems, nil
}

// unconfirmed reports whether a field is inactive, although nobody has saved it as literal text.
func (r *reader) unconfirmed(s *secret, name string) (bool, error) {
	if is, err := r.inactive(s, name); err != nil || !is {
		return false, err
	}
	mark, err := r.mark(s.place, s.fields[name].GetText())
	return mark != s.notes.Fields[name].Literal, err
}

// inactive reports whether a field looks like a reference, and is text.
func (r *reader) inactive(s *secret, name string) (bool, error) {
	f := s.fields[name]
	if !strings.Contains(f.GetText(), "conclave:") {
		return false, nil
	}
	_, looks := parse(f)
	_, is, err := r.template(s, name, f)
	return looks && !is, err
}
