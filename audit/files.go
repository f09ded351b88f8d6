package audit

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// suffixNext ends the name of a file that is not part of the log yet.
const suffixNext = ".next"

// Files lists the files of the log at path, oldest first: the file itself and those
// beside it whose names add a number to its own ("audit.log.1", not
// "audit.log.1.gz"), and those of Compress. A nil fsys means Disk.
func Files(fsys FS, path string) ([]string, error) {
	fsys = orDisk(fsys)
	files, err := list(fsys, path)
	if err != nil {
		return nil, err
	}
	return order(fsys, files), nil
}

// rotatedName matches the names that the log itself gives to its files. They have the number of the first record.
var rotatedName = lazyregexp.New(`\.(\d{20})(\.\d+)?$`)

func list(fsys FS, path string) ([]string, error) {
	dir, base := filepath.Split(path)
	names, err := fsys.List(filepath.Clean(dir + "."))
	if err != nil {
		return nil, fmt.Errorf("listing the audit log %s: %w", path, err)
	}
	var files []string
	for _, name := range names {
		if rest, ok := strings.CutPrefix(name, base); ok && numbered(plainName(rest)) {
			files = append(files, dir+name)
		}
	}
	return files, nil
}

func sameFile(a, b string) bool { return plainName(a) == plainName(b) }

// distinct sorts files by name, and omits a compressed one whose original still exists.
func distinct(files []string) []string {
	originalFirst := func(a, b string) int { return cmp.Or(byName(plainName(a), plainName(b)), len(a)-len(b)) }
	sorted := slices.SortedFunc(slices.Values(files), originalFirst)
	return slices.CompactFunc(sorted, sameFile)
}

// notRotated reports whether a later listing of a log differs only in that files were compressed, or the oldest ones removed.
func notRotated(before, now []string) bool {
	return len(now) <= len(before) && slices.EqualFunc(before[len(before)-len(now):], now, sameFile)
}

// position returns the number of a file's first record, or 0. It does not open a compressed file, because there may be thousands.
func position(fsys FS, name string) (uint64, error) {
	if number := rotatedName.FindStringSubmatch(plainName(name)); number != nil && name != plainName(name) {
		return strconv.ParseUint(number[1], 10, 64)
	}
	b, err := probe(fsys, name)
	return b.votes, err
}

func orDisk(fsys FS) FS {
	if fsys == nil {
		return Disk
	}
	return fsys
}

// numbered reports whether suffix is one that this package or logrotate appends: numbers separated by dots or dashes.
func numbered(suffix string) bool {
	return suffix == "" || (suffix[0] == '.' || suffix[0] == '-') && strings.Trim(suffix, ".-0123456789") == ""
}

// order sorts files by their position in the chain. A file whose position is unreadable keeps its place in name order; its next
// reader reports the damage.
func order(fsys FS, files []string) []string {
	files = distinct(files)
	type placed struct {
		name  string
		start uint64
	}
	all := make([]placed, len(files))
	for i, name := range files {
		start, err := position(fsys, name)
		all[i] = (placed{name, start})
		if i > 0 && (err != nil || start == 0) {
			all[i].start = all[i-1].start
		}
	}
	slices.SortStableFunc(all, func(a, b placed) int { return cmp.Compare(a.start, b.start) })
	sorted := make([]string, len(files))
	for i, p := range all {
		sorted[i] = p.name
	}
	return sorted
}

// byName puts numbered names in their order, and the name without a number last: that file is the newest.
func byName(a, b string) int {
	if strings.HasPrefix(a, b) || strings.HasPrefix(b, a) {
		return len(b) - len(a)
	}
	return strings.Compare(a, b)
}

// fileStart is the position in the chain that a file's first lines indicate.
type fileStart struct {
	// votes is the number of the first record: that of the header if another record links to it,
	// otherwise the one that most lines imply. It is 0 if no line is intact.
	votes uint64
	// start is like votes, but also trusts a header without such a link, unless the lines imply a lower number.
	start  uint64
	header *Header // nil if the first line is not a header
	size   int64
}

// probeLines is how many lines probe reads.
const probeLines = 64

// probe reads the first lines of a file to find its position in the chain. Damage is not an error: if one line is wrong, the
// others outvote it.
func probe(fsys FS, name string) (b fileStart, err error) {
	f, err := openRecords(fsys, name)
	if err != nil {
		return b, fmt.Errorf("opening audit file: %w", err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return b, fmt.Errorf("opening audit file: %w", err)
	}
	b.size = info.Size
	first, linked, votes := Head{}, false, map[uint64]int{}
	lines := newLineReader(f, 0, info.Size)
	for range probeLines {
		line, err := lines.next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return b, fmt.Errorf("reading audit file: %w", err)
		}
		l, err := parse(line.text)
		if err != nil || !l.intact || line.long || !line.ending {
			continue
		}
		votes[max(l.head.Seq, uint64(line.n))-uint64(line.n)+1]++
		if h, err := l.header(); err == nil && line.n == 1 {
			b.header, first = &h, l.head
		}
		linked = linked || b.header != nil && l.prev == first.Hash
	}
	b.votes = winner(votes)
	if linked {
		b.votes = first.Seq
	}
	// A header that no record links to may belong to another file. If lines behind it were removed, the others
	// imply a higher number; so only a lower one contradicts the header.
	b.start = b.votes
	if b.header != nil && b.votes >= first.Seq {
		b.start = first.Seq
	}
	return b, nil
}

// winner returns the start with the most votes; the lowest wins a tie.
func winner(votes map[uint64]int) (start uint64) {
	for s, n := range votes {
		if n > votes[start] || n == votes[start] && s < start {
			start = s
		}
	}
	return start
}
