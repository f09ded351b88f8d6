package audit

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
)

const (
	// maxGroup bounds one write, except that its last record may overrun it.
	maxGroup = 1 << 20
	// tailWindow is how much of a file is read back when it is opened. A crash can
	// damage the last write only, and the line before it must be seen too.
	tailWindow = maxGroup + 3*maxLine
)

// fileTail describes the end of a file.
type fileTail struct {
	head Head  // the last record of the intact chain
	end  int64 // where it ends
	size int64 // of the file
	torn Hash  // SHA-256 of the bytes after end, if any
	// why describes damage that a crash cannot explain; it is empty otherwise. head is then the highest intact record.
	why string
}

// readTail reads the end of a file, and distinguishes a torn write from other damage.
//
// The writer syncs each group of records before it writes the next, and marks the first record of a group (link.synced). Damage
// with no marked record after it is in the last group: a crash explains it, and nothing from there on was acknowledged. Damage
// before a marked record was once durable, so no crash explains it. Nor does a crash explain a record that differs from its
// anchor.
func readTail(f File, size int64, anchor Head) (fileTail, error) {
	from := max(0, size-tailWindow)
	e := fileTail{end: from, size: size}
	var seen Head // the highest intact record, in sequence or not
	lines := newLineReader(f, from, size)
	trusted, damaged := false, false
	for {
		line, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return e, err
		}
		if line.n == 1 && from > 0 {
			e.end = lines.off // the window cut this line in two
			continue
		}
		l, err := parse(line.text)
		whole := err == nil && l.intact && line.ending && !line.long
		if whole && l.head.Seq > seen.Seq {
			seen = l.head
		}
		if whole && !damaged && (!trusted || l.head.Seq == e.head.Seq+1 && l.prev == e.head.Hash) {
			e.head, e.end, trusted = l.head, lines.off, true
			if e.why == "" {
				e.why = against(anchor, l.head)
			}
			continue
		}
		damaged = true
		if whole && l.synced && trusted && e.why == "" {
			e.why = fmt.Sprintf("damaged behind record %d, which was not the end", e.head.Seq)
		}
	}
	if !trusted {
		e.why = "no record in order near its end"
	}
	if e.why != "" {
		e.head = seen
		return e, nil
	}
	var err error
	if e.end < size {
		e.torn, err = hashRange(f, e.end, size)
	}
	return e, err
}

func hashRange(f io.ReaderAt, from, to int64) (sum Hash, err error) {
	h := sha256.New()
	if _, err := io.Copy(h, io.NewSectionReader(f, from, to-from)); err != nil {
		return sum, err
	}
	h.Sum(sum[:0])
	return sum, nil
}
