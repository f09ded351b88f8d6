package surface

import (
	"bytes"
	_ "embed"
	"slices"
)

//go:embed released.txt
var released []byte

// accepted lists the accepted breaks, each under a comment with the reason.
//
//go:embed accepted.txt
var accepted []byte

// promises are some of the lines of released.txt and accepted.txt.
type promises struct {
	released, accepted []string
}

func readPromises(wanted func(line string) bool) (promises, error) {
	releasedLines, err := Read(bytes.NewReader(released))
	if err != nil {
		return promises{}, err
	}
	acceptedLines, err := Read(bytes.NewReader(accepted))
	if err != nil {
		return promises{}, err
	}
	unwanted := func(line string) bool { return !wanted(line) }
	return promises{slices.DeleteFunc(releasedLines, unwanted), slices.DeleteFunc(acceptedLines, unwanted)}, nil
}

// brokenBy describes each break that is not accepted, and each accepted one that is none.
func (p promises) brokenBy(s *Surface) (problems []string) {
	missing := s.Missing(p.released)
	for _, line := range missing {
		if !slices.Contains(p.accepted, line) {
			problems = append(problems, "released, and now removed or changed: "+line)
		}
	}
	if len(problems) > 0 {
		problems = append(problems, "Restore it (a Go name in its package's deprecated.go). "+
			"If that is impossible, add the line to internal/compat/surface/accepted.txt, with the reason.")
	}
	for _, line := range p.accepted {
		if !slices.Contains(missing, line) {
			problems = append(problems, "accepted.txt lists what is not missing: "+line)
		}
	}
	return problems
}
