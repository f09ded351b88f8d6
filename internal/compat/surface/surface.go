// Package surface lists what programs rely on: gRPC, all importable Go packages, HTTP routes and fields, commands,
// flags and exit codes. A surface is a list of lines. released.txt has those of every release, and tests here and in
// cmd/conclave require each of them of the current source, except those in accepted.txt. Something new gets its line when it is released:
//
//	go run ./internal/compat/surface/collect COMMIT
//
// A released name can never be removed, so another test rejects new exported Go names outside the SDK, the protocol and
// the plug-in contracts, except those in exported.txt.
//
// Invariant: a line says nothing that may change without breaking a program: no help text, no order, no name of a
// Go parameter.
//
// Start at Of.
package surface

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
)

// A Surface is what one version offers to programs.
type Surface struct {
	Lines  []string // sorted
	loader *loader
}

// Of returns the surface of the source tree in a directory, from which binary was built.
func Of(ctx context.Context, source, binary string) (*Surface, error) {
	s, err := OfGo(ctx, source)
	if err != nil {
		return nil, err
	}
	s, err = s.withProtocols(ctx, source, binary)
	if err != nil {
		return nil, err
	}
	commands, err := commands(helpOf(ctx, binary))
	if err != nil {
		return nil, err
	}
	s.Lines = Sorted(append(s.Lines, commands...))
	return s, nil
}

// withProtocols returns a surface that has the Go API in s, and the binary's gRPC methods and HTTP routes.
func (s *Surface) withProtocols(ctx context.Context, source, binary string) (*Surface, error) {
	calls, err := calls(ctx, source)
	if err != nil {
		return nil, err
	}
	routes, err := routes(ctx, binary)
	if err != nil {
		return nil, err
	}
	return &Surface{Sorted(slices.Concat(s.Lines, calls, routes)), s.loader}, nil
}

// OfGo returns only the Go API of a source tree, which need not build.
func OfGo(ctx context.Context, source string) (*Surface, error) {
	l, err := newLoader(ctx, source)
	if err != nil {
		return nil, fmt.Errorf("loading the Go packages: %w", err)
	}
	return l.surface()
}

// surface returns the Go API of l's tree.
func (l *loader) surface() (*Surface, error) {
	lines, err := goAPI(l)
	if err != nil {
		return nil, fmt.Errorf("listing the Go API: %w", err)
	}
	return &Surface{Sorted(lines), l}, nil
}

// Missing returns the released lines that s does not satisfy.
func (s *Surface) Missing(released []string) []string {
	c := newGoComparison(s, released)
	return slices.DeleteFunc(slices.Clone(released), func(line string) bool {
		return s.contains(line) || strings.HasPrefix(line, "go ") && c.satisfied(line)
	})
}

func (s *Surface) contains(line string) bool {
	_, found := slices.BinarySearch(s.Lines, line)
	return found
}

// Sorted returns the distinct lines in order.
func Sorted(lines []string) []string {
	slices.Sort(lines)
	return slices.Compact(lines)
}

// Read reads a file of lines. Lines that start with "#" are comments.
func Read(r io.Reader) (lines []string, err error) {
	s := bufio.NewScanner(r)
	for s.Scan() {
		if line := strings.TrimSpace(s.Text()); line != "" && !strings.HasPrefix(line, "#") {
			lines = append(lines, line)
		}
	}
	return lines, s.Err()
}
