package workspace

import (
	"encoding/base64"
	"errors"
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
	bytes   []byte
	from    []*secret // what it is made of
	refers  bool
	depth   int // the references in its longest chain
	problem *problem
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
	case ref.Path.InKV():
		return field{}, problemf(environments.Invalid, "that is not the path of a secret")
	case !r.could(path, policy.CapabilityRead):
		return field{}, &problem{environments.Problem{Kind: environments.Denied, Message: "you may not read " + path, Path: path}, fault.Denied("")}
	}
	return field{}, problemf(environments.Dangling, "that is not a secret in a kv version 2 mount: write /MOUNT/data/PATH#FIELD, with the new path if the mount was moved")
}

// errUnresolved stops an expansion.
var errUnresolved = errors.New("a reference has a problem")

// resolve expands a field. chain has the fields whose expansion has led to it.
func (r *reader) resolve(at field, chain []field) (*value, error) {
	v := r.values[at]
	switch {
	case slices.Contains(chain, at):
		return &value{problem: problemf(environments.Cycle, "the references form a cycle: replace one of them")}, nil
	case len(chain) > environments.MaxDepth, v != nil && len(chain)+v.depth > environments.MaxDepth:
		return &value{problem: problemf(environments.TooLarge, "a chain can have %d references at most", environments.MaxDepth)}, nil
	case v != nil:
		return v, nil
	}
	v, err := r.expand(at, chain)
	if err == nil && v.problem == nil { // a problem may depend on the chain
		r.values[at] = v
	}
	return v, err
}

func (r *reader) expand(at field, chain []field) (*value, error) {
	s, err := r.secret(at.place)
	switch {
	case err != nil:
		return nil, err
	case s.denial != nil:
		return &value{problem: denied(s.place, s.denial)}, nil
	case s.fields == nil:
		return &value{problem: problemf(environments.Dangling, "the secret %s does not exist, or is deleted", s.place)}, nil
	case s.fields[at.name] == nil:
		return &value{problem: problemf(environments.Dangling, "the secret %s has no field %s", s.place, at.name)}, nil
	}
	v := &value{bytes: bytesOf(s.fields[at.name]), from: []*secret{s}}
	text, refers, err := r.template(s, at.name, s.fields[at.name])
	if err != nil || !refers {
		return v, err
	}
	size := len(v.bytes)
	v.refers = true
	v.bytes, err = text.Fill(func(ref reference.Reference) ([]byte, error) {
		to, p := r.target(s.place, ref)
		part := &value{problem: p}
		if p == nil {
			if part, err = r.resolve(to, append(chain[:len(chain):len(chain)], at)); err != nil {
				return nil, err
			}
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
			if !part.refers {
				r.referenced[to] = part.bytes
			}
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

// valueOf expands a variable. The message of a problem begins with its name.
func (r *reader) valueOf(name string, v *variable) (*value, error) {
	if v.conflict != nil {
		return &value{problem: v.conflict.within("%s: ", name)}, nil
	}
	out, err := r.resolve(v.at(), nil)
	if err == nil && out.problem != nil {
		separator := ": "
		if strings.HasPrefix(out.problem.Message, "refers") {
			separator = " "
		}
		out = &value{problem: out.problem.within("%s%s", name, separator)}
	}
	return out, err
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
