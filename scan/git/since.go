package git

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// fullObjectID matches a full object ID, as CI/CD systems pass it.
var fullObjectID = lazyregexp.New(`^[0-9a-f]{40}([0-9a-f]{24})?$`)

// Since selects the changes since a commit, branch or tag, or in a range a..b.
//
// CI/CD systems pass the commit that a branch had before a push. That is all zeros for a new branch, and missing from the clone
// after a force push. In both cases, all commits that no other branch has are selected. own is the pipeline's branch, such as
// "refs/heads/main"; if empty, git is asked. The note explains the selection to the user.
func (s *Changes) Since(ctx context.Context, commit, own string) (note string, err error) {
	if from, _, isRange := strings.Cut(commit, ".."); isRange {
		s.Within = []string{commit, "--"}
		if from != "" && !strings.Contains(commit, "...") {
			s.Known = []string{from}
		}
		return "", nil
	}
	if fullObjectID.MatchString(commit) {
		switch _, err := run(ctx, s.Repository.dir, "rev-parse", "--verify", "--quiet", commit+"^{commit}"); {
		case strings.Trim(commit, "0") == "":
			return "", s.newBranch(ctx, own)
		case err != nil && ctx.Err() == nil && s.Repository.shallow == "" && !errors.Is(err, ErrNoGit):
			note = fmt.Sprintf("This clone does not have the commit %.10s, as after a force push. Scanning the commits that no other branch has.",
				commit)
			return note, s.newBranch(ctx, own)
		}
	}
	s.Within, s.Known = []string{commit + "..HEAD", "--"}, []string{commit}
	return "", nil
}

// newBranch selects the commits that no other branch has.
func (s *Changes) newBranch(ctx context.Context, own string) error {
	printed, err := run(ctx, s.Repository.dir, "for-each-ref", "--format=%(objectname) %(refname) %(symref)", "refs/heads", "refs/remotes")
	if err != nil {
		return err
	}
	head, err := run(ctx, s.Repository.dir, "rev-parse", "--verify", "HEAD")
	if err != nil {
		return err
	}
	head = strings.TrimSpace(head)
	if own == "" { // the pipeline may have checked out the branch, or a detached commit
		own, _ = run(ctx, s.Repository.dir, "symbolic-ref", "--quiet", "HEAD")
		own = strings.TrimSpace(own)
	}
	s.Within, s.Known, s.First = []string{"HEAD", "--not"}, nil, true
	for line := range strings.Lines(printed) {
		fields := strings.Fields(line)
		if len(fields) != 2 || isBranch(fields[1], own) || own == "" && fields[0] == head {
			continue
		}
		s.Within, s.First = append(s.Within, fields[0]), false
	}
	s.Within = append(s.Within, "--")
	if !strings.HasPrefix(own, "refs/tags/") {
		return nil
	}
	printed, err = run(ctx, s.Repository.dir, "for-each-ref", "--format=%(objecttype) %(objectname)", own)
	if name, is := strings.CutPrefix(strings.TrimSpace(printed), "tag "); is {
		s.Tags = []string{name}
	}
	return err
}

// isBranch reports whether a ref is the local or a remote-tracking ref of a branch: refs/heads/main, refs/remotes/origin/main.
func isBranch(name, branch string) bool {
	short, is := strings.CutPrefix(branch, "refs/heads/")
	if copied, remote := strings.CutPrefix(name, "refs/remotes/"); remote {
		_, copied, _ = strings.Cut(copied, "/")
		return is && copied == short
	}
	return is && name == branch
}

// A Push is one input line of a pre-receive hook.
type Push struct{ Old, New, Ref string }

// Received selects the commits of a push that no branch or tag had before.
func (s *Changes) Received(ctx context.Context, pushed []Push) error {
	var within []string
	s.Known = []string{"HEAD"} // a branch that was copied or rebased has the same files in other commits
	for _, p := range pushed {
		if strings.Trim(p.Old, "0") != "" {
			s.Known = append(s.Known, p.Old)
		}
		if strings.Trim(p.New, "0") == "" { // a deleted ref
			continue
		}
		kind, err := run(ctx, s.Repository.dir, "cat-file", "-t", p.New)
		if err != nil {
			return err
		}
		if kind = strings.TrimSpace(kind); kind == "tag" {
			s.Tags = append(s.Tags, p.New)
		}
		if kind == "tag" || kind == "commit" {
			within = append(within, p.New)
		}
	}
	if len(within) > 0 {
		s.Within = append(within, "--not", "--all", "--")
	}
	return nil
}

// Merged treats the content of branches being merged as old, because it is already in the repository.
func (s *Changes) Merged(ctx context.Context) error {
	for _, name := range []string{"MERGE_HEAD", "CHERRY_PICK_HEAD", "SQUASH_MSG"} {
		path, err := run(ctx, s.Repository.dir, "rev-parse", "--git-path", name)
		if err != nil {
			return err
		}
		if path = strings.TrimRight(path, "\n"); !filepath.IsAbs(path) {
			path = filepath.Join(s.Repository.dir, path)
		}
		text, err := bounded.Data.ReadFile(path)
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		for line := range strings.Lines(string(text)) {
			if commit := strings.TrimPrefix(strings.TrimSpace(line), "commit "); fullObjectID.MatchString(commit) { // a commit of a squashed branch
				s.Known = append(s.Known, commit)
				if name == "SQUASH_MSG" {
					break // the first is the newest, and includes the others
				}
			}
		}
	}
	return nil
}

// shallowBoundary returns one of the commits that is a shallow clone's boundary, or "" if their history is complete.
func (r *Repository) shallowBoundary(commits map[string]bool) string {
	if r.shallow == "" {
		return ""
	}
	text, _ := bounded.Data.ReadFile(r.shallow) // git has just reported that the file exists
	for line := range strings.Lines(string(text)) {
		if commit := strings.TrimSpace(line); commits[commit] {
			return commit
		}
	}
	return ""
}
