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

// take returns a buffer that was used before, or nil.
func (w *worker) take() []byte {
	if n := len(w.unused); n > 0 {
		b := w.unused[n-1]
		w.unused = w.unused[:n-1]
		return b
	}
	return nil
}

// give keeps a buffer for the next object, if it is worth it.
func (w *worker) give(b []byte) {
	if len(w.unused) < 8 && cap(b) <= 4<<20 {
		w.unused = append(w.unused, b)
	}
}

// tree hands out an object that is stored whole, and all that are stored as differences to it.
func (w *worker) tree(p *pack, root int32) error {
	o := &p.objects[root]
	if o.size > maxSize {
		return w.large(p, root)
	}
	text, err := w.unpack(p.packed(o), o.size, w.take())
	if err != nil {
		w.lose(p, root, err)
		return nil
	}
	if file, wanted := w.to.Wants(ID(p.nameOf(root))); wanted {
		w.fresh = w.seen.fresh(file, text, w.fresh)
	}
	if err := w.hand(p, root, text); err != nil {
		return err
	}
	return w.versions(p, root, text)
}

// large hands out an object that does not fit into memory. Those that differ from it are left out.
func (w *worker) large(p *pack, number int32) error {
	unzip, err := zlib.NewReader(p.packed(&p.objects[number]))
	if err != nil {
		w.lose(p, number, err)
		return nil
	}
	defer unzip.Close()
	for child := p.objects[number].child; child != none; child = p.objects[child].next {
		w.lose(p, child, errTooLarge)
	}
	return w.to.Visit(&Version{Object: ID(p.nameOf(number)), Large: unzip})
}

// versions hands out the objects that are stored as differences to one whose text is known. It gives the text back
// when it is no longer needed, so a long chain of versions has two of them in memory.
func (w *worker) versions(p *pack, base int32, text []byte) error {
	for {
		last := none
		for child := p.objects[base].child; child != none; child = p.objects[child].next {
			if p.objects[child].child != none && last == none {
				last = child // the longest way is usually the last that is left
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
			w.give(text)
			return nil
		}
		version, err := w.version(p, last, text)
		w.give(text)
		if err != nil || version == nil {
			return err
		}
		base, text = last, version
	}
}

// version makes an object from its base, and hands out what is new in it. It returns nil if it cannot be made.
func (w *worker) version(p *pack, number int32, base []byte) (text []byte, err error) {
	o := &p.objects[number]
	if w.delta, err = w.unpack(p.packed(o), o.size, w.delta); err != nil {
		w.lose(p, number, err)
		return nil, nil
	}
	if text, w.fresh, err = apply(base, w.delta, w.take(), w.fresh); err != nil {
		w.lose(p, number, err)
		return nil, nil
	}
	if file, wanted := w.to.Wants(ID(p.nameOf(number))); wanted {
		if other, seen := w.to.Wants(ID(p.nameOf(o.base))); !seen || other != file {
			w.fresh = w.seen.fresh(file, text, w.fresh) // nobody has seen what is copied from the base
		}
	}
	return text, w.hand(p, number, text)
}

// hand hands out what is fresh in a version, with some text around it.
func (w *worker) hand(p *pack, number int32, text []byte) error {
	id := ID(p.nameOf(number))
	file, wanted := w.to.Wants(id)
	if !wanted {
		return nil
	}
	w.parts = w.seen.around(file, text, w.fresh, w.parts)
	return w.to.Visit(&Version{Object: id, Text: text, Fresh: w.parts})
}

// lose names an object that cannot be read, and those that need it.
func (w *worker) lose(p *pack, number int32, why error) {
	w.to.Skip(ID(p.nameOf(number)).String(), scan.Cause(why))
	for child := p.objects[number].child; child != none; child = p.objects[child].next {
		w.lose(p, child, errors.New("it differs from an object that cannot be read"))
	}
}

// maxWay is more differences than git puts between an object and the first of its bases.
const maxWay = 10_000

// whole makes one object from the first of its bases on.
func (w *worker) whole(p *pack, number int32) ([]byte, error) {
	var way []int32
	for p.objects[number].base != none {
		if len(way) == maxWay { // a damaged pack can lead in a circle
			return nil, errHeader
		}
		way = append(way, number)
		number = p.objects[number].base
	}
	if p.objects[number].lost {
		return nil, errors.New("it differs from an object that is not here")
	}
	text, err := w.unpack(p.packed(&p.objects[number]), p.objects[number].size, w.take())
	for i := len(way) - 1; i >= 0 && err == nil; i-- {
		o := &p.objects[way[i]]
		if w.delta, err = w.unpack(p.packed(o), o.size, w.delta); err != nil {
			break
		}
		base := text
		if text, w.fresh, err = apply(base, w.delta, w.take(), w.fresh); err == nil {
			w.give(base)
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

// readLoose reads an object in a file of its own: "blob 12", a zero byte, and 12 bytes.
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
	head, err := in.ReadString(0)
	if err != nil {
		return "", nil, fmt.Errorf("unpacking: %w", err)
	}
	kind, length, _ := strings.Cut(strings.TrimSuffix(head, "\x00"), " ")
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
