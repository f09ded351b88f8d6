package git_test

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/git"
	"github.com/conclave-secrets/conclave/scan/rules"
)

// token makes a value in the form of a GitHub token. No such value stands in this repository.
func token(n int) string { return fmt.Sprintf("ghp_%s%02d", "1a2B3c4D5e6F7g8H9i0J1k2L3m4N5o6P7q", n) }

// A secret is found wherever a repository keeps it, with the commit that brought it.
func TestEveryCorner(t *testing.T) {
	repo := t.TempDir()
	r := &repository{t, repo}
	r.git("init", "-q", "-b", "main")
	r.commit("one", "app.env", "a=1\ntoken="+token(1)+"\n") // removed later
	r.commit("two", "app.env", "a=1\n")
	r.commit("three", "kept.env", "x\ntoken="+token(2)+"\n") // stays, and the file changes
	r.commit("four", "kept.env", "new\nx\ntoken="+token(2)+"\n")

	r.git("checkout", "-q", "-b", "side")
	r.commit("five", "side.env", "token="+token(3)+"\n")
	r.git("checkout", "-q", "main")
	r.git("tag", "old", "side")
	r.git("branch", "-q", "-D", "side") // only a tag has it

	// The remains of a merge: neither parent has the line.
	r.git("checkout", "-q", "-b", "other", "main~1")
	r.commit("seven", "merged.env", "left\n")
	r.git("checkout", "-q", "main")
	r.git("merge", "-q", "--no-commit", "--no-ff", "other")
	r.write("merged.env", "left\ntoken="+token(9)+"\n")
	r.git("add", "merged.env")
	r.git("commit", "-q", "-m", "eight")
	r.commit("nine", "merged.env", "left\n")

	r.commit("six", "dropped.env", "token="+token(4)+"\n")
	r.git("reset", "-q", "--hard", "HEAD~1") // only the reflog has it

	r.write("stashed.env", "token="+token(5)+"\n")
	r.git("add", "stashed.env")
	r.git("stash", "-q")

	r.write("staged.env", "token="+token(6)+"\n")
	r.git("add", "staged.env")
	r.write("staged.env", "nothing\n") // only the index has it
	r.write("new.env", "token="+token(7)+"\n")

	r.pipe("token="+token(8)+"\n", "hash-object", "-w", "--stdin") // no commit has it

	want := map[int]string{ // by number: path, origin, whether only the past has it, commit
		1: "app.env:2 history gone one",
		2: "kept.env:3 working tree here three",
		3: "side.env:1 history gone five",
		4: "dropped.env:1 history gone six",
		5: "stashed.env:1 history gone index on main",
		6: "staged.env:1 staged here -",
		7: "new.env:1 working tree here -",
		8: ":1 no commit has it gone -",
		9: "merged.env:2 history gone eight",
	}
	for _, packed := range []bool{false, true} {
		t.Run(fmt.Sprintf("packed %t", packed), func(t *testing.T) {
			if packed {
				r.git("repack", "-q", "-a", "-d", "--keep-unreachable")
			}
			got := map[int]string{}
			for _, f := range r.scan() {
				var n int
				if _, err := fmt.Sscanf(string(f.Secret.Expose())[34+4:], "%02d", &n); err != nil {
					t.Fatal(err)
				}
				state, subject := "here", "-"
				if f.Place.Gone {
					state = "gone"
				}
				if f.Place.Commit != nil {
					subject, _, _ = strings.Cut(r.git("log", "-1", "--format=%s", f.Place.Commit.ID), ":")
				}
				got[n] = fmt.Sprintf("%s:%d %s %s %s", f.Place.Path, f.Place.Line, f.Place.Origin, state, strings.TrimSpace(subject))
			}
			for n, place := range want {
				if got[n] != place {
					t.Errorf("secret %d: found at %q, want %q", n, got[n], place)
				}
			}
		})
	}
}

// A copy that lacks objects is scanned as far as it goes, and what is missing is named. Nothing is fetched.
func TestWhatIsMissing(t *testing.T) {
	origin := &repository{t, t.TempDir()}
	origin.git("init", "-q", "-b", "main")
	origin.git("config", "uploadpack.allowFilter", "true")
	origin.commit("one", "large.txt", strings.Repeat("long\n", 2000))
	origin.commit("two", "small.env", "token="+token(1)+"\n")
	for name, args := range map[string][]string{"partial": {"--filter=blob:limit=1k", "--no-checkout"}, "shallow": {"--depth=1"}, "bare": {"--bare"}} {
		t.Run(name, func(t *testing.T) {
			copied := &repository{t, filepath.Join(t.TempDir(), "copy")}
			origin.git(append(append([]string{"clone", "-q"}, args...), "file://"+origin.dir, copied.dir)...)
			found, skipped := copied.scanAll()
			if len(found) != 1 || string(found[0].Secret.Expose()) != token(1) || found[0].Place.Gone != (name == "partial") {
				t.Errorf("%d findings, want one: %+v", len(found), found)
			}
			if missing := name != "bare"; missing != (len(skipped) == 1) {
				t.Errorf("skipped %v", skipped)
			}
		})
	}
}

// A damaged repository is scanned as far as it can be read.
func TestDamaged(t *testing.T) {
	r := &repository{t, t.TempDir()}
	r.git("init", "-q", "-b", "main")
	r.commit("one", "a.env", "token="+token(1)+"\n")
	r.commit("two", "a.env", "nothing\n")
	tree := strings.TrimSpace(r.git("rev-parse", "HEAD~1^{tree}"))
	if err := os.Remove(filepath.Join(r.dir, ".git", "objects", tree[:2], tree[2:])); err != nil {
		t.Fatal(err)
	}
	found, skipped := r.scanAll()
	if len(found) != 1 || string(found[0].Secret.Expose()) != token(1) || len(skipped) != 1 || !strings.Contains(skipped[0].Why, tree) {
		t.Errorf("found %+v, skipped %v", found, skipped)
	}
}

type repository struct {
	t   *testing.T
	dir string
}

func (r *repository) git(args ...string) string { return r.pipe("", args...) }

func (r *repository) pipe(in string, args ...string) string {
	r.t.Helper()
	cmd := exec.Command("git", append([]string{"-C", r.dir, "-c", "user.name=Ada", "-c", "user.email=ada@example.com"}, args...)...)
	cmd.Stdin = strings.NewReader(in)
	out, err := cmd.Output()
	if err != nil {
		r.t.Fatalf("git %v: %v", args, err)
	}
	return string(out)
}

func (r *repository) write(name, text string) {
	r.t.Helper()
	if err := os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600); err != nil {
		r.t.Fatal(err)
	}
}

func (r *repository) commit(subject, name, text string) {
	r.t.Helper()
	r.write(name, text)
	r.git("add", name)
	r.git("commit", "-q", "-m", subject)
}

// defaultRules loads the rules once, which takes longer than most scans here.
var defaultRules = sync.OnceValue(func() *rules.Set {
	set, err := rules.Default()
	if err != nil {
		panic(err)
	}
	return set
})

func (r *repository) scan() []*scan.Finding {
	r.t.Helper()
	found, _ := r.scanAll()
	return found
}

func (r *repository) scanAll() ([]*scan.Finding, []scan.Skipped) {
	r.t.Helper()
	set := defaultRules()
	found, err := git.Find(context.Background(), r.dir)
	if err != nil {
		r.t.Fatal(err)
	}
	source := &git.Source{Repository: found, Passes: set.Passes, Rules: set}
	if !found.RootedAt(r.dir) {
		source.Part = r.dir
	}
	result, err := (&scan.Scanner{Rules: set, Seen: scan.Private}).Run(context.Background(), source)
	if err != nil {
		r.t.Fatal(err)
	}
	return result.Findings, result.Skipped
}
