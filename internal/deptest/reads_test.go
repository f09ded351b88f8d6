package deptest

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// unlimitedReads lists the files that may read without a limit, with the reason.
var unlimitedReads = map[string]string{
	"cmd/conclave/internal/agentcmd/memory_linux.go": "the kernel writes /proc",
	"cmd/conclave/internal/operatorcmd/root.go":      "its reader has a limit",
	"internal/runtime/bounded/bounded.go":            "its reader has a limit",
	"internal/network/errtext/transport.go":          "it reads from memory",
	"rotation/zones/zones.go":                        "the archive is embedded",
	"scan/ci/ci.go":                                  "it reads from memory",
	"scan/git/files.go":                              "git has had the line in memory",
	"scan/git/log.go":                                "git has had the name in memory",
	"scan/git/messages.go":                           "git has had the message in memory",
	"scan/git/objects/pack.go":                       "a pack's index is needed whole, and grows only with the number of objects",
	"server/host/host.go":                            "the kernel writes /proc and /sys",
	"storage/state/store.go":                         "the store wrote the file",
	"storage/vfs/fastcommit.go":                      "the kernel writes /proc",
}

var (
	notShipped = regexp.MustCompile(`^(bench|jepsen|scripts|proto/protogen|scan/quality|internal/(testkit|e2e|compat))/|(test|example|testdata)/|_test\.go$`)
	readsAll   = regexp.MustCompile(`^((os|fs|ioutil)\.ReadFile|(io|ioutil)\.ReadAll|tls\.LoadX509KeyPair|.*\.(ReadString|ReadBytes|ParseFiles))$`)
	// The HTTP clients and servers limit every body.
	isLimited = regexp.MustCompile(`^(io\.LimitReader|http\.MaxBytesReader)\(|\.Body$`)
)

// The product reads a whole file, stream or line only through package bounded, or another reader with a limit.
func TestReadsHaveALimit(t *testing.T) {
	var found []string
	err := filepath.WalkDir("../..", func(path string, _ fs.DirEntry, err error) error {
		name := strings.TrimPrefix(filepath.ToSlash(path), "../../")
		if err != nil || !strings.HasSuffix(name, ".go") || strings.HasPrefix(name, ".") || notShipped.MatchString(name) {
			return err
		}
		for _, at := range readsWithoutLimit(t, path) {
			found = append(found, name)
			if unlimitedReads[name] == "" {
				t.Errorf("%s:%d: a huge input would exhaust the memory: use package internal/runtime/bounded", name, at.Line)
			}
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	for name := range unlimitedReads {
		if !slices.Contains(found, name) {
			t.Errorf("%s has no read without a limit: remove it from the list", name)
		}
	}
}

// readsWithoutLimit finds the uses of functions that read everything, also where they are passed as values.
func readsWithoutLimit(t *testing.T, path string) (found []token.Position) {
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, path, read(t, path), parser.SkipObjectResolution)
	if err != nil {
		t.Fatal(err)
	}
	limited := map[ast.Expr]bool{}
	for node := range ast.Preorder(file) {
		switch n := node.(type) {
		case *ast.CallExpr:
			limited[n.Fun] = len(n.Args) == 1 && isLimited.MatchString(types.ExprString(n.Args[0]))
		case *ast.SelectorExpr:
			if !limited[n] && readsAll.MatchString(types.ExprString(n)) {
				found = append(found, files.Position(n.Pos()))
			}
		}
	}
	return found
}
