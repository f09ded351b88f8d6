package main

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testmanual"
)

// A recipe is a CI pipeline from the manual.
type recipe struct {
	depth string // how much of the history it fetches; "0": all
	steps []recipeStep
}

type recipeStep struct {
	Run string
	If  string
	Env map[string]string
}

// recipes reads the pipelines for GitHub and for GitLab out of the manual.
func recipes(t *testing.T) (github, gitlab recipe) {
	t.Helper()
	for _, block := range testmanual.Open(t, "docs/guides/secret-scanning.md").Blocks("yaml") {
		var file struct {
			Permissions map[string]string
			Jobs        struct {
				Secrets struct {
					Steps []struct {
						recipeStep `yaml:",inline"`
						Uses       string
						With       map[string]string
					}
				}
			}
			Secrets struct {
				Variables map[string]string
				Script    []string
			}
		}
		if err := yaml.Unmarshal([]byte(block.Text(testmanual.Unix)), &file); err != nil {
			t.Fatalf("%v in\n%s", err, block.Text(testmanual.Unix))
		}
		for _, s := range file.Jobs.Secrets.Steps {
			if s.Run != "" {
				github.steps = append(github.steps, s.recipeStep)
			}
			if strings.HasPrefix(s.Uses, "actions/checkout") {
				github.depth = s.With["fetch-depth"]
			}
			if strings.Contains(s.Uses, "upload-sarif") && file.Permissions["security-events"] != "write" {
				t.Error("GitHub takes no report without the permission security-events: write")
			}
		}
		if len(file.Secrets.Script) > 0 {
			gitlab = recipe{depth: file.Secrets.Variables["GIT_DEPTH"], steps: []recipeStep{{Run: strings.Join(file.Secrets.Script, "\n")}}}
		}
	}
	return github, gitlab
}

// run runs the steps of a recipe as CI would, and reports whether all succeeded.
func (r recipe) run(t *testing.T, dir string, env map[string]string) (ok bool, said string) {
	t.Helper()
	ok = true
	for _, step := range r.steps {
		if !ok && step.If != "always()" {
			continue
		}
		cmd := exec.Command("sh", "-e", "-c", step.Run)
		cmd.Dir, cmd.Env = dir, append(os.Environ(), "HOME="+t.TempDir())
		for name, value := range env {
			cmd.Env = append(cmd.Env, name+"="+value)
		}
		for name, value := range step.Env {
			if value != "${{ github.event.before }}" {
				t.Fatalf("this test does not know what GitHub puts in the place of %s", value)
			}
			cmd.Env = append(cmd.Env, name+"="+env["before"])
		}
		out, err := cmd.CombinedOutput()
		said += string(out)
		ok = ok && err == nil
	}
	return ok, said
}

// The manual's pipelines fail for any push that adds a secret, and for nothing else.
func TestPipelines(t *testing.T) {
	testenv.Extended(t)
	for _, v := range []string{"GITHUB_REF", "GITHUB_BASE_REF", "CI_COMMIT_BRANCH", "CI_COMMIT_TAG"} {
		t.Setenv(v, "") // this test may run in a pipeline itself
	}
	origin := filepath.Join(t.TempDir(), "origin")
	git := func(args ...string) string {
		t.Helper()
		cmd := exec.Command("git", append([]string{"-C", origin, "-c", "user.name=Ada", "-c", "user.email=ada@example.org"}, args...)...)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("git %v: %v\n%s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	token := func(n int) string { return fmt.Sprintf("ghp_%s%04d", "1a2B3c4D5e6F7g8H9i0J1k2L3m4N5o6P", n) } // generated, so that this file contains no token
	commit := func(file string, leak bool) string {
		t.Helper()
		text := file + "\n"
		if leak {
			text += "token=" + token(len(file)) + "\n"
		}
		if err := os.WriteFile(filepath.Join(origin, file), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		git("add", file)
		git("commit", "-q", "-m", file)
		return git("rev-parse", "HEAD")
	}
	if err := os.Mkdir(origin, 0o700); err != nil {
		t.Fatal(err)
	}
	git("init", "-q", "-b", "main")
	commit("an old leak", true)
	old := commit("a", false)
	clean := commit("bb", false)
	git("checkout", "-q", "-b", "clean")
	commit("ccc", false)
	git("checkout", "-q", "-b", "leaking", "main")
	commit("dddd", true)
	git("checkout", "-q", "main")
	commit("eeeee", true)
	git("tag", "v1", "clean")
	git("tag", "-a", "v2", "-m", "token "+token(7777), old)
	const zeros, gone = "0000000000000000000000000000000000000000", "1212121212121212121212121212121212121212"

	github, gitlab := recipes(t)
	for _, test := range []struct {
		name, ref, before, target string
		want                      bool
	}{
		{"a push with a secret", "heads/main", clean, "", false},
		{"a push without one", "heads/clean", old, "", true},
		{"a merge request with a secret", "heads/leaking", "", "main", false},
		{"a merge request without one", "heads/clean", "", "main", true},
		{"the first push of a branch with a secret", "heads/leaking", zeros, "", false},
		{"the first push of a branch without one", "heads/clean", zeros, "", true},
		{"a forced push with a secret", "heads/leaking", gone, "", false},
		{"a forced push without one", "heads/clean", gone, "", true},
		{"a tag", "tags/v1", zeros, "", true},
		{"a tag with a secret", "tags/v2", zeros, "", false},
	} {
		for name, r := range map[string]recipe{"GitHub": github, "GitLab": gitlab} {
			t.Run(test.name+" in "+name, func(t *testing.T) {
				short := test.ref[strings.Index(test.ref, "/")+1:]
				env := map[string]string{"GITHUB_REF": "refs/" + test.ref, "GITHUB_BASE_REF": test.target, "before": test.before}
				if name == "GitLab" {
					env = map[string]string{"CI_COMMIT_BEFORE_SHA": test.before, "CI_MERGE_REQUEST_TARGET_BRANCH_NAME": test.target}
					switch {
					case test.target != "":
						env["CI_COMMIT_BEFORE_SHA"] = zeros
					case strings.HasPrefix(test.ref, "tags/"):
						env["CI_COMMIT_TAG"] = short
					default:
						env["CI_COMMIT_BRANCH"] = short
					}
				}
				copied := filepath.Join(t.TempDir(), "copy")
				if r.depth != "0" {
					t.Fatalf("it fetches a history of depth %q", r.depth)
				}
				git("clone", "-q", "--no-checkout", origin, copied)
				git("-C", copied, "checkout", "-q", "--detach", "refs/"+strings.Replace(test.ref, "heads/", "remotes/origin/", 1))
				if test.target != "" { // a pipeline gets the result of the merge
					git("-C", copied, "merge", "-q", "-m", "merge", "origin/"+test.target)
				}
				ok, said := r.run(t, copied, env)
				if ok != test.want {
					t.Errorf("it ends well: %t, want %t. It says\n%s", ok, test.want, said)
				}
				if name == "GitHub" { // a report that lacks the old leak would close its alert
					report, err := os.ReadFile(filepath.Join(copied, "secrets.sarif"))
					if err != nil || !strings.Contains(string(report), "an%20old%20leak") {
						t.Errorf("the report lacks what was there before: %v", err)
					}
				}
			})
		}
	}

	// On the first branch, everything is new.
	only := filepath.Join(t.TempDir(), "only")
	git("clone", "-q", "--single-branch", "--branch", "clean", "--no-tags", "file://"+origin, only)
	if ok, said := gitlab.run(t, only, map[string]string{"CI_COMMIT_BEFORE_SHA": zeros, "CI_COMMIT_BRANCH": "clean"}); ok ||
		!strings.Contains(said, "1 secret in") {
		t.Errorf("the first push of the first branch ends well: %t. It says\n%s", ok, said)
	}

	// A shallow clone cannot determine what is new, and must not report that there is nothing.
	copied := filepath.Join(t.TempDir(), "shallow")
	git("clone", "-q", "--depth=1", "file://"+origin, copied)
	if ok, said := gitlab.run(t, copied, map[string]string{"CI_COMMIT_BEFORE_SHA": clean}); ok || !strings.Contains(said, "GIT_DEPTH: 0") {
		t.Errorf("in a shallow copy it ends well, or gives no advice:\n%s", said)
	}
}
