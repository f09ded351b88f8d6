// Package content reads files as people and programs leave them: large or small, packed, in any encoding. It hands
// their text to a scanner in pieces.
//
// An archive is read without being unpacked to disk, and so are archives in it, to a stated depth. What never lives
// here: which files there are. Start reading at Reader.
package content

import (
	"bufio"
	"bytes"
	"cmp"
	"errors"
	"io"

	"golang.org/x/text/encoding/unicode"

	"github.com/conclave-secrets/conclave/scan"
)

// A Reader reads files for a scanner.
type Reader struct {
	Out scan.Out
	// Depth is how many archives may lie in one another; 0: archives are not opened.
	Depth int
	// Clean removes from a text what programs have put between the parts of a secret. nil: nothing is removed.
	Clean func(text io.Reader, at scan.Place) io.Reader
	// Also reads each text, too, for what rules cannot know. It need not read it to its end. It returns an error
	// only if the scan has to end. nil: only the rules see it.
	Also func(text io.Reader, at scan.Place) error
}

// Depth is the usual depth.
const Depth = 4

const (
	// window is how much text a rule sees at once. Rules need some text around a secret, and time for all of it.
	window = 64 << 10
	// overlap is how much of a window is seen again at the beginning of the next. A private key must fit into it.
	overlap = 8 << 10
	// pointer begins a file that stands for another one in large file storage.
	pointer = "version https://git-lfs.github.com/spec/"
	// sniffed is how much of a file tells what it is.
	sniffed = 8 << 10
)

// Read reads one file. It returns an error only if the scan has to end; what is wrong with the file goes to Out.Skip.
func (r *Reader) Read(file io.Reader, at scan.Place) error {
	return r.read(file, at, r.Depth)
}

func (r *Reader) read(file io.Reader, at scan.Place, depth int) error {
	buffered := bufio.NewReaderSize(file, sniffed)
	head, err := buffered.Peek(sniffed)
	if err != nil && !errors.Is(err, io.EOF) {
		r.Out.Skip(at.Path, scan.Unreadable(err))
		return nil
	}
	if len(head) == 0 {
		return nil
	}
	if packed := packing(head); packed != nil {
		if depth == 0 {
			r.Out.Skip(at.Path, "it is an archive in too many others")
			return nil
		}
		return packed(r, buffered, at, depth-1)
	}
	if bytes.HasPrefix(head, []byte(pointer)) {
		r.Out.Skip(at.Path, "its content lies in large file storage, and here is a pointer to it")
		return nil
	}
	if mayHaveKey(head) {
		return r.keyFile(buffered, at)
	}
	switch encodingOf(head) {
	case binary:
		r.Out.Skip(at.Path, noText)
		return nil
	case utf16le:
		return r.text(unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewDecoder().Reader(buffered), at)
	case utf16be:
		return r.text(unicode.UTF16(unicode.BigEndian, unicode.UseBOM).NewDecoder().Reader(buffered), at)
	}
	return r.text(buffered, at)
}

const noText = "it is no text"

// keyFile hands out the private key of a file that is no text, if it has one.
func (r *Reader) keyFile(file io.Reader, at scan.Place) error {
	raw, err := io.ReadAll(io.LimitReader(file, maxKeyFile))
	if err != nil {
		r.Out.Skip(at.Path, scan.Unreadable(err))
		return nil
	}
	key := keyAsPEM(raw)
	if key == nil {
		r.Out.Skip(at.Path, noText)
		return nil
	}
	return r.text(bytes.NewReader(key), at)
}

// text hands out a text that is in one encoding.
func (r *Reader) text(file io.Reader, at scan.Place) error {
	source := &counted{Reader: file, out: r.Out}
	file = source
	if r.Clean != nil {
		file = r.Clean(file, at)
	}
	at.Line, at.Column = 1, 1
	w := &windows{out: r.Out, at: at, buffer: make([]byte, 0, window)}
	if r.Also != nil {
		if err := r.Also(io.TeeReader(file, w), at); err != nil {
			return err
		}
	}
	// Reading stops at the first error, which is not always the one that Copy sees: Also may have met it.
	_, err := io.Copy(w, file)
	if w.err != nil {
		return w.err
	}
	if err := cmp.Or(source.err, err); err != nil {
		r.Out.Skip(at.Path, scan.Unreadable(err))
	}
	return w.flush()
}

// counted notes how much was read, and why it ended.
type counted struct {
	io.Reader
	out scan.Out
	err error // nil: the end of the file
}

func (c *counted) Read(p []byte) (int, error) {
	if c.err != nil {
		return 0, c.err
	}
	n, err := c.Reader.Read(p)
	c.out.Read(n)
	if err != nil && !errors.Is(err, io.EOF) {
		c.err = err
	}
	return n, err
}

// windows hands out what is written to it in pieces, which begin at the beginning of a line if the lines are short
// enough.
type windows struct {
	out    scan.Out
	at     scan.Place // of the first byte in buffer
	buffer []byte
	fresh  int   // where what nobody has seen begins
	err    error // why the scan has to end
}

func (w *windows) Write(p []byte) (int, error) {
	written := len(p)
	for len(p) > 0 {
		n := min(len(p), cap(w.buffer)-len(w.buffer))
		w.buffer = append(w.buffer, p[:n]...)
		p = p[n:]
		if len(w.buffer) == cap(w.buffer) {
			if err := w.flush(); err != nil {
				return 0, err
			}
			w.move()
		}
	}
	return written, nil
}

// flush hands out what is in the buffer, if anything there is new.
func (w *windows) flush() error {
	if w.err == nil && len(w.buffer) > w.fresh {
		w.err = w.out.Text(scan.Text{Place: w.at, Raw: string(w.buffer)})
		w.fresh = len(w.buffer)
	}
	return w.err
}

// move makes room in the buffer. What stays there is seen again, because a secret may lie on the border.
func (w *windows) move() {
	cut := len(w.buffer) - overlap
	if line := bytes.LastIndexByte(w.buffer[:cut], '\n'); line >= cut-overlap {
		cut = line + 1
	}
	passed := w.buffer[:cut]
	if lines := bytes.Count(passed, []byte{'\n'}); lines > 0 {
		w.at.Line, w.at.Column = w.at.Line+lines, cut-bytes.LastIndexByte(passed, '\n')
	} else {
		w.at.Column += cut
	}
	w.fresh = copy(w.buffer, w.buffer[cut:])
	w.buffer = w.buffer[:w.fresh]
}
