package project

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"unicode/utf16"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// ErrNoEnvironment reports that neither the file nor the user has named a project.
var ErrNoEnvironment = errors.New("no environment is selected")

// Named returns the cluster's environment that a user means: PROJECT/ENVIRONMENT, an environment of the file's project, or the file's
// own for "". The file's service applies to all environments of its project.
func (f *File) Named(text string) (environments.Name, error) {
	switch {
	case strings.Contains(text, "/"):
	case f.Environment.Project == "":
		return environments.Name{}, ErrNoEnvironment
	default:
		text = f.Environment.Project + "/" + cmp.Or(text, f.Environment.Environment)
	}
	name, err := environments.ParseSelection(text)
	if err != nil {
		return name, err
	} else if name.Service() == "" && name.Project == f.Environment.Project {
		name = name.For(f.Environment.Service())
	}
	return environments.ParseSelection(name.For(cmp.Or(f.Service, name.Service())).String())
}

// Select returns what --env selects: an environment of the cluster, which is zero if there is none, and the file's variables that
// apply on top of it.
func (f *File) Select(text string) (name environments.Name, vars []Variable, err error) {
	if _, isBlock := f.environments[text]; f.Environment.Project == "" && (isBlock || !strings.Contains(text, "/")) {
		vars, err = f.In(text)
		return name, vars, err
	}
	if name, err = f.Named(text); err != nil {
		return name, nil, err
	}
	for _, block := range []string{name.For("").String(), name.For("").Environment} {
		if _, has := f.environments[block]; has {
			vars, err = f.In(block)
			return name, vars, err
		}
	}
	return name, f.environments[""], nil
}

func environmentName(e hclsyntax.Expression) (environments.Name, error) {
	s, err := text(e)
	if err != nil {
		return environments.Name{}, err
	}
	name, err := environments.ParseSelection(s)
	if err != nil {
		return name, wrong(e.Range(), "%w", err)
	}
	return name, nil
}

func variableNames(e hclsyntax.Expression) (names []string, err error) {
	list, isList := e.(*hclsyntax.TupleConsExpr)
	if !isList {
		return nil, wrong(e.Range(), `expected a list of variables, such as ["NODE_OPTIONS"]`)
	}
	for _, item := range list.Exprs {
		name, err := text(item)
		if err != nil {
			return nil, err
		}
		if !reference.IsVariable(name) {
			return nil, wrong(item.Range(), "%q is not a valid variable name; use letters, digits and _", name)
		}
		names = append(names, name)
	}
	return names, nil
}

// WithEnvironment returns a project file, which may be empty, with its setting "environment" set. Everything else stays as it is,
// including the encoding and the line endings.
func WithEnvironment(path string, src []byte, name environments.Name) ([]byte, error) {
	if _, err := Parse(path, src); err != nil {
		return nil, err
	}
	old, err := textfile.Decode(src)
	if err != nil {
		return nil, err
	}
	parsed, diags := hclsyntax.ParseConfig(old, path, hcl.InitialPos)
	if diags.HasErrors() {
		return nil, first(diags, string(old))
	}
	newline := "\n"
	if bytes.Contains(old, []byte("\r\n")) {
		newline = "\r\n"
	}
	changed := fmt.Sprintf("environment = %q%s", name, newline)
	if a := parsed.Body.(*hclsyntax.Body).Attributes["environment"]; a != nil {
		changed = fmt.Sprintf("%s%q%s", old[:a.Expr.Range().Start.Byte], name, old[a.Expr.Range().End.Byte:])
	} else if len(old) > 0 {
		changed += newline + string(old)
	}
	for _, order := range []binary.AppendByteOrder{nil, binary.LittleEndian, binary.BigEndian} {
		for _, mark := range []string{"", "\ufeff"} {
			if bytes.Equal(encode(mark+string(old), order), src) {
				return encode(mark+changed, order), nil
			}
		}
	}
	return nil, fmt.Errorf("%s: its encoding cannot be kept; save it as UTF-8", path)
}

// encode returns text in UTF-16, or in UTF-8 if order is nil.
func encode(text string, order binary.AppendByteOrder) (out []byte) {
	if order == nil {
		return []byte(text)
	}
	for _, unit := range utf16.Encode([]rune(text)) {
		out = order.AppendUint16(out, unit)
	}
	return out
}
