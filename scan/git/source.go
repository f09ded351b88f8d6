// Package git reads repositories for a scanner: the working tree, what is staged, and everything that ever was,
// also in stashes and in commits that no branch has any more.
//
// The git program tells which commit brought which file. The files themselves are read without it; see package
// objects. What never lives here: what a secret looks like. Start reading at Source.
package git

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"hash/maphash"
	"strings"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/content"
	"github.com/conclave-secrets/conclave/scan/folder"
	"github.com/conclave-secrets/conclave/scan/git/objects"
)

// A Source is a repository.
type Source struct {
	Repository *Repository
	// Address names it, if it has no other home than this machine; see NameOf.
	Address string
	// Passes tells whether a folder of the working tree need not be read. nil: everything is.
	Passes func(path string) bool
	// Rules judge once more what was found in a file without a name, as soon as its name is known. nil: nobody does.
	Rules scan.Finder
	// OnlyHistory leaves out the working tree.
	OnlyHistory bool
	// Part is a folder of the working tree, if only that is scanned, with its history. Paths begin there. "": all is.
	Part string

	below   string // the path of Part in the repository, with a slash at its end; "": all is scanned
	history *history
	store   *objects.Store // nil: nothing of it is needed
}

// The origins of findings.
const (
	InTree    = "working tree"
	InIndex   = "staged"
	InHistory = "history"
	Forgotten = "no commit has it"
)

func (s *Source) passes(path string) bool { return s.Passes != nil && s.Passes(path) }

// Name implements scan.Source.
func (s *Source) Name() string {
	if s.Part != "" {
		return (&folder.Source{Root: s.Part}).Name()
	}
	return "git:" + s.Address
}

// Read implements scan.Source.
func (s *Source) Read(ctx context.Context, out scan.Out) (err error) {
	r := s.Repository
	if r.Root != "" && !s.OnlyHistory {
		if err := (&folder.Source{Root: cmp.Or(s.Part, r.Root), Origin: InTree, Passes: s.Passes}).Read(ctx, out); err != nil {
			return err
		}
	}
	if s.below, err = r.below(ctx, s.Part); err != nil {
		return err
	}
	if r.shallow != "" {
		out.Skip("the older history", "this is a shallow copy; 'git fetch --unshallow' completes it")
	}
	// A damaged repository is scanned as far as it can be read. Files whose commits git cannot tell have no name then.
	if s.history, err = readHistory(ctx, r, s.passes, s.below, nil); err != nil && ctx.Err() == nil {
		out.Skip("the names of some files in the history", err.Error())
	}
	staged, err := readIndex(ctx, r, s.below)
	if err != nil && ctx.Err() == nil {
		out.Skip("the names of staged files", err.Error())
	}
	if s.below == "" { // messages are about the whole
		if err := readAllMessages(ctx, r, out); err != nil && ctx.Err() == nil {
			out.Skip("the messages of some commits", err.Error())
		}
	}
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if s.below != "" && len(s.history.first) == 0 && len(staged) == 0 {
		return nil // git does not know this folder
	}
	if s.store, err = objects.Open(r.folders, r.hash, out.Skip); err != nil {
		return err
	}
	for id, c := range s.history.first {
		if path := s.history.paths[c.path]; !s.store.Has(id) && !s.passes(path) {
			out.Skip(path, "this copy of the repository lacks a version of it")
		}
	}
	return s.store.Versions(ctx, &visitor{out, s, staged, maphash.MakeSeed()})
}

// A visitor hands out what is new in each version of each file.
type visitor struct {
	scan.Out
	s      *Source
	staged map[objects.ID]string
	seed   maphash.Seed
}

// place is where a version belongs.
func (v *visitor) place(id objects.ID) scan.Place {
	at := scan.Place{Origin: Forgotten, Gone: true, Lost: true}
	if c := v.s.history.first[id]; c != nil {
		at.Origin, at.Path, at.Lost = InHistory, v.s.history.paths[c.path], false
	} else if path := v.staged[id]; path != "" {
		at.Origin, at.Path, at.Gone, at.Lost = InIndex, path, false, false
	}
	return at
}

// Wants implements objects.Visitor.
func (v *visitor) Wants(id objects.ID) (file uint64, wanted bool) {
	path := v.place(id).Path
	if path == "" { // it may belong to any folder
		return 0, v.s.below == ""
	}
	return maphash.String(v.seed, path), !v.s.passes(path)
}

// Visit implements objects.Visitor.
func (v *visitor) Visit(version *objects.Version) error {
	at := v.place(version.Object)
	at.Object = version.Object.String()
	return read(v.Out, version, at)
}

func read(out scan.Out, v *objects.Version, at scan.Place) error {
	r := &content.Reader{Out: out, Depth: content.Depth}
	switch {
	case v.Large != nil:
		return r.Read(v.Large, at)
	case v.Fresh == nil || !content.IsPlain(v.Text):
		return r.Read(bytes.NewReader(v.Text), at)
	}
	out.Read(len(v.Text))
	return handParts(out, v.Fresh, at)
}

func handParts(out scan.Out, parts []objects.Part, at scan.Place) error {
	for _, part := range parts {
		at.Line, at.Column = part.Line, part.Column
		if err := out.Text(scan.Text{Place: at, Raw: string(part.Text)}); err != nil {
			return err
		}
	}
	return nil
}

// readIndex returns the paths of what is staged below a folder, by object.
func readIndex(ctx context.Context, r *Repository, below string) (map[objects.ID]string, error) {
	staged := map[objects.ID]string{}
	if r.Root == "" {
		return staged, nil
	}
	out, err := run(ctx, r.Root, "ls-files", "--stage", "-z")
	if err != nil {
		return nil, err
	}
	for entry := range strings.SplitSeq(out, "\x00") { // mode object stage TAB path
		head, path, found := strings.Cut(entry, "\t")
		fields := strings.Fields(head)
		if !found || len(fields) != 3 {
			continue
		}
		id, err := parseID([]byte(fields[1]))
		if err != nil {
			return nil, fmt.Errorf("git ls-files: %w", err)
		}
		if path, within := strings.CutPrefix(scan.Path(path), scan.Path(below)); within {
			staged[id] = path
		}
	}
	return staged, nil
}
