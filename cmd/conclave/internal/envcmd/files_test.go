package envcmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/cli/clitest"
	"github.com/conclave-secrets/conclave/internal/command/varfile/varfiletest"
)

func TestFilesOfVariables(t *testing.T) {
	for _, f := range varfiletest.Files {
		path := filepath.Join(t.TempDir(), f.File)
		if err := os.WriteFile(path, []byte(f.Text), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, from := range []string{path, "-"} {
			inv, _, warnings := clitest.World(t, f.Text, nil)
			edits, err := setRequest{file: from}.edits(inv, nil)
			got := ""
			for _, e := range edits {
				got += e.Name + e.Value.Text
			}
			if said := fmt.Sprint(warnings, err); got != f.Name+f.Value || !strings.Contains(said, f.Says) {
				t.Errorf("%s from %s gives %q, and says %s", f.File, from, got, said)
			}
		}
	}
}
