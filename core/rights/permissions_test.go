package rights_test

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/catalogue"
	"github.com/conclave-secrets/conclave/engine"
)

var update = flag.Bool("update", false, "write the files rights.txt anew")

// Each route's required permission is listed in rights.txt in its backend's directory, so that changes show in review.
func TestRights(t *testing.T) {
	t.Parallel()
	byFolder := map[string][]string{}
	for _, m := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := m.Backend.Routes(m.Options)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range routes {
			folder := folderOf(m.Backend)
			if !r.Stray {
				byFolder[folder] = append(byFolder[folder], fmt.Sprintf("%-60s %s", m.Path+r.Path, rightsOf(r)))
			}
		}
	}
	for folder, lines := range byFolder {
		t.Run(folder, func(t *testing.T) { compareRights(t, filepath.Join("..", "..", folder, "rights.txt"), lines) })
	}
}

// folderOf returns a backend's source directory, relative to the repository root.
func folderOf(b engine.Backend) string {
	return strings.TrimPrefix(reflect.Indirect(reflect.ValueOf(b)).Type().PkgPath(), "github.com/conclave-secrets/conclave/")
}

func compareRights(t *testing.T, golden string, lines []string) {
	slices.Sort(lines)
	got := strings.Join(lines, "\n") + "\n"
	if *update {
		if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		t.Fatal(err)
	}
	if got == string(want) {
		return
	}
	before := strings.Split(string(want), "\n")
	for _, line := range lines {
		if !slices.Contains(before, line) {
			t.Errorf("now:    %s", line)
		}
	}
	for _, line := range before {
		if line != "" && !slices.Contains(lines, line) {
			t.Errorf("before: %s", line)
		}
	}
	t.Error("the rights have changed; if that is meant: run 'make generate'")
}

func rightsOf(r engine.Route) string {
	need := map[engine.Verb]string{engine.VerbRead: "read", engine.VerbList: "list", engine.VerbWrite: "update",
		engine.VerbPatch: "patch", engine.VerbDelete: "delete", engine.VerbScan: "scan"}[r.Verb]
	if r.TellsCreation() {
		need = "create or update"
	}
	if r.Sudo {
		need += ", sudo"
	}
	if r.Filtered {
		need += ", or any right in the mount"
	}
	if r.Open {
		need = r.Verb.String() + " without a token"
	}
	return need
}

// Paths that are root-protected in Vault need sudo here too.
func TestRootProtected(t *testing.T) {
	t.Parallel()
	sudo := map[string]bool{}
	for _, m := range catalogue.Entries(catalogue.Limits{}) {
		routes, err := m.Backend.Routes(m.Options)
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range routes {
			sudo[r.Verb.String()+" "+m.Path+r.Path] = r.Sudo
		}
	}
	for _, protected := range []string{
		"list auth/token/accessors", "write auth/token/revoke-orphan", "write auth/token/tidy", "read sys/audit",
		"write sys/audit/{path...}", "delete sys/audit/{path...}",
		"write sys/auth/{path...}", "delete sys/auth/{path...}", "write sys/auth/{path...}/tune", "read sys/auth/{path...}/tune",
		"list sys/leases/lookup/{prefix*}", "write sys/leases/revoke-prefix/{prefix...}", "write sys/leases/revoke-force/{prefix...}",
		"write sys/revoke-prefix/{prefix...}",
		"write sys/revoke-force/{prefix...}", "write sys/leases/tidy", "write sys/remount", "write sys/rotate",
		"write sys/rotate/keyring", "write sys/rotate/config",
	} {
		if needs, there := sudo[protected]; !there || !needs {
			t.Errorf("%s: there %v, needs sudo %v", protected, there, needs)
		}
	}
}
