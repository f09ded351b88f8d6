package git

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/git/objects"
)

// Trace implements scan.Tracer: it finds the commit that introduced each finding.
func (s *Source) Trace(ctx context.Context, findings []*scan.Finding) (_ []*scan.Finding, err error) {
	if s.store == nil {
		return findings, nil
	}
	defer func() { err = errors.Join(err, s.store.Close()) }()
	byPath := map[string][]*scan.Finding{}
	for _, f := range findings {
		if f.Place.Path != "" {
			byPath[f.Place.Path] = append(byPath[f.Place.Path], f)
		}
	}
	versions := s.history.of(byPath)
	current := s.current(ctx)
	paths := make(chan string)
	found := make(chan map[*scan.Finding]objects.ID, runtime.GOMAXPROCS(0))
	var workers sync.WaitGroup
	for range cap(found) {
		workers.Go(func() {
			t := &tracer{reader: s.store.NewReader(), found: map[*scan.Finding]objects.ID{}}
			for path := range paths {
				if ctx.Err() == nil {
					t.trace(byPath[path], versions[path], current[path])
				}
			}
			found <- t.found
		})
	}
	for path := range byPath {
		paths <- path
	}
	close(paths)
	workers.Wait()
	close(found)
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	all := map[*scan.Finding]objects.ID{}
	for part := range found {
		maps.Copy(all, part)
	}
	findings = s.resolveUnreachable(ctx, findings, all)
	return findings, addCommitDetails(ctx, s.Repository, all)
}

// A fileVersion is a file's version after one commit.
type fileVersion struct{ object, commit objects.ID }

// of returns the versions of files, oldest first.
func (h *history) of(paths map[string][]*scan.Finding) map[string][]fileVersion {
	all := map[string][]fileVersion{}
	for _, c := range h.changes {
		if path := h.paths[c.path]; paths[path] != nil {
			all[path] = append(all[path], fileVersion{c.object, h.commits[c.commit]})
		}
	}
	return all
}

// current returns the files at HEAD of a bare repository. A working tree is read directly instead.
func (s *Source) current(ctx context.Context) map[string]objects.ID {
	if s.Repository.Root != "" && !s.OnlyHistory {
		return nil
	}
	out, err := run(ctx, s.Repository.dir, "ls-tree", "-r", "-z", "HEAD")
	if err != nil { // the repository has no commit yet
		return nil
	}
	all := map[string]objects.ID{}
	for entry := range strings.SplitSeq(out, "\x00") { // mode kind object TAB path
		head, path, _ := strings.Cut(entry, "\t")
		if fields := strings.Fields(head); len(fields) == 3 {
			if id, err := parseID([]byte(fields[2])); err == nil {
				all[scan.Path(path)] = id
			}
		}
	}
	return all
}

// A tracer processes one file at a time.
type tracer struct {
	reader *objects.Reader
	cache  map[objects.ID][]byte // cached versions of this file
	size   int
	found  map[*scan.Finding]objects.ID
}

const (
	maxCached    = 32 << 20
	manyVersions = 200
)

// trace finds the commit that introduced each value of a file. It bisects between a version without the value and one with it, so
// it does not read every version.
//
//	versions  1 2 3 4 5 6 7 8     the value is in 8
//	looks at        4             not there: it came later
//	                    6         there: it came earlier, or now
//	                  5           not there: 6 brought it
//
// A value that is only in the history may have been added several times, and the scanner found an arbitrary occurrence. So trace
// searches linearly from the first version, unless there are too many.
func (t *tracer) trace(findings []*scan.Finding, versions []fileVersion, now objects.ID) {
	t.cache, t.size = map[objects.ID][]byte{}, 0
	for _, f := range findings {
		value := f.Secret.Expose()
		if now != "" && t.has(now, value) {
			f.Place.Gone, f.Place.Origin = false, InHistory
			place(&f.Place, now.String(), t.text(now), value)
		}
		high := len(versions) - 1
		for f.Place.Object != "" && high >= 0 && versions[high].object.String() != f.Place.Object {
			high--
		}
		if high < 0 || f.Place.Object == "" && !t.has(versions[high].object, value) {
			continue // it is not committed
		}
		low := -1
		if f.Place.Gone && len(versions) <= manyVersions {
			if first := slices.IndexFunc(versions, func(v fileVersion) bool { return t.has(v.object, value) }); first >= 0 {
				low, high = first-1, first
				place(&f.Place, versions[high].object.String(), t.text(versions[high].object), value)
			}
		}
		for high-low > 1 {
			if middle := (low + high) / 2; t.has(versions[middle].object, value) {
				high = middle
			} else {
				low = middle
			}
		}
		t.found[f] = versions[high].commit
		f.Place.FirstLine = t.line(versions[high].object, value)
	}
}

func (t *tracer) has(id objects.ID, value []byte) bool { return bytes.Contains(t.text(id), value) }

// line returns a value's line in a version, or 0 if it does not appear literally.
func (t *tracer) line(id objects.ID, value []byte) int {
	text := t.text(id)
	before, _, ok := bytes.Cut(text, value)
	if !ok {
		return 0
	}
	return 1 + bytes.Count(before, []byte{'\n'})
}

// text returns a version, or nil if it is unreadable, which was already reported.
func (t *tracer) text(id objects.ID) []byte {
	text, known := t.cache[id]
	if !known {
		var err error
		if text, err = t.reader.Read(id); err != nil {
			text = nil
		}
		if t.size += len(text); t.size > maxCached {
			clear(t.cache)
			t.size = len(text)
		}
		t.cache[id] = text
	}
	return text
}

// addCommitDetails fills in the author and time of each finding's commit.
func addCommitDetails(ctx context.Context, r *Repository, all map[*scan.Finding]objects.ID) error {
	commits := map[objects.ID]*scan.Commit{}
	for _, id := range all {
		commits[id] = nil
	}
	if len(all) == 0 {
		return nil
	}
	var names strings.Builder
	for id := range commits {
		fmt.Fprintln(&names, id)
	}
	cmd := command(ctx, r.dir, "log", "--no-walk=unsorted", "--stdin", "-z", "--format=%H%n%aI%n%ae%n%an")
	cmd.Stdin = strings.NewReader(names.String())
	out, err := cmd.Output()
	if err != nil {
		return explain(ctx, err, "log", "")
	}
	for entry := range strings.SplitSeq(strings.TrimRight(string(out), "\x00"), "\x00") {
		parts := strings.SplitN(entry, "\n", 4)
		if len(parts) != 4 {
			return errLog
		}
		id, err := parseID([]byte(parts[0]))
		if err != nil {
			return err
		}
		date, err := time.Parse(time.RFC3339, parts[1])
		if err != nil {
			return fmt.Errorf("git log: %w", err)
		}
		commits[id] = &scan.Commit{ID: parts[0], Date: date.UTC(), Email: scan.Path(parts[2]), Author: scan.Path(parts[3])}
	}
	for f, id := range all {
		f.Place.Commit = commits[id]
	}
	return nil
}
