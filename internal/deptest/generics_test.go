package deptest

import (
	"go/types"
	"maps"
	"slices"
	"strings"
	"testing"

	"golang.org/x/tools/go/packages"
)

// sharedTypes are the types that dozens of packages name, by their package.
var sharedTypes = map[string][]string{
	"fsm":                   {"View", "Machine"},
	"engine":                {"Call", "Route"},
	"core":                  {"Call", "Pipeline", "Catalog"},
	"core/upkeep":           {"Tx"},
	"core/internal/feature": {"Feature"},
	"client":                {"Client"},
	"cli":                   {"Invocation"},
}

// unavoidableGenerics has the dependencies whose types may be named anywhere, by the prefix of their paths, with the reason.
var unavoidableGenerics = map[string]string{
	"google.golang.org/protobuf/": "each generated message has a field of its runtime",
	"google.golang.org/grpc":      "the SDK passes its connections to generated stubs",
}

// A package that names a type compiles the methods of every generic type that this type refers to, also through private fields and
// the signatures of private methods. One field of Pebble's in storage/state once cost half a second for each package above fsm.
func TestImportersCompileNoGenericsOfDependencies(t *testing.T) {
	t.Parallel()
	var paths []string
	for name := range sharedTypes {
		paths = append(paths, module+"/"+name)
	}
	loaded, err := packages.Load(&packages.Config{Mode: packages.NeedName | packages.NeedTypes}, paths...)
	if err != nil || packages.PrintErrors(loaded) > 0 {
		t.Fatalf("loading types: %v", err)
	}
	leaks := map[string]string{}
	finder := genericFinder{seen: map[*types.Named]bool{}}
	for _, p := range loaded {
		for _, name := range sharedTypes[strings.TrimPrefix(p.PkgPath, module+"/")] {
			object := p.Types.Scope().Lookup(name)
			if object == nil {
				t.Fatalf("%s has no type %s", p.PkgPath, name)
			}
			finder.walk(object.Type(), p.PkgPath+"."+name, leaks)
		}
	}
	for _, place := range slices.Sorted(maps.Keys(leaks)) {
		t.Errorf("%s refers to the generic type %s, which all its importers then compile. Put the dependency's type behind a "+
			"private interface, as storage/state/pebble.go does, or turn the method into a function",
			strings.TrimPrefix(place, module+"/"), leaks[place])
	}
}

func isOurs(path string) bool { return strings.HasPrefix(path, module+"/") }

// A genericFinder follows types as the compiler does when it imports them.
type genericFinder struct {
	seen map[*types.Named]bool
}

// walk adds to leaks the generic types of dependencies that t refers to. place is the last field or method of ours on the way.
func (f genericFinder) walk(t types.Type, place string, leaks map[string]string) {
	switch t := types.Unalias(t).(type) {
	case *types.Named:
		f.walkNamed(t, place, leaks)
	case *types.Map:
		f.walk(t.Key(), place, leaks)
		f.walk(t.Elem(), place, leaks)
	case interface{ Elem() types.Type }: // a pointer, slice, array or channel
		f.walk(t.Elem(), place, leaks)
	case *types.Struct:
		for field := range t.Fields() {
			f.walk(field.Type(), placeOf(field, place), leaks)
		}
	case *types.Interface:
		for method := range t.Methods() {
			f.walk(method.Type(), placeOf(method, place), leaks)
		}
	case *types.Signature:
		for _, v := range slices.Concat(slices.Collect(t.Params().Variables()), slices.Collect(t.Results().Variables())) {
			f.walk(v.Type(), place, leaks)
		}
	}
}

func (f genericFinder) walkNamed(t *types.Named, place string, leaks map[string]string) {
	if f.seen[t] || t.Obj().Pkg() == nil {
		return
	}
	f.seen[t] = true
	path := t.Obj().Pkg().Path()
	for prefix := range unavoidableGenerics {
		if strings.HasPrefix(path, prefix) {
			return
		}
	}
	if t.TypeArgs().Len() > 0 && t.NumMethods() > 0 && isCostly(path) {
		leaks[place] = path + "." + t.Obj().Name()
		return
	}
	for argument := range t.TypeArgs().Types() {
		f.walk(argument, place, leaks)
	}
	f.walk(t.Underlying(), place, leaks)
	for method := range t.Origin().Methods() {
		f.walk(method.Type(), placeOf(method, place), leaks)
	}
}

// isCostly reports whether a package's generic types count. Of the standard library's, only that behind sync.Map is large.
func isCostly(path string) bool {
	host, _, _ := strings.Cut(path, "/")
	return strings.Contains(host, ".") && !isOurs(path) || path == "internal/sync"
}

// placeOf returns the name of a field or method if it is ours, and otherwise the place before it.
func placeOf(member types.Object, before string) string {
	if member.Pkg() == nil || !isOurs(member.Pkg().Path()) {
		return before
	}
	return member.Pkg().Path() + ": " + member.Name()
}
