package surface

import (
	_ "embed"
	"slices"
	"strings"
	"testing"
)

//go:embed exported.txt
var exported string

// contracts are the packages against which plug-ins are written, with their test suites.
var contracts = []string{
	"auth", "auth/authtest",
	"engine", "engine/enginetest",
	"engine/database", "engine/database/dbtest",
	"seal/auto", "seal/auto/autotest",
}

// mayGrow reports whether a qualified name belongs to the SDK, the protocol or a plug-in contract.
func mayGrow(name string) bool {
	path, _, _ := strings.Cut(name, ".")
	top, _, _ := strings.Cut(path, "/")
	return top == "client" || top == "proto" || slices.Contains(contracts, path)
}

// newNames returns the Go names of s that no release has and that need a reason. A new type stands for its members.
func newNames(s *Surface, released []string) (names []string) {
	comparison := newGoComparison(s, released)
	known := map[string]bool{}
	for _, name := range goNames(released) {
		known[comparison.currentName(name)] = true
		if owner, member := splitName(name); strings.Contains(owner, ".") { // its type may have moved and left an alias
			known[resolveAlias(s.loader, owner)+"."+member] = true
		}
	}
	for _, name := range goNames(s.Lines) { // a type sorts before its members
		owner, _ := splitName(name)
		if !known[name] && !mayGrow(name) && !slices.Contains(names, owner) {
			names = append(names, name)
		}
	}
	return names
}

// checkExported compares the new names with a list in the format of exported.txt, and describes each difference.
func checkExported(t *testing.T, names []string, list string) (problems []string) {
	t.Helper()
	lines, err := Read(strings.NewReader(list))
	if err != nil {
		t.Fatal(err)
	}
	reasons := map[string]string{}
	for _, line := range lines {
		name, reason, _ := strings.Cut(line, " ")
		reasons[name] = reason
		if !slices.Contains(names, name) {
			problems = append(problems, "stale line: "+name)
		}
	}
	for _, name := range names {
		if reasons[name] == "" {
			problems = append(problems, "new without a reason: "+name)
		}
	}
	return problems
}

// The Go API grows only where other programs are meant to use it, or for a stated reason.
func TestNewExportedNamesHaveAReason(t *testing.T) {
	names := newNames(currentTree(t).api, read(t, released))
	list := exported
	if *update {
		list = withExported(list, names)
		rewrite(t, "exported.txt", func(string) string { return list })
	}
	for _, problem := range checkExported(t, names, list) {
		t.Error(problem)
	}
	if t.Failed() {
		t.Log("Unexport a new name, or move it below internal/. Otherwise run make generate, and write the reason " +
			"after the name in internal/compat/surface/exported.txt.")
	}
}

// withExported returns a list in the format of exported.txt with exactly these names. It keeps the comments and the reasons.
func withExported(list string, names []string) string {
	var out strings.Builder
	missing := slices.Clone(names)
	for line := range strings.Lines(list) {
		line = strings.TrimSpace(line)
		name, _, _ := strings.Cut(line, " ")
		if strings.HasPrefix(line, "#") || slices.Contains(names, name) {
			out.WriteString(line + "\n")
		}
		missing = slices.DeleteFunc(missing, func(other string) bool { return other == name })
	}
	for _, name := range missing {
		out.WriteString(name + "\n")
	}
	return out.String()
}

func TestUpdatedListKeepsReasonsAndInventsNone(t *testing.T) {
	names := []string{"p.F", "p.H"}
	got := withExported("# Names.\np.F q calls it\np.G it is gone", names)
	if want := "# Names.\np.F q calls it\np.H\n"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	if problems := checkExported(t, names, got); !slices.Equal(problems, []string{"new without a reason: p.H"}) {
		t.Errorf("the updated list has the problems %q, want only the missing reason", problems)
	}
}

func TestNewNamesAreFound(t *testing.T) {
	for _, c := range []struct{ name, before, after, want string }{
		{"declarations", `func F()`, `func F(); func G(); const C = 1; var V, v int`, "p.C p.G p.V"},
		{"members", `type T struct{}`, `type T struct{ X, y int }; func (*T) M()`, "p.T.M p.T.X"},
		{"type with members", ``, `type T struct{ X int }; func (T) M()`, "p.T"},
		{"member of an exposed type", `var V t; type t int`, `var V t; type t int; func (t) M()`, "p.t.M"},
		{"package below a contract", ``, `-- engine/kv func F()`, "engine/kv.F"},
		{"package named like the SDK", ``, `-- clients func F()`, "clients.F"},

		{"SDK, protocol and contract", ``, `-- client func F() -- proto/v1 func F() -- engine func F()`, ""},
		{"not importable", ``, `-- q/internal/r func F() -- main func F()`, ""},
		{"other receiver", `type T int; func (*T) M()`, `type T int; func (T) M()`, ""},
		{"hidden type renamed", `var V t; type t struct{ X int }`, `var V u; type u struct{ X int }`, ""},
		{"type moved below internal", `type T struct{ X int }; var V T`,
			`import "./internal/q"; type T = q.U; var V T -- internal/q type U struct{ X int }`, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			before, err := goSurface(t, c.before)
			if err != nil {
				t.Fatal(err)
			}
			after, err := goSurface(t, c.after)
			if err != nil {
				t.Fatal(err)
			}
			if got := strings.Join(newNames(after, before.Lines), " "); got != c.want {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestExportedListMustMatchTheNewNames(t *testing.T) {
	for list, want := range map[string]string{
		"p.F q calls it":                 "",
		"# p.F q calls it":               "new without a reason: p.F",
		"p.F ":                           "new without a reason: p.F",
		"p.F q calls it\np.G q calls it": "stale line: p.G",
	} {
		if got := strings.Join(checkExported(t, []string{"p.F"}, list), "; "); got != want {
			t.Errorf("%q: got %q, want %q", list, got, want)
		}
	}
}
