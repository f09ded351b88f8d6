// Package machine finds exposed secrets on a host: in process environments and arguments, shell histories, and the credential
// files of common tools.
//
// It reads what the user may read, and changes nothing. Start reading at Source.
package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/content"
	"github.com/conclave-secrets/conclave/scan/fields"
)

// A Source is this machine, as one user sees it.
type Source struct {
	// Home is the user's home directory, if any.
	Home string
	// Folder is where .env files are looked for.
	Folder string
	// Env looks up variables that name files, such as KUBECONFIG.
	Env func(name string) (value string, set bool)
	// Leave, if not nil, selects further processes to skip. Processes of this program are always skipped.
	Leave func(pid int) bool
}

// Name implements scan.Source.
func (s *Source) Name() string {
	host, err := os.Hostname()
	if err != nil {
		host = "localhost"
	}
	return "machine:" + host
}

// Read implements scan.Source.
func (s *Source) Read(ctx context.Context, out scan.Out) error {
	if err := s.processes(ctx, out); err != nil {
		return err
	}
	seen := map[string]bool{}
	for _, kind := range kinds {
		for _, pattern := range kind.files {
			files, err := s.find(pattern)
			if err != nil {
				return fmt.Errorf("looking for %s: %w", pattern, err)
			}
			for _, file := range files {
				if ctx.Err() != nil {
					return context.Cause(ctx)
				}
				if seen[file] {
					continue
				}
				seen[file] = true
				if err := s.file(out, kind, file); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// find expands a pattern: relative to the home directory if it starts with ~/, from a variable if it starts with $, and otherwise
// in Folder.
func (s *Source) find(pattern string) ([]string, error) {
	if name, ok := strings.CutPrefix(pattern, "$"); ok {
		value, _ := s.Env(name)
		return sliceops.Remove(filepath.SplitList(value), ""), nil
	}
	base := s.Folder
	if rest, ok := strings.CutPrefix(pattern, "~/"); ok {
		if s.Home == "" {
			return nil, nil
		}
		base, pattern = s.Home, rest
	}
	matches, err := fs.Glob(os.DirFS(base), pattern) // the base may contain glob characters
	for i := range matches {
		matches[i] = filepath.Join(base, matches[i])
	}
	return matches, err
}

// label returns a file's path as shown to the user.
func (s *Source) label(path string) string {
	for _, base := range []struct{ path, name string }{{s.Folder, ""}, {s.Home, "~/"}} {
		if rel, err := filepath.Rel(base.path, path); base.path != "" && err == nil && filepath.IsLocal(rel) {
			return base.name + scan.Path(filepath.ToSlash(rel))
		}
	}
	return scan.Path(path)
}

func (s *Source) file(out scan.Out, k kind, path string) error {
	at := scan.Place{Path: s.label(path), Origin: k.origin}
	info, err := os.Stat(path)
	if err == nil && !info.Mode().IsRegular() { // opening a named pipe would block
		if info.Mode()&fs.ModeNamedPipe != 0 {
			out.Skip(at.Path, scan.IsPipe)
		}
		return nil // a pattern matched a directory, or a variable names a socket
	}
	var file *os.File
	if err == nil {
		file, err = os.Open(path)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		out.Skip(at.Path, scan.Unreadable(err))
		return nil
	}
	defer file.Close()
	r := &content.Reader{Out: out, Depth: content.Depth, Also: func(text io.Reader, at scan.Place) error {
		search := fields.Search{Out: out, Place: at, Rule: k.rule, Title: k.title, Literal: k.literal}
		if k.read != nil {
			return k.read(search, text)
		}
		return search.File(text, func(names []string, n *fields.Node) error { return search.In(n, names...) })
	}}
	return r.Read(file, at)
}
