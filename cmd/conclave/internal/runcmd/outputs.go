package runcmd

import (
	"io"
	"os"
)

// outputFilters returns the writers that mask the command's output: none without --mask, one if standard output and standard error
// are the same file, pipe or terminal, and otherwise one for each. Two pipes that are copied to one file would lose the order of lines.
func (s *runSecrets) outputFilters() []io.WriteCloser {
	switch {
	case s.masker == nil:
		return nil
	case sameDestination(s.inv.Out, s.inv.Err):
		return []io.WriteCloser{s.masker.To(s.inv.Out)}
	}
	return []io.WriteCloser{s.masker.To(s.inv.Out), s.masker.To(s.inv.Err)}
}

func sameDestination(a, b io.Writer) bool { return os.SameFile(fileInfo(a), fileInfo(b)) }

// fileInfo returns nil if w is not an open file. For os.SameFile, nil differs from everything.
func fileInfo(w io.Writer) os.FileInfo {
	file, ok := w.(*os.File)
	if !ok {
		return nil
	}
	info, err := file.Stat()
	if err != nil {
		return nil
	}
	return info
}
