package git

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"strings"
)

// files reads objects through one git process. That is faster than opening packs, if only a few are read.
type files struct {
	cmd  *exec.Cmd
	in   io.WriteCloser
	out  *bufio.Reader
	kept map[string][]byte // by name; nil: it is missing
	size int               // of what is kept
}

var errMissing = errors.New("this copy of the repository lacks the object")

func openFiles(ctx context.Context, r *Repository) (*files, error) {
	f := &files{cmd: command(ctx, r.dir, "cat-file", "--batch"), kept: map[string][]byte{}}
	var err error
	if f.in, err = f.cmd.StdinPipe(); err != nil {
		return nil, err
	}
	out, err := f.cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	f.out = bufio.NewReader(out)
	if err := f.cmd.Start(); err != nil {
		return nil, explain(ctx, err, "cat-file", "")
	}
	return f, nil
}

// read returns an object by its name, or a file of a commit: "main:app.env". Its error is errMissing if there is none.
func (f *files) read(name string) ([]byte, error) {
	if strings.ContainsAny(name, "\r\n") { // git reads a name up to the end of its line
		return nil, errMissing
	}
	text, known := f.kept[name]
	if !known {
		var err error
		if text, err = f.ask(name); err != nil && !errors.Is(err, errMissing) {
			return nil, err
		}
		if f.size += len(text); f.size > maxKept {
			clear(f.kept)
			f.size = len(text)
		}
		f.kept[name] = text
	}
	if text == nil {
		return nil, errMissing
	}
	return text, nil
}

// ask asks git for an object. The answer is "NAME blob SIZE" and the object, or "NAME missing".
func (f *files) ask(name string) ([]byte, error) {
	if _, err := fmt.Fprintln(f.in, name); err != nil {
		return nil, fmt.Errorf("git cat-file: %w", err)
	}
	head, err := f.out.ReadString('\n')
	if err != nil {
		return nil, fmt.Errorf("git cat-file: %w", err)
	}
	var id, kind string
	var size int
	if n, _ := fmt.Sscan(head, &id, &kind, &size); n != 3 || strings.HasSuffix(head, " missing\n") {
		return nil, errMissing
	}
	text := make([]byte, size)
	if _, err := io.ReadFull(f.out, text); err != nil {
		return nil, fmt.Errorf("git cat-file: %w", err)
	}
	_, err = f.out.Discard(1)
	return text, err
}

func (f *files) close() {
	_ = f.in.Close() // that ends it
	_ = f.cmd.Wait()
}
