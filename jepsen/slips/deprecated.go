package slips

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
)

// Deprecated: Use [Slip.String].
func (s Slip) Name() string { return s.File + ": " + s.Wrong }

// Plant returns the file below root with the mutation applied. Right must occur in it exactly once.
//
// Deprecated: Use [Workshop.Run].
func (s Slip) Plant(root string) ([]byte, error) {
	source, err := os.ReadFile(filepath.Join(root, s.File))
	if err != nil {
		return nil, err
	}
	if n := bytes.Count(source, []byte(s.Right)); n != 1 || s.Wrong == "" || s.Wrong == s.Right {
		return nil, fmt.Errorf("cannot replace %q, which occurs %d times in %s, by %q", s.Right, n, s.File, s.Wrong)
	}
	return bytes.Replace(source, []byte(s.Right), []byte(s.Wrong), 1), nil
}

// Deprecated: Use [Overlay].
func (s Slip) Overlay(root, dir string) (string, error) {
	mutated, err := s.Plant(root)
	if err != nil {
		return "", err
	}
	return Overlay(dir, map[string][]byte{filepath.Join(root, s.File): mutated})
}
