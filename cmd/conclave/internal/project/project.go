// Package project reads conclave.hcl, in which a repository maps its application's environment variables to secrets.
// docs/guides/secret-injection.md describes it for users.
//
// The package parses and finds the file. It has no client and never sees secret values.
//
// Start reading at File.
package project

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/conclave-secrets/conclave/internal/access/environments"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// Name is the project file's name.
const Name = "conclave.hcl"

// A File is a parsed project file. It holds no secrets.
type File struct {
	Path  string
	Mount string // the kv mount of relative paths; empty for the default
	Login string // arguments of 'conclave login' to use when there is no token; may be empty
	// Environment is the cluster's environment whose variables the application gets; zero: none.
	Environment environments.Name
	// Service, which no file sets, replaces the service of any selected environment.
	Service string
	// Allow names the variables that it may set although they control which code runs.
	Allow []string
	// environments holds the variables by environment name; "" applies to all environments.
	environments map[string][]Variable
}

// A Variable is one environment variable of the application.
type Variable struct {
	Name string
	From reference.Text // a literal value if it has no reference
	// Default is the value if the secret or field is missing. It is nil if there is none.
	Default *string
	// Required prevents the command from starting without a value.
	Required bool
	Line     int
}

// Errors of Find and In.
var (
	ErrNone    = errors.New("there is no " + Name + " in this directory or its parents")
	ErrForeign = errors.New("it belongs to another user")
)

// Read reads a project file.
func Read(path string) (*File, error) {
	src, err := bounded.Config.ReadFile(path)
	if err != nil {
		return nil, err
	}
	return Parse(path, src)
}

// Parse parses a project file, in any common encoding and with any line endings. Errors name the line and column.
func Parse(path string, src []byte) (*File, error) {
	text, err := textfile.Text(src)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	parsed, diags := hclsyntax.ParseConfig([]byte(text), path, hcl.InitialPos)
	if diags.HasErrors() {
		return nil, first(diags, text)
	}
	f := &File{Path: path, environments: map[string][]Variable{}}
	return f, f.read(parsed.Body.(*hclsyntax.Body))
}

// unquoted finds a reference that is not in quotes, and returns the text before it on the line.
func unquoted(line string) (before string, found bool) {
	before, behind, found := strings.Cut(line, "{{")
	return before, found && strings.HasSuffix(strings.TrimSpace(before), "=") && strings.HasPrefix(strings.TrimSpace(behind), "conclave:")
}

// first returns the first error, on one line.
func first(diags hcl.Diagnostics, text string) error {
	d := diags.Errs()[0].(*hcl.Diagnostic)
	for i, line := range strings.Split(text, "\n") {
		if before, found := unquoted(line); found && i < d.Subject.Start.Line {
			at := hcl.Range{Filename: d.Subject.Filename, Start: hcl.Pos{Line: i + 1, Column: 1 + len([]rune(before))}}
			return wrong(at, `put the reference into quotes: "{{conclave:PATH#FIELD}}"`)
		}
	}
	return wrong(*d.Subject, "%s: %s", d.Summary, strings.Join(strings.Fields(d.Detail), " "))
}

func wrong(at hcl.Range, format string, args ...any) error {
	return fmt.Errorf("%s:%d:%d: %w", at.Filename, at.Start.Line, at.Start.Column, fmt.Errorf(format, args...))
}

func (f *File) read(body *hclsyntax.Body) (err error) {
	for _, a := range inOrder(body) {
		if _, isObject := a.Expr.(*hclsyntax.ObjectConsExpr); isObject && a.Name == "env" {
			return wrong(a.NameRange, "write env { } without the =")
		}
		switch a.Name {
		case "mount":
			f.Mount, err = text(a.Expr)
		case "login":
			f.Login, err = text(a.Expr)
		case "environment":
			f.Environment, err = environmentName(a.Expr)
		case "allow":
			f.Allow, err = variableNames(a.Expr)
		default:
			return wrong(a.NameRange, "unknown setting %q; a file has environment, allow, mount, login, and variables in env { }", a.Name)
		}
		if err != nil {
			return err
		}
	}
	for _, block := range body.Blocks {
		name := strings.Join(block.Labels, "")
		_, twice := f.environments[name]
		switch {
		case block.Type != "env":
			return wrong(block.TypeRange, `unknown block %q; write env { } or env "staging" { }`, block.Type)
		case len(block.Labels) > 1:
			return wrong(block.LabelRanges[1], "an env block takes one name")
		case len(block.Labels) == 1 && name == "":
			return wrong(block.LabelRanges[0], "the name of the environment is empty")
		case twice:
			return wrong(block.TypeRange, "this environment is defined twice")
		case len(block.Body.Blocks) > 0:
			return wrong(block.Body.Blocks[0].TypeRange, "env { } cannot contain blocks; write NAME = { from = … }")
		}
		f.environments[name] = []Variable{}
		for _, a := range inOrder(block.Body) {
			v, err := variable(a)
			if err != nil {
				return err
			}
			f.environments[name] = append(f.environments[name], v)
		}
	}
	return nil
}

func inOrder(body *hclsyntax.Body) []*hclsyntax.Attribute {
	return slices.SortedFunc(maps.Values(body.Attributes), func(a, b *hclsyntax.Attribute) int {
		return a.NameRange.Start.Byte - b.NameRange.Start.Byte
	})
}

// variable reads NAME = "text", or NAME = { from = "text", default = "text", required = false }.
func variable(a *hclsyntax.Attribute) (v Variable, err error) {
	v = Variable{Name: a.Name, Required: true, Line: a.NameRange.Start.Line}
	if !reference.IsVariable(a.Name) {
		return v, wrong(a.NameRange, "%q is not a valid variable name; use letters, digits and _", a.Name)
	}
	object, isObject := a.Expr.(*hclsyntax.ObjectConsExpr)
	if !isObject {
		v.From, err = filled(a.Expr)
		return v, err
	}
	hasFrom := false
	for _, item := range object.Items {
		switch key := hcl.ExprAsKeyword(item.KeyExpr); key {
		case "from":
			hasFrom = true
			v.From, err = filled(item.ValueExpr)
		case "default":
			var s string
			s, err = text(item.ValueExpr)
			v.Default = &s
		case "required":
			v.Required, err = truth(item.ValueExpr)
		default:
			return v, wrong(item.KeyExpr.Range(), "a variable accepts only from, default and required")
		}
		if err != nil {
			return v, err
		}
	}
	if !hasFrom {
		return v, wrong(a.NameRange, "%s has no from", a.Name)
	}
	return v, nil
}

// filled parses a string with references.
func filled(e hclsyntax.Expression) (reference.Text, error) {
	s, err := text(e)
	if err != nil {
		return reference.Text{}, err
	}
	t, err := reference.ParseText(s)
	if syntax, ok := errors.AsType[*reference.SyntaxError](err); ok {
		return t, wrong(e.Range(), "%w", syntax.Err)
	}
	return t, err
}

func text(e hclsyntax.Expression) (string, error) {
	v, diags := e.Value(nil)
	switch {
	case diags.HasErrors():
		return "", wrong(e.Range(), "expected a quoted string; write $${ for a literal ${")
	case v.IsNull() || v.Type() != cty.String && v.Type() != cty.Number && v.Type() != cty.Bool:
		return "", wrong(e.Range(), "expected a quoted string")
	case v.Type() == cty.Number:
		return v.AsBigFloat().Text('f', -1), nil
	case v.Type() == cty.Bool:
		return fmt.Sprint(v.True()), nil
	}
	return v.AsString(), nil
}

func truth(e hclsyntax.Expression) (bool, error) {
	v, diags := e.Value(nil)
	if diags.HasErrors() || v.IsNull() || v.Type() != cty.Bool {
		return false, wrong(e.Range(), "required must be true or false")
	}
	return v.True(), nil
}

// Environments lists the named environments.
func (f *File) Environments() []string {
	return sliceops.Remove(slices.Sorted(maps.Keys(f.environments)), "")
}

// In returns an environment's variables: those of env { }, overridden and extended by its own block. The name "" selects env { }
// alone.
func (f *File) In(name string) ([]Variable, error) {
	own, known := f.environments[name]
	if !known && name != "" {
		has := "it has: " + strings.Join(f.Environments(), ", ")
		if len(f.Environments()) == 0 {
			has = fmt.Sprintf("add a block env %q { } with its variables", name)
		}
		return nil, fmt.Errorf("%s has no environment %q; %s", f.Path, name, has)
	}
	if name == "" {
		return own, nil
	}
	all := slices.Clone(f.environments[""])
	for _, v := range own {
		if i := slices.IndexFunc(all, func(o Variable) bool { return o.Name == v.Name }); i >= 0 {
			all[i] = v
		} else {
			all = append(all, v)
		}
	}
	return all, nil
}

// Find searches a directory and its parents for the project file. It rejects another user's file in a parent, such as /tmp,
// because that file could make the command load arbitrary code.
func Find(dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	trusted := []int{0, os.Getuid(), owner(dir)}
	for at := dir; ; at = filepath.Dir(at) {
		path := filepath.Join(at, Name)
		_, err := os.Stat(path)
		switch {
		case err == nil && !slices.Contains(trusted, owner(path)):
			return path, ErrForeign
		case err == nil:
			return path, nil
		case !errors.Is(err, fs.ErrNotExist):
			return path, err
		case at == filepath.Dir(at):
			return "", ErrNone
		}
	}
}
