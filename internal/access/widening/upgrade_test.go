package widening_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine/pki"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/projects"
	"github.com/conclave-secrets/conclave/internal/access/widening"
)

func TestUpgradeNamesChangedAccess(t *testing.T) {
	const developer = "roles/shop/developer"
	role := projects.Project{Name: "shop", Mount: "secret/", Environments: []string{"staging"}}.Policies()[developer]
	mounts := []widening.Mount{{Path: "ca/", Type: "pki", Backend: &pki.Backend{}}, {Path: "sys/"}}
	const noSigning = `path "ca/sign/*" { capabilities = ["deny"] }`
	for _, c := range []struct {
		level       uint64
		rules, want string
	}{
		{8, `path "secret/data/shop/staging/db" { capabilities = ["list"] }`, "gains what " + developer + " grants on secret/data/shop/staging/db"},
		{8, `path "ca/*" { capabilities = ["update"] } ` + noSigning, "may lose ca/issue/{role}, to which the rule for ca/sign/* will apply"},
		{8, `path "ca/issue/*" { capabilities = ["update"] } ` + noSigning, ""},
		{9, `path "ca/*" { capabilities = ["update"] } ` + noSigning, ""},
		{9, `path "sys/*" { capabilities = ["update", "sudo"] }`, "gains sys/security-profile"},
		{9, `path "a" { capabilities = ["update"] required_parameters = ["b"] }`, "may gain or lose a"},
		{fsm.FeatureLevel, `path "sys/*" { capabilities = ["update", "sudo"] }`, ""},
	} {
		u, err := widening.NewUpgrade(c.level, mounts)
		if err != nil {
			t.Fatal(err)
		}
		got, err := u.Changes(map[string]string{"own": c.rules, developer: role})
		if err != nil || (got == nil) != (c.want == "") || !strings.Contains(fmt.Sprint(got), c.want) {
			t.Errorf("level %d, %s: got %q, %v; want %q", c.level, c.rules, got, err, c.want)
		}
	}
}
