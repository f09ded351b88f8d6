package deptest

import (
	"bytes"
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// maxRecompiled is how many bytes of other packages' source the tests of one package may compile again. Below it, a
// further test binary would take longer to link than the compiler would save.
const maxRecompiled = 200_000

// mayRecompile lists the packages whose tests may exceed that limit, with the reason.
var mayRecompile = map[string]string{
	"core": "its white-box tests need the routes of core/sys, which imports it",
}

// White-box tests change the package that they are in. So for its test binary, Go compiles each package again that the
// other tests import, and that depends on it. With a harness such as coretest, that is most of the server.
func TestTestsDoNotCompileTheHarnessAgain(t *testing.T) {
	t.Parallel()
	recompiled := recompiledBytes(t)
	for pkg, size := range recompiled {
		if size > maxRecompiled && mayRecompile[pkg] == "" {
			t.Errorf("the tests of %[1]s compile %[2]d kB of other packages again, because it has both white-box tests and "+
				"tests whose imports depend on it. Move the latter to %[1]s/integration, or put all tests into the "+
				"package %[3]s_test", pkg, size/1000, filepath.Base(pkg))
		}
	}
	for pkg := range mayRecompile {
		if recompiled[pkg] <= maxRecompiled {
			t.Errorf("the tests of %s keep to the limit: remove it from mayRecompile", pkg)
		}
	}
}

// recompiledBytes returns, for each tested package, the size of the other packages that only its test binary can use.
func recompiledBytes(t *testing.T) map[string]int64 {
	out, err := exec.Command("go", "list", "-test", "-deps", "-json=ImportPath,ForTest,Dir,GoFiles", module+"/...").Output()
	if err != nil {
		t.Fatalf("listing packages: %v", err)
	}
	sizes := map[string]int64{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p struct {
			ImportPath, ForTest, Dir string
			GoFiles                  []string
		}
		if err := decoder.Decode(&p); err != nil {
			t.Fatal(err)
		}
		name, _, _ := strings.Cut(p.ImportPath, " ") // a copy is called "NAME [TESTED.test]"
		if p.ForTest == "" || strings.TrimSuffix(name, "_test") == p.ForTest {
			continue
		}
		for _, file := range p.GoFiles {
			info, err := os.Stat(filepath.Join(p.Dir, file))
			if err != nil {
				t.Fatal(err)
			}
			sizes[strings.TrimPrefix(p.ForTest, module+"/")] += info.Size()
		}
	}
	return sizes
}
