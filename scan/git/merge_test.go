package git_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/git"
)

// brought returns the numbers of the tokens that commits bring, and the subject of the commit that brought each.
func (r *repository) brought(within ...string) []string {
	r.t.Helper()
	return r.changes(func(c *git.Changes) error {
		c.Within = within
		return nil
	})
}

// changes is brought for what set says.
func (r *repository) changes(set func(*git.Changes) error) []string {
	r.t.Helper()
	known := defaultRules()
	opened, err := git.Find(r.t.Context(), r.dir)
	if err != nil {
		r.t.Fatal(err)
	}
	c := &git.Changes{Repository: opened, Passes: known.Passes, Rules: known}
	if err := set(c); err != nil {
		r.t.Fatal(err)
	}
	result, err := (&scan.Scanner{Rules: known, Seen: scan.Private}).Run(r.t.Context(), c)
	if err != nil {
		r.t.Fatal(err)
	}
	var all []string
	for _, f := range result.Findings {
		text, subject := string(f.Secret.Expose()), "-"
		if f.Place.Commit != nil {
			subject = strings.TrimSpace(r.git("log", "-1", "--format=%s", f.Place.Commit.ID))
		}
		all = append(all, text[len(text)-2:]+" "+subject)
	}
	slices.Sort(all)
	return all
}

// A merge brings what none of its parents had, however many there are.
func TestMergesBringWhatNoParentHad(t *testing.T) {
	r := &repository{t, t.TempDir()}
	r.git("init", "-q", "-b", "main")
	r.commit("base", "app.env", "a\n")
	r.commit("other file", "b.env", "b\n")
	branches := []string{"one", "two", "three"}
	for i, name := range branches {
		r.git("checkout", "-q", "-b", name, "main")
		r.commit("in "+name, "app.env", "token="+token(i+1)+"\n")
	}
	for n := 2; n <= len(branches); n++ {
		for first := range n { // each of the parents may be the first
			parents := append(slices.Clone(branches[first:n]), branches[:first]...)
			r.git("checkout", "-q", parents[0])
			r.git("checkout", "-q", "-B", "merged")
			text := "token=" + token(9) + "\n"
			for i := range n {
				text += "token=" + token(i+1) + "\n"
			}
			r.write("app.env", text)
			r.git("add", "app.env")
			tree := strings.TrimSpace(r.git("write-tree"))
			args := []string{"commit-tree", tree, "-m", "merge"}
			within := []string{"merged"}
			for _, parent := range parents {
				args = append(args, "-p", parent)
				within = append(within, "^"+parent)
			}
			r.git("reset", "-q", "--hard", strings.TrimSpace(r.git(args...)))
			if got := fmt.Sprint(r.brought(within...)); got != "[09 merge]" {
				t.Errorf("a merge of %v brings %s, want only what none of them had", parents, got)
			}
		}
	}
}
