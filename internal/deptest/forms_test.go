package deptest

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// eachProductFile visits the Go files that are neither tests, test tools nor generated.
func eachProductFile(t *testing.T, visit func(path, source string)) {
	tree, other := os.DirFS("../.."), regexp.MustCompile(`^\.|_test\.go$|\.pb\.go$|^jepsen/|^internal/(testkit|e2e)/`)
	err := fs.WalkDir(tree, ".", func(path string, _ fs.DirEntry, err error) error {
		if err != nil || !strings.HasSuffix(path, ".go") || other.MatchString(path) {
			return err
		}
		source, err := fs.ReadFile(tree, path)
		visit(path, string(source))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestOneFormForEachMechanism(t *testing.T) {
	for _, rule := range []struct{ form, example, home, instead string }{
		{`\b(t|tx|Tx|c|Tokens|Mounts)\.Writes(, [\w.]+)* = |txn\.Tx\{View: t\.`, "t.Writes, t.Bare = false, true",
			`^core/internal/unguarded/`, "call unguarded.Read"},
		{`fsm\.Level[A-DF-Z]|\b(level[A-Z]\w*|[a-z]\w*Level) += \d+\n|FeatureLevel(\(\))? [<>]=? [1-9]|levels\.(Of\("|Check\()`, "const levelReuse = 9\n",
			`^core/txn/level\.go`, "compare the level with a constant of package levels"},
		{`\b[tT]x\.\([a-zA-Z]`, "c.Tx.(issued.Host)",
			`^engine/\w+\.go`, "call services.Of or services.Must"},
	} {
		form, home := regexp.MustCompile(rule.form), regexp.MustCompile(rule.home)
		if !form.MatchString(rule.example) {
			t.Errorf("%s does not match its example", form)
		}
		eachProductFile(t, func(path, source string) {
			if found := form.FindString(source); found != "" && !home.MatchString(path) {
				t.Errorf("%s has %q: %s instead", path, found, rule.instead)
			}
		})
	}
}

// Otherwise a node could lack a service, and backends would silently behave as they do in their own tests.
func TestTheHostListsEachService(t *testing.T) {
	host, err := os.ReadFile("../../core/host.go")
	if err != nil {
		t.Fatal(err)
	}
	use := regexp.MustCompile(`services\.(?:Of|Must)\[(?:(\w+)\.)?(\w+)\]`)
	eachProductFile(t, func(file, source string) {
		for _, m := range use.FindAllStringSubmatch(source, -1) {
			if name := cmp.Or(m[1], filepath.Base(filepath.Dir(file))) + "." + m[2]; !strings.Contains(string(host), name+"\n") {
				t.Errorf("%s uses the service %s: add it to core/host.go", file, name)
			}
		}
	})
}
