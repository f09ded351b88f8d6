package git

import (
	"bytes"
	"context"
	"errors"
	"io"
	"path"
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/content"
	"github.com/conclave-secrets/conclave/scan/git/objects"
)

// Changes is a Source with what some commits, or the next one, bring into a repository: files and messages. A value that
// a file had before does not count, also if it had another name.
type Changes struct {
	Repository *Repository
	Address    string
	// Staged is what the next commit will have. Otherwise Within says which commits, as arguments of git log:
	// "main..HEAD". With neither, there is nothing new.
	Staged bool
	Within []string
	// Known are commits whose files count as old, too, such as the head of a branch that is merged.
	Known []string
	// Tags are tag objects that are new. Those of new commits are found without being named.
	Tags []string
	// First tells that there is no other branch, so that all of the history is new. A Source reads that much faster.
	First  bool
	Passes func(path string) bool // nil: every file is read
	// Rules recognise a value that an older version has in another form, such as base64. nil: such a value counts as new.
	Rules scan.Finder

	changes map[string][]raw // by path, the newest first
}

// Name implements scan.Source.
func (s *Changes) Name() string { return "git:" + s.Address }

// Read implements scan.Source.
func (s *Changes) Read(ctx context.Context, out scan.Out) error {
	s.changes = map[string][]raw{}
	if !s.Staged && len(s.Within) == 0 && len(s.Tags) == 0 {
		return nil
	}
	files, err := openFiles(ctx, s.Repository)
	if err != nil {
		return err
	}
	defer files.close()
	if s.Staged || len(s.Within) > 0 {
		if err := s.readFiles(ctx, out, files); err != nil {
			return err
		}
	}
	if s.Staged {
		return nil
	}
	return s.readMessages(ctx, out, files)
}

func (s *Changes) readFiles(ctx context.Context, out scan.Out, files *files) error {
	changes, err := s.list(ctx)
	if err != nil {
		return err
	}
	r := &content.Reader{Out: out, Depth: content.Depth}
	read, sieve := map[string]bool{}, objects.NewSieve()
	for _, c := range changes {
		s.changes[c.path] = append(s.changes[c.path], c)
		if name := c.to.String() + c.path; read[name] {
			continue // two commits have the same version
		} else {
			read[name] = true
		}
		place := scan.Place{Path: c.path, Origin: InHistory, Object: c.to.String()}
		if s.Staged {
			place.Origin = InIndex
		}
		text, err := files.read(place.Object)
		if errors.Is(err, errMissing) {
			out.Skip(c.path, "this copy of the repository lacks it")
			continue
		}
		if err != nil {
			return err
		}
		if content.IsPlain(text) {
			out.Read(len(text))
			err = handParts(out, sieve.Fresh(c.path, text), place)
		} else {
			err = r.Read(bytes.NewReader(text), place)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// list returns the files that the commits change, the newest commit first. A new file may have been another one before.
func (s *Changes) list(ctx context.Context) ([]raw, error) {
	args := []string{"diff", "--cached", "--raw", "-z", "--no-abbrev", "--no-renames", "--no-ext-diff"}
	folder := s.Repository.Root
	if !s.Staged {
		args = append([]string{"log", "--topo-order", "--raw", "-z", "-c", "--root", "--no-abbrev", "--no-renames", "--no-color", "--format=%H"}, s.Within...)
		folder = s.Repository.dir
	}
	var changes []raw
	removed := map[objects.ID][]raw{} // by commit
	err := stream(ctx, folder, func(printed io.Reader) error {
		return parse(printed, func(c raw) {
			if c.to == "" {
				removed[c.commit] = append(removed[c.commit], c)
			} else if s.Passes == nil || !s.Passes(c.path) {
				changes = append(changes, c)
			}
		})
	}, args...)
	for i, c := range changes {
		if isNew(c) {
			changes[i].from = append(c.from, moved(c, removed[c.commit])...)
		}
	}
	return changes, err
}

func isNew(c raw) bool {
	return !slices.ContainsFunc(c.from, func(id objects.ID) bool { return id != "" })
}

// moved returns the files that a new file may have been before: those that the same commit has removed. Of many, only
// those of the same name count, because each has to be read if something is found.
func moved(c raw, removed []raw) []objects.ID {
	const many = 50
	var all []objects.ID
	for _, r := range removed {
		if len(removed) <= many || path.Base(r.path) == path.Base(c.path) {
			all = append(all, r.from...)
		}
	}
	return all
}

// Trace implements scan.Tracer. It leaves out the values that no commit has brought.
func (s *Changes) Trace(ctx context.Context, findings []*scan.Finding) ([]*scan.Finding, error) {
	if len(findings) == 0 {
		return nil, nil
	}
	files, err := openFiles(ctx, s.Repository)
	if err != nil {
		return nil, err
	}
	defer files.close()
	commits := map[*scan.Finding]objects.ID{}
	var news []*scan.Finding
	for _, f := range findings {
		if f.Place.Path == "" { // a message, which no commit had before
			news = append(news, f)
			continue
		}
		change, err := s.bringer(files, f)
		if err != nil {
			return nil, err
		}
		if change == nil {
			continue
		}
		if change.commit != "" {
			commits[f] = change.commit
		}
		news = append(news, f)
	}
	return news, tell(ctx, s.Repository, commits)
}

// bringer returns the first change that has put a value into its file; nil: the file had it before. It notes in the
// finding where the value lies in that version.
//
// Invariant: it looks at all changes of the file, and not only at the version in which the scanner has met the value. Of
// several versions that is any one, and a merge has all that its branches have brought.
func (s *Changes) bringer(files *files, f *scan.Finding) (*raw, error) {
	file, _, packed := strings.Cut(f.Place.Path, "!/") // of the archive
	changes := s.changes[file]
	look := &looker{files: files, path: file, value: f.Secret.Expose()}
	if !look.any(namesOf(changes)) {
		look.rules = s.Rules // it has another form in the file
	}
	for _, commit := range s.Known {
		if look.has(commit + ":" + file) {
			return nil, look.err
		}
	}
	brought := false
	for _, c := range slices.Backward(changes) {
		if !look.has(c.to.String()) {
			continue
		}
		brought = true
		if !slices.ContainsFunc(c.from, func(id objects.ID) bool { return id != "" && look.has(id.String()) }) {
			if text, err := files.read(c.to.String()); err == nil && !packed {
				place(&f.Place, c.to.String(), text, look.value)
			}
			return &c, look.err
		}
	}
	if !brought && len(changes) > 0 { // nobody can say which version has it, so it must not be lost
		return &changes[len(changes)-1], look.err
	}
	return nil, look.err
}

func namesOf(changes []raw) []string {
	var all []string
	for _, c := range changes {
		all = append(all, c.to.String())
	}
	return all
}
