package scancmd

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/folder"
	"github.com/conclave-secrets/conclave/scan/git"
	"github.com/conclave-secrets/conclave/scan/rules"
)

// scanChanges holds the flags that limit a scan to a repository's new changes.
type scanChanges struct {
	Staged   bool
	since    string
	received bool
}

func (c *scanChanges) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.BoolVar(&c.Staged, "staged", false, "scan only the staged changes")
	f.StringVar(&c.since, "since", "", "scan only the commits since `COMMIT`, such as a branch before a merge: origin/main")
	f.BoolVar(&c.received, "received", false, "scan only the pushed commits; for the pre-receive hook, whose standard input it reads")
	cmd.MarkFlagsMutuallyExclusive("staged", "since", "received")
}

func (c *scanChanges) asked() bool { return c.Staged || c.since != "" || c.received }

func (c *scanChanges) check() error {
	if strings.HasPrefix(c.since, "-") {
		return exit.UsageError("Name a commit, a branch or a tag.", "--since %q is not a commit", c.since)
	}
	return nil
}

// openSource returns the source for a path: a repository, one of its folders or its new changes, a plain folder, or a file.
func openSource(ctx context.Context, inv *cli.Invocation, c *scanChanges, path string, passes func(string) bool, set *rules.Set) (scan.Source, error) {
	repository, err := git.Find(ctx, path)
	if errors.Is(err, git.ErrNoGit) && !hasHistory(path) {
		err = nil // a plain folder needs no git
	}
	if err != nil {
		return nil, err
	}
	if c.asked() {
		if repository == nil {
			return nil, exit.UsageError("Change to a repository, or give its path.", "%s is not in a git repository", path)
		}
		return openChanges(ctx, inv, c, &git.Changes{Repository: repository, Address: repository.Address(ctx), Staged: c.Staged, Passes: passes, Rules: set})
	}
	switch {
	case repository == nil:
		source := &folder.Source{Root: path, Passes: passes}
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			if top, _ := workingTree(filepath.Dir(path)); top != "" {
				return &versioned{source}, nil
			}
		}
		return source, nil
	case repository.Root == "" && !repository.RootedAt(path):
		return &folder.Source{Root: path, Passes: passes}, nil
	case !repository.RootedAt(path):
		return &git.Source{Repository: repository, Part: path, Passes: passes, Rules: set}, nil
	}
	return &git.Source{Repository: repository, Address: repository.Address(ctx), Passes: passes, Rules: set}, nil
}

// hasHistory reports, without running git, whether a folder is in a repository or is a bare one.
func hasHistory(folder string) bool {
	top, _ := workingTree(folder)
	_, head := os.Stat(filepath.Join(folder, "HEAD"))
	_, objects := os.Stat(filepath.Join(folder, "objects"))
	return top != "" || head == nil && objects == nil
}

// versioned is a single file in a repository. It reports that the file's history is not scanned.
type versioned struct{ *folder.Source }

func (s *versioned) Read(ctx context.Context, out scan.Out) error {
	out.Skip("the history of "+scan.Path(filepath.Base(s.Root)), "to scan it, give the file's folder")
	return s.Source.Read(ctx, out)
}

// openChanges completes the source for a repository's new changes.
func openChanges(ctx context.Context, inv *cli.Invocation, c *scanChanges, changes *git.Changes) (scan.Source, error) {
	switch {
	case c.Staged:
		return changes, changes.Merged(ctx)
	case c.received:
		pushed, err := received(inv.In)
		if err != nil {
			return nil, err
		}
		return changes, changes.Received(ctx, pushed)
	}
	note, err := changes.Since(ctx, c.since, pipelineBranch(inv))
	if note != "" {
		show.Tell(inv.Err, "", note)
	}
	if err == nil && changes.First {
		return &git.Source{Repository: changes.Repository, Address: changes.Address, Passes: changes.Passes, Rules: changes.Rules}, nil
	}
	return changes, err
}

// pipelineBranch returns the git ref for which a GitHub, Gitea or GitLab CI job runs, or "" outside of CI.
func pipelineBranch(inv *cli.Invocation) string {
	if ref, _ := inv.Env("GITHUB_REF"); ref != "" {
		return ref
	}
	for _, v := range []struct{ variable, before string }{{"CI_COMMIT_TAG", "refs/tags/"}, {"CI_COMMIT_BRANCH", "refs/heads/"}} {
		if name, _ := inv.Env(v.variable); name != "" {
			return v.before + name
		}
	}
	return ""
}

// received parses git's input to a pre-receive hook: "OLD NEW REF" for each pushed branch and tag.
func received(in io.Reader) ([]git.Push, error) {
	var all []git.Push
	lines := bufio.NewScanner(bounded.Bulk.Reader(in, bounded.Stdin))
	for lines.Scan() {
		fields := strings.Fields(lines.Text())
		if len(fields) != 3 || !commitName.MatchString(fields[0]) || !commitName.MatchString(fields[1]) {
			return nil, exit.UsageError("It is for the pre-receive hook, which 'conclave scan install-hook --pre-receive' installs.",
				"--received reads lines of OLD NEW REF")
		}
		all = append(all, git.Push{Old: fields[0], New: fields[1], Ref: fields[2]})
	}
	return all, lines.Err()
}

var commitName = lazyregexp.New(`^[0-9a-f]{40,64}$`)

// isURL reports whether an argument is a repository's URL instead of a local path.
func isURL(arg string) bool {
	return repositoryURL.MatchString(arg)
}

var repositoryURL = lazyregexp.New(`^(https?|ssh|git|file)://|^[\w.-]+@[\w.-]+:`)

// clone clones a repository into a temporary folder. remove deletes it.
func clone(ctx context.Context, inv *cli.Invocation, url string) (path string, remove func() error, err error) {
	dir, err := os.MkdirTemp("", "conclave-scan-")
	if err != nil {
		return "", nil, err
	}
	remove = func() error { return os.RemoveAll(dir) }
	path = filepath.Join(dir, "repository")
	args := []string{"clone", "--mirror", "--quiet"}
	if inv.ErrIsTerminal {
		args = []string{"clone", "--mirror", "--progress"}
	}
	cmd := exec.CommandContext(ctx, "git", append(args, "--", url, path)...)
	cmd.Stdin, cmd.Stderr = os.Stdin, inv.Err
	if err := cmd.Run(); err != nil {
		_ = remove() // the clone error is the one to report
		return "", nil, exit.Fail(exit.Server, fmt.Errorf("cloning the repository: %w", err), "See git's error above.")
	}
	return path, remove, nil
}
