package git

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/scan"
)

// A repository is untrusted, and its configuration can make git run programs. These settings prevent that, and prevent fetching
// missing objects.
var (
	safeConfig = []string{"--no-pager", "--no-optional-locks", "-c", "safe.directory=*", "-c", "core.fsmonitor=false", "-c", "core.hooksPath=" + os.DevNull,
		"-c", "log.showSignature=false", "-c", "core.quotePath=false", "-c", "log.mailmap=false"}
	offline = []string{"GIT_NO_LAZY_FETCH=1", "GIT_ALLOW_PROTOCOL=", "GIT_TERMINAL_PROMPT=0", "GIT_NO_REPLACE_OBJECTS=1", "LC_ALL=C"}
)

// ErrNoGit reports that git is not installed.
var ErrNoGit = errors.New("scanning a repository's history needs git, which is not installed")

// ErrNoCommit reports that a requested commit is not in the repository.
var ErrNoCommit = errors.New("this clone does not have the commit")

// command prepares git in a folder.
func command(ctx context.Context, folder string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "git", append(append([]string{"-C", folder}, safeConfig...), args...)...)
	cmd.Env = append(os.Environ(), offline...)
	return cmd
}

// run returns git's output.
func run(ctx context.Context, folder string, args ...string) (string, error) {
	cmd := command(ctx, folder, args...)
	var out, said bytes.Buffer
	cmd.Stdout, cmd.Stderr = &out, &said
	if err := cmd.Run(); err != nil {
		return "", explain(ctx, err, args[0], said.String())
	}
	return out.String(), nil
}

// stream passes git's output to read, which must consume all of it.
func stream(ctx context.Context, folder string, read func(io.Reader) error, args ...string) error {
	cmd := command(ctx, folder, args...)
	var said bytes.Buffer
	cmd.Stderr = &said
	out, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return explain(ctx, err, args[0], "")
	}
	if err = read(out); err != nil {
		_ = cmd.Process.Kill() // the remaining output is not needed
	}
	if ended := cmd.Wait(); err == nil && ended != nil {
		err = explain(ctx, ended, args[0], said.String())
	}
	return err
}

// unknown matches git's errors for an unknown commit.
var unknown = lazyregexp.New(`(?i)(bad|unknown|invalid) (revision|object)|ambiguous argument`)

func explain(ctx context.Context, err error, what, said string) error {
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case errors.Is(err, exec.ErrNotFound):
		return ErrNoGit
	}
	said, _, _ = strings.Cut(strings.TrimSpace(said), "\n")
	if said == "" {
		said = err.Error()
	}
	if unknown.MatchString(said) {
		return fmt.Errorf("%w: git %s: %s", ErrNoCommit, what, said)
	}
	return fmt.Errorf("git %s: %s", what, said)
}

// A Repository locates a git repository's data.
type Repository struct {
	Root    string // of the working tree; "" for a bare repository
	dir     string // the git directory of this working tree
	folders []string
	hash    int
	shallow string // the file that lists a shallow clone's boundary commits; empty for a full clone
}

// Find returns the repository that a folder belongs to, or nil if it belongs to none.
func Find(ctx context.Context, folder string) (*Repository, error) {
	if info, err := os.Stat(folder); err != nil || !info.IsDir() {
		return nil, err
	}
	out, err := run(ctx, folder, "rev-parse", "--absolute-git-dir", "--git-common-dir", "--is-bare-repository",
		"--is-shallow-repository", "--show-object-format")
	if err != nil {
		if strings.Contains(err.Error(), "not a git repository") {
			return nil, nil
		}
		return nil, err
	}
	lines := strings.Split(strings.TrimRight(out, "\n"), "\n")
	if len(lines) != 5 {
		return nil, fmt.Errorf("git rev-parse printed %d lines instead of 5", len(lines))
	}
	r := &Repository{dir: lines[0], hash: 20}
	if lines[4] == "sha256" {
		r.hash = 32
	}
	common := lines[1]
	if !filepath.IsAbs(common) {
		common = filepath.Join(folder, common)
	}
	if lines[3] == "true" {
		r.shallow = filepath.Join(common, "shallow")
	}
	if lines[2] == "false" {
		if r.Root, err = run(ctx, folder, "rev-parse", "--show-toplevel"); err != nil {
			return nil, err
		}
		r.Root = strings.TrimRight(r.Root, "\n")
	}
	r.folders = alternates(filepath.Join(common, "objects"), 0)
	return r, nil
}

// RootedAt reports whether a directory is the repository's root.
func (r *Repository) RootedAt(folder string) bool {
	root := r.Root
	if root == "" {
		root = r.dir
	}
	a, err := os.Stat(root)
	b, berr := os.Stat(folder)
	return err == nil && berr == nil && os.SameFile(a, b)
}

// Hooks returns git's hooks directory, including the user's core.hooksPath. A relative path is resolved against the top of the
// working tree, or against a bare repository.
func (r *Repository) Hooks(ctx context.Context) (string, error) {
	top := cmp.Or(r.Root, r.dir)
	out, err := exec.CommandContext(ctx, "git", "-C", top, "rev-parse", "--git-path", "hooks").Output()
	if err != nil {
		return "", explain(ctx, err, "rev-parse", "")
	}
	path := strings.TrimRight(string(out), "\n")
	if !filepath.IsAbs(path) {
		path = filepath.Join(top, path)
	}
	return path, nil
}

// Address returns the repository's remote without credentials, such as "github.com/acme/shop", or its path if it has no remote.
func (r *Repository) Address(ctx context.Context) string {
	origin, err := run(ctx, r.dir, "config", "--get", "remote.origin.url")
	if err != nil { // no remote
		return scan.Path(filepath.ToSlash(cmp.Or(r.Root, r.dir)))
	}
	return plainAddress(strings.TrimSpace(origin))
}

// plainAddress normalizes a remote URL: https://ann:token@host/a/b.git and git@host:a/b both become host/a/b.
func plainAddress(url string) string {
	scheme, rest, found := strings.Cut(url, "://")
	if !found {
		scheme, rest = "", url
	}
	if user := strings.Index(rest, "@"); user >= 0 && !strings.Contains(rest[:user], "/") {
		rest = rest[user+1:]
	}
	if scheme == "" && !strings.HasPrefix(rest, "/") {
		rest = strings.Replace(rest, ":", "/", 1)
	}
	return scan.Path(strings.TrimSuffix(strings.TrimSuffix(rest, "/"), ".git"))
}

// alternates returns an objects directory and its alternates.
func alternates(folder string, depth int) []string {
	all := []string{folder}
	raw, err := bounded.Config.ReadFile(filepath.Join(folder, "info", "alternates"))
	if err != nil || depth > 5 { // most repositories have no alternates
		return all
	}
	for line := range strings.SplitSeq(string(raw), "\n") {
		if line == "" || line[0] == '#' {
			continue
		}
		if !filepath.IsAbs(line) {
			line = filepath.Join(folder, line)
		}
		all = append(all, alternates(line, depth+1)...)
	}
	return all
}
