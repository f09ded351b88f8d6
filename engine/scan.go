package engine

import "strings"

// maxExamined limits how many names one scan reads, whether it shows them or not.
const maxExamined = 1 << 20

// A Lister lists the names directly in a directory, as Tx.Children does.
type Lister func(dir Path, after string, limit int) (names []string, more bool, err error)

// A Scan has the names below a directory, at any depth.
//
// Invariant: it shows no name that the caller could not see by scanning each directory alone. It checks the
// caller's rights for each directory before it reads that.
type Scan struct {
	Names []string // paths from the directory, in byte order; directories are not among them
	More  bool     // there may be more names after the last one
	// Withheld: a directory was left out because the caller may not scan it.
	Withheld bool
}

// ScanBelow returns the names below a directory that list shows: at most limit names after the given one. limit
// must be above zero.
func ScanBelow(tx Tx, dir Path, after string, limit int, list Lister) (Scan, error) {
	if _, err := ParseDirectory(after, 0); err != nil {
		return Scan{}, &InvalidError{Why: "after: " + err.Error()}
	}
	rights, _ := tx.(Rights)
	s := scanner{Names: []string{}, list: list, rights: rights, limit: limit, look: maxExamined}
	if err := s.walk(dir, "", after); err != nil {
		return Scan{}, err
	}
	if s.More && len(s.Names) == 0 {
		return Scan{}, Invalid("the first %d names are directories with nothing to show: scan one further down", maxExamined)
	}
	return s.Scan, nil
}

type scanner struct {
	Scan
	list   Lister
	rights Rights // nil: the rights are unknown, so no directory is entered
	limit  int
	look   int // how many more names may be read
}

// walk adds the names after the given one in a directory. The name of a directory ends in a slash, so the names
// come in the order of the whole paths.
func (s *scanner) walk(dir Path, below, after string) error {
	if first, rest, deeper := strings.Cut(after, "/"); deeper { // the page before ended in that directory
		if err := s.enter(dir, below, first, rest); err != nil {
			return err
		}
		after = first + "/"
	}
	if s.More = s.More || s.look == 0; s.More {
		return nil
	}
	names, more, err := s.list(dir, after, s.look)
	if err != nil {
		return err
	}
	s.look -= len(names)
	for _, name := range names {
		if inner, isDirectory := strings.CutSuffix(name, "/"); isDirectory {
			if err := s.enter(dir, below, inner, ""); err != nil {
				return err
			}
		} else if s.More = len(s.Names) == s.limit; !s.More {
			s.Names = append(s.Names, below+name)
		}
		if s.More {
			return nil
		}
	}
	s.More = more
	return nil
}

func (s *scanner) enter(dir Path, below, name, after string) error {
	below += name + "/"
	if s.rights == nil || !s.rights.MayBelow(below) {
		s.Withheld = true
		return nil
	}
	return s.walk(append(dir[:len(dir):len(dir)], name), below, after)
}

// Scan is Page for all names below the directory. If directories are left out, a warning says so.
func (r *ListRequest) Scan(c *Call, bound, maxPath int, list Lister) ([]string, error) {
	dir, err := ParseDirectory(r.Path, maxPath)
	if err != nil {
		return nil, err
	}
	limit := r.limit(bound)
	s, err := ScanBelow(c.Tx, dir, r.After, limit, list)
	switch {
	case err != nil:
		return nil, err
	case s.Withheld:
		c.Warn("Directories that the token may not scan are left out.")
	case len(s.Names) == 0:
		return nil, &NotFoundError{What: "directory"}
	}
	if s.More && (limit == bound || len(s.Names) < limit) {
		c.Warn("There are more than %d names; ask for those after the last one.", len(s.Names))
	}
	return s.Names, nil
}
