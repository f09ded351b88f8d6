package git

import (
	"bufio"
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/git/objects"
)

// A change is one file in one commit.
type change struct {
	object objects.ID
	commit int32 // in history.commits
	path   int32 // in history.paths
}

// history records which commit changed which file to which object.
type history struct {
	commits []objects.ID
	paths   []string
	changes []change               // the oldest first
	first   map[objects.ID]*change // the first change to an object
}

// below returns a directory's path in the repository with a trailing slash, or "" for the root.
func (r *Repository) below(ctx context.Context, folder string) (string, error) {
	if folder == "" {
		return "", nil
	}
	prefix, err := run(ctx, folder, "rev-parse", "--show-prefix")
	return strings.TrimRight(prefix, "\n"), err
}

// readHistory reads the log of the given commits, or of all branches, tags, stashes and reflogs if commits is nil. It covers the
// files under below, with paths relative to it. One object can be several files; passes says which of them are skipped. On an
// error, the history has what git printed until then.
func readHistory(ctx context.Context, r *Repository, passes func(path string) bool, below string, commits []string) (*history, error) {
	h := &history{first: map[objects.ID]*change{}}
	args := []string{"log", "--topo-order", "--raw", "-z", "-c", "--root", "--no-abbrev", "--no-renames", "--no-color", "--format=%H"}
	if commits == nil {
		commits = []string{"--all", "--reflog"}
	}
	args = append(args, commits...)
	if below != "" { // by default git omits side branches without a net change
		args = append(args, "--full-history", "--", ":(top,literal)"+below)
	}
	paths := map[string]int32{}
	err := stream(ctx, r.dir, func(out io.Reader) error {
		return parse(out, func(c rawChange) {
			var within bool
			if c.path, within = strings.CutPrefix(c.path, scan.Path(below)); c.to == "" || !within {
				return
			}
			if n := len(h.commits); n == 0 || h.commits[n-1] != c.commit {
				h.commits = append(h.commits, c.commit)
			}
			number, known := paths[c.path]
			if !known {
				number = int32(len(h.paths))
				paths[c.path] = number
				h.paths = append(h.paths, c.path)
			}
			h.changes = append(h.changes, change{c.to, int32(len(h.commits) - 1), number})
		})
	}, args...)
	slices.Reverse(h.changes)
	for i := range h.changes {
		c := &h.changes[i]
		if known := h.first[c.object]; known == nil || passes(h.paths[known.path]) && !passes(h.paths[c.path]) {
			h.first[c.object] = c
		}
	}
	return h, err
}

var errLog = errors.New("unexpected output from git log")

// rawChange is one change as git prints it.
type rawChange struct {
	commit objects.ID   // may be empty
	from   []objects.ID // one per parent; empty if that parent lacks the file
	to     objects.ID   // empty if the file was removed
	path   string
}

// parse reads commits, each with its changes:
//
//	COMMIT NUL [LF] :100644 100644 OLD NEW M NUL path NUL …
//	COMMIT NUL [LF] ::100644 100644 100644 OLD OLD NEW MM NUL path NUL …
//
// The second form is that of a merge, with a colon for each parent.
func parse(out io.Reader, each func(rawChange)) error {
	in := bufio.NewReaderSize(out, 256<<10)
	var c rawChange
	for {
		field, err := in.ReadSlice(0)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("reading the log: %w", err)
		}
		field = bytes.TrimLeft(field[:len(field)-1], "\n")
		if len(field) == 0 {
			continue
		}
		if field[0] != ':' {
			if c.commit, err = parseID(field); err != nil {
				return err
			}
			continue
		}
		parents := 1
		for parents < len(field) && field[parents] == ':' {
			parents++
		}
		parts := bytes.Fields(field[parents:])
		if len(parts) != 2*(parents+1)+1 {
			return errLog
		}
		c.from = make([]objects.ID, parents)
		for i := range c.from {
			if c.from[i], err = parseID(parts[parents+1+i]); err != nil {
				return err
			}
		}
		if c.to, err = parseID(parts[2*parents+1]); err != nil {
			return err
		}
		repository := bytes.HasPrefix(parts[parents], []byte("16")) // a submodule
		name, err := in.ReadBytes(0)
		if err != nil {
			return fmt.Errorf("reading the log: %w", err)
		}
		c.path = scan.Path(string(name[:len(name)-1]))
		if !repository {
			each(c)
		}
	}
}

// parseID parses an object ID. It returns "" for all zeros, which mark a removed file.
func parseID(text []byte) (objects.ID, error) {
	raw := make([]byte, hex.DecodedLen(len(text)))
	if _, err := hex.Decode(raw, text); err != nil || len(raw) < 20 {
		return "", errLog
	}
	if len(bytes.Trim(raw, "\x00")) == 0 {
		return "", nil
	}
	return objects.ID(raw), nil
}
