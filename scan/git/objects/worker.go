package objects

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/scan"
	"github.com/klauspost/compress/zlib"
)

// A worker unpacks objects on one goroutine.
type worker struct {
	to     Visitor
	seen   *seen
	zip    io.ReadCloser // with zlib.Resetter
	source *bufio.Reader
	delta  []byte
	fresh  []span
	parts  []Part
	unused [][]byte
}

// errTooLarge is the error for objects beyond maxSize.
var errTooLarge = errors.New("it has more than 64 MiB")

// unpack unpacks size bytes into a buffer.
func (w *worker) unpack(packed io.Reader, size uint64, into []byte) ([]byte, error) {
	if size > maxSize {
		return nil, errTooLarge
	}
	if w.source == nil {
		w.source = bufio.NewReaderSize(packed, 16<<10)
	} else {
		w.source.Reset(packed)
	}
	var err error
	if w.zip == nil {
		w.zip, err = zlib.NewReader(w.source)
	} else {
		err = w.zip.(zlib.Resetter).Reset(w.source, nil)
	}
	if err != nil {
		w.zip = nil
		return nil, fmt.Errorf("unpacking: %w", err)
	}
	if cap(into) < int(size) {
		into = make([]byte, size, size+size/8)
	}
	into = into[:size]
	if _, err := io.ReadFull(w.zip, into); err != nil {
		return nil, fmt.Errorf("unpacking: %w", err)
	}
	return into, nil
}

// takeBuffer returns a recycled buffer, or nil.
func (w *worker) takeBuffer() []byte {
	if n := len(w.unused); n > 0 {
		b := w.unused[n-1]
		w.unused = w.unused[:n-1]
		return b
	}
	return nil
}

// recycle recycles a buffer, if that is worthwhile.
func (w *worker) recycle(b []byte) {
	if len(w.unused) < 8 && cap(b) <= 4<<20 {
		w.unused = append(w.unused, b)
	}
}

// tree visits a non-delta object and all deltas that descend from it.
func (w *worker) tree(p *pack, root int32) error {
	o := &p.objects[root]
	if o.size > maxSize {
		return w.large(p, root)
	}
	text, err := w.unpack(p.packed(o), o.size, w.takeBuffer())
	if err != nil {
		w.skipChain(p, root, err)
		return nil
	}
	if file, wanted := w.to.Wants(ID(p.nameOf(root))); wanted {
		w.fresh = w.seen.fresh(file, text, w.fresh)
	}
	if err := w.emit(p, root, text); err != nil {
		return err
	}
	return w.versions(p, root, text)
}

// large visits an object that does not fit into memory. Deltas against it are skipped.
func (w *worker) large(p *pack, number int32) error {
	unzip, err := zlib.NewReader(p.packed(&p.objects[number]))
	if err != nil {
		w.skipChain(p, number, err)
		return nil
	}
	defer unzip.Close()
	for child := p.objects[number].child; child != none; child = p.objects[child].next {
		w.skipChain(p, child, errTooLarge)
	}
	return w.to.Visit(&Version{Object: ID(p.nameOf(number)), Large: unzip})
}

// versions visits the deltas against an object whose text is known. It recycles the text as early as possible, so that a long
// chain keeps two versions in memory.
func (w *worker) versions(p *pack, base int32, text []byte) error {
	for {
		last := none
		for child := p.objects[base].child; child != none; child = p.objects[child].next {
			if p.objects[child].child != none && last == none {
				last = child // the last child usually has the longest chain
				continue
			}
			version, err := w.version(p, child, text)
			if err != nil {
				return err
			}
			if version == nil {
				continue
			}
			if err := w.versions(p, child, version); err != nil {
				return err
			}
		}
		if last == none {
			w.recycle(text)
			return nil
		}
		version, err := w.version(p, last, text)
		w.recycle(text)
		if err != nil || version == nil {
			return err
		}
		base, text = last, version
	}
}

// version applies a delta and visits its new text. It returns nil if the delta cannot be applied.
func (w *worker) version(p *pack, number int32, base []byte) (text []byte, err error) {
	o := &p.objects[number]
	if w.delta, err = w.unpack(p.packed(o), o.size, w.delta); err != nil {
		w.skipChain(p, number, err)
		return nil, nil
	}
	if text, w.fresh, err = apply(base, w.delta, w.takeBuffer(), w.fresh); err != nil {
		w.skipChain(p, number, err)
		return nil, nil
	}
	if file, wanted := w.to.Wants(ID(p.nameOf(number))); wanted {
		if other, seen := w.to.Wants(ID(p.nameOf(o.base))); !seen || other != file {
			w.fresh = w.seen.fresh(file, text, w.fresh) // the base was not scanned, so copied text is new too
		}
	}
	return text, w.emit(p, number, text)
}

// emit passes a version's new text, with context, to the visitor.
func (w *worker) emit(p *pack, number int32, text []byte) error {
	id := ID(p.nameOf(number))
	file, wanted := w.to.Wants(id)
	if !wanted {
		return nil
	}
	w.parts = w.seen.around(file, text, w.fresh, w.parts)
	return w.to.Visit(&Version{Object: id, Text: text, Fresh: w.parts})
}

// skipChain reports an unreadable object and the deltas that depend on it.
func (w *worker) skipChain(p *pack, number int32, why error) {
	w.to.Skip(ID(p.nameOf(number)).String(), scan.Cause(why))
	for child := p.objects[number].child; child != none; child = p.objects[child].next {
		w.skipChain(p, child, errors.New("it is a delta against an unreadable object"))
	}
}

// maxChain exceeds the longest delta chain that git creates.
const maxChain = 10_000

// reconstruct reconstructs one object from its delta chain.
func (w *worker) reconstruct(p *pack, number int32) ([]byte, error) {
	var way []int32
	for p.objects[number].base != none {
		if len(way) == maxChain { // a damaged pack can have a cycle
			return nil, errHeader
		}
		way = append(way, number)
		number = p.objects[number].base
	}
	if p.objects[number].lost {
		return nil, errors.New("it is a delta against a missing object")
	}
	text, err := w.unpack(p.packed(&p.objects[number]), p.objects[number].size, w.takeBuffer())
	for i := len(way) - 1; i >= 0 && err == nil; i-- {
		o := &p.objects[way[i]]
		if w.delta, err = w.unpack(p.packed(o), o.size, w.delta); err != nil {
			break
		}
		base := text
		if text, w.fresh, err = apply(base, w.delta, w.takeBuffer(), w.fresh); err == nil {
			w.recycle(base)
		}
	}
	return text, err
}

func (w *worker) loose(id ID, path string) error {
	kind, text, err := w.readLoose(path)
	if err != nil {
		w.to.Skip(id.String(), scan.Cause(err))
		return nil
	}
	if _, wanted := w.to.Wants(id); kind != "blob" || !wanted {
		return nil
	}
	return w.to.Visit(&Version{Object: id, Text: text})
}

// readLoose reads a loose object: "blob 12", a zero byte, and 12 bytes.
func (w *worker) readLoose(path string) (kind string, text []byte, err error) {
	file, err := os.Open(path)
	if err != nil {
		return "", nil, err
	}
	defer file.Close()
	unzip, err := zlib.NewReader(file)
	if err != nil {
		return "", nil, fmt.Errorf("unpacking: %w", err)
	}
	in := bufio.NewReader(unzip)
	head, err := in.ReadSlice(0)
	if err != nil {
		return "", nil, fmt.Errorf("unpacking: %w", err)
	}
	kind, length, _ := strings.Cut(strings.TrimSuffix(string(head), "\x00"), " ")
	size, err := strconv.ParseUint(length, 10, 63)
	if err != nil {
		return "", nil, errHeader
	}
	if kind != "blob" {
		return kind, nil, nil
	}
	if size > maxSize {
		return "", nil, errTooLarge
	}
	text = make([]byte, size)
	_, err = io.ReadFull(in, text)
	return kind, text, err
}
