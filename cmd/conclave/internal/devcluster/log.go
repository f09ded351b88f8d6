package devcluster

import (
	"bytes"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// When a node exits, "dev" shows the last unusual lines of its log, without duplicates.
const (
	logTailBytes = 64 << 10
	logTailLines = 6
)

var (
	// routineLine matches routine log lines: debug, info, and the Raft library's retry warnings.
	routineLine = lazyregexp.New(`^time=\S+ level=(DEBUG|INFO) |^time=\S+ level=WARN .* part=raft( |$)`)
	// logged splits a line of the log: level and message, then the rest.
	logged = lazyregexp.New(`^time=\S+ (level=\S+ msg=(?:"(?:[^"\\]|\\.)*"|\S+))`)
	// counted matches the server's own count of suppressed duplicate lines.
	counted = lazyregexp.New(` repeated=(\d+)`)
)

// exitExplanation selects the lines at the end of a log that explain an exit. Of lines with the same level and message it keeps the
// last, with a count.
func exitExplanation(tail []byte) []string {
	var order []string
	text, times := map[string]string{}, map[string]int{}
	for raw := range bytes.SplitSeq(bytes.TrimRight(tail, "\n"), []byte("\n")) {
		line := string(raw)
		if routineLine.MatchString(line) || strings.TrimSpace(line) == "" {
			continue
		}
		key, n := line, 1
		if m := logged.FindStringSubmatch(line); m != nil {
			key = m[1]
		}
		if m := counted.FindStringSubmatch(line); m != nil {
			if _, err := fmt.Sscan(m[1], &n); err != nil {
				n = 1 // the count overflows
			}
			line = counted.ReplaceAllString(line, "")
		}
		if times[key] > 0 {
			order = remove(order, key)
		}
		order = append(order, key)
		text[key], times[key] = line, times[key]+n
	}
	var out []string
	for _, key := range order[max(0, len(order)-logTailLines):] {
		line := text[key]
		if times[key] > 1 {
			line += fmt.Sprintf(" (repeated %d times)", times[key]-1)
		}
		out = append(out, line)
	}
	return out
}

func remove(all []string, one string) []string {
	out := all[:0]
	for _, each := range all {
		if each != one {
			out = append(out, each)
		}
	}
	return out
}

// lastBytes returns the tail of a file, starting at a line boundary. It returns nil if the file is unreadable, because the tail
// only adds detail to another error.
func lastBytes(path string) []byte {
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	whole := true
	if info, err := f.Stat(); err == nil && info.Size() > logTailBytes {
		if _, err := f.Seek(-logTailBytes, io.SeekEnd); err != nil {
			return nil
		}
		whole = false
	}
	tail, err := io.ReadAll(io.LimitReader(f, logTailBytes))
	if err != nil {
		return nil
	}
	if !whole {
		_, tail, _ = bytes.Cut(tail, []byte("\n"))
	}
	return tail
}

// prefixWriter puts a node's name before each line of its log. One goroutine
// writes to it.
type prefixWriter struct {
	name string
	to   io.Writer
	rest []byte // the incomplete last line
}

func (w *prefixWriter) Write(p []byte) (int, error) {
	w.rest = append(w.rest, p...)
	end := bytes.LastIndexByte(w.rest, '\n') + 1
	if end == 0 {
		return len(p), nil
	}
	var out bytes.Buffer
	for line := range bytes.Lines(w.rest[:end]) {
		fmt.Fprintf(&out, "%s: %s", w.name, line)
	}
	w.rest = append([]byte(nil), w.rest[end:]...)
	if _, err := w.to.Write(out.Bytes()); err != nil {
		return 0, err
	}
	return len(p), nil
}

// lockedWriter serializes writes, so that the lines of several nodes do not interleave.
type lockedWriter struct {
	mu sync.Mutex
	to io.Writer
}

func (w *lockedWriter) Write(p []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.to.Write(p)
}
