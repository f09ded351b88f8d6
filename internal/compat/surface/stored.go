package surface

import (
	"cmp"
	"go/ast"
	"go/types"
	"reflect"
	"regexp"
	"slices"
	"strings"
)

var (
	// storing matches the packages that write records, and notStoring the test kits and commands among them.
	storing    = regexp.MustCompile(`^(auth|backup|core|duties|engine|rotation|scan/match/kept)(/|$)|^internal/(connection|plugin/cutover)$`)
	notStoring = regexp.MustCompile(`(test|cmd)$|^core/(inquiry|peers)$|^engine/openapi$|^auth/jose$`)
)

// storeProtos is the package of the stored protobuf messages.
const storeProtos = modulePrefix + "proto/conclave/store/v1"

// An argument is a parameter of a function, by the function's full name and the position.
type argument struct {
	function string
	index    int
}

// storedFieldsOf lists the fields that a source tree may write to the replicated state, as package levels names them: those of the stored
// protobuf messages, of the types in engine.Records and txn.Table, and of all that the storing packages encode as JSON.
// It needs function bodies, so l must not have imported a package yet.
func storedFieldsOf(l *loader) ([]string, error) {
	l.info = &types.Info{Types: map[ast.Expr]types.TypeAndValue{}, Uses: map[*ast.Ident]types.Object{}, Defs: map[*ast.Ident]types.Object{},
		Instances: map[*ast.Ident]types.Instance{}}
	l.bodies = func(path string) bool {
		path = strings.TrimPrefix(path, modulePrefix)
		return storing.MatchString(path) && !notStoring.MatchString(path)
	}
	for path := range l.sources {
		if l.bodies(path) {
			if _, err := l.Import(path); err != nil {
				return nil, err
			}
		}
	}
	found := storedFields{seen: map[types.Type]bool{}}
	protos := l.checked[storeProtos].Scope()
	for _, name := range protos.Names() {
		if t, ok := protos.Lookup(name).(*types.TypeName); ok {
			found.add("", t.Type())
		}
	}
	for name, instance := range l.info.Instances {
		if slices.Contains([]string{"Records", "Table", "Roles"}, name.Name) {
			found.add("", instance.TypeArgs.At(0))
		}
	}
	encoded := map[argument]bool{{modulePrefix + "engine.EncodeJSON", 0}: true, {"encoding/json.Marshal", 0}: true}
	for known := 0; known < len(encoded); {
		known = len(encoded)
		for _, file := range l.syntax {
			for _, decl := range file.Decls {
				l.followEncoded(decl, encoded, found.add)
			}
		}
	}
	return Sorted(found.names), nil
}

// followEncoded passes the type of each encoded argument in decl to add. If the argument is a parameter of decl, that is encoded, too.
func (l *loader) followEncoded(decl ast.Decl, encoded map[argument]bool, add func(owner string, t types.Type)) {
	var within *types.Func
	if f, ok := decl.(*ast.FuncDecl); ok {
		within, _ = l.info.Defs[f.Name].(*types.Func)
	}
	ast.Inspect(decl, func(n ast.Node) bool {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			return true
		}
		name, _ := call.Fun.(*ast.Ident)
		if selector, ok := call.Fun.(*ast.SelectorExpr); ok {
			name = selector.Sel
		}
		callee, ok := l.info.Uses[name].(*types.Func)
		for i, arg := range call.Args {
			if !ok || !encoded[argument{callee.Origin().FullName(), i}] {
				continue
			}
			add("", l.info.TypeOf(arg))
			if name, ok := arg.(*ast.Ident); ok && within != nil {
				for j := range within.Signature().Params().Len() {
					if within.Signature().Params().At(j) == l.info.Uses[name] {
						encoded[argument{within.FullName(), j}] = true
					}
				}
			}
		}
		return true
	})
}

type storedFields struct {
	seen  map[types.Type]bool
	names []string
}

// add adds the fields of t and of the types in it. owner names a struct without a name of its own; "": it is skipped.
func (s *storedFields) add(owner string, t types.Type) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		if pkg := t.Obj().Pkg(); pkg != nil && strings.HasPrefix(pkg.Path(), modulePrefix) && !s.seen[t] {
			s.seen[t] = true
			s.add(strings.TrimPrefix(pkg.Path(), modulePrefix)+"."+t.Obj().Name(), t.Underlying())
		}
	case interface{ Elem() types.Type }:
		s.add(owner, t.Elem())
	case *types.Struct:
		for i := range t.NumFields() {
			f := t.Field(i)
			tag, _, _ := strings.Cut(reflect.StructTag(t.Tag(i)).Get("json"), ",")
			switch {
			case f.Embedded() && tag == "":
				s.add(owner, f.Type())
			case f.Exported() && tag != "-" && owner != "":
				name := owner + "." + cmp.Or(tag, f.Name())
				s.names = append(s.names, name)
				s.add(name, f.Type())
			}
		}
	}
}
