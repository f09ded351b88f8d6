package main

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// The model of membership changes holds under the current rules, and each old rule violates the property that its fault has broken.
func TestMembershipModel(t *testing.T) {
	testenv.Extended(t)
	spin, gcc := testenv.Program(t, "spin"), testenv.Program(t, "gcc")
	model, err := filepath.Abs("spin/membership.pml")
	if err != nil {
		t.Fatal(err)
	}
	for definitions, want := range map[string]string{
		"-DSCENE=1":                 "errors: 0",
		"-DSCENE=2":                 "errors: 0",
		"-DSCENE=3":                 "errors: 0",
		"-DSCENE=1 -DOLD_VOTING":    "violated majorityElects",
		"-DSCENE=1 -DOLD_ADMISSION": "violated leaderIsAdmitted",
		"-DSCENE=1 -DOLD_RECOVERY":  "violated leaderIsComplete",
		"-DSCENE=2 -DOLD_VOTING":    "violated siteContinues",
		"-DSCENE=3 -DOLD_DEMOTION":  "violated majorityElects",
	} {
		t.Run(definitions, func(t *testing.T) {
			dir := t.TempDir()
			run := func(program string, args ...string) string {
				cmd := exec.CommandContext(t.Context(), program, args...)
				cmd.Dir = dir
				out, err := cmd.CombinedOutput()
				if err != nil {
					t.Fatalf("%s: %v\n%s", program, err, out)
				}
				return string(out)
			}
			run(spin, append(strings.Fields(definitions), "-a", model)...)
			run(gcc, "-DSAFETY", "-o", "pan", "pan.c")
			out := run(filepath.Join(dir, "pan"), "-c0", "-n") // -c0 reports all violations
			if !strings.Contains(out, want) || strings.Contains(out, "too small") || strings.Contains(out, "not completed") {
				t.Errorf("want a complete search with %q:\n%.2000s", want, out)
			}
		})
	}
}
