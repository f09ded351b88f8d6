package ci

import (
	"bufio"
	"bytes"
	"io"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

var (
	// escapeCodes matches terminal escape sequences, and Jenkins's hidden console notes.
	escapeCodes = lazyregexp.New("\x1b\\[8mha:.*?\x1b\\[0m|\x1b\\[[0-?]*[ -/]*[@-~]|\x1b\\][^\x07\x1b]*(\x07|\x1b\\\\)|\x1b[ " +
		"-/]*[0-~]|[\x08\x7f]|section_(start|end):[0-9]+:[^\r\n]*\r")
	// shortened matches the token prefix that GitLab logs when it downloads artifacts.
	shortened = lazyregexp.New(` token=[\w-]{1,12}$`)
	// linePrefixes matches line prefixes: the job and step ("gh run view --log"), and the timestamps of GitHub, GitLab and Jenkins. GitLab
	// adds a stream number and letter, and a + for a continued line.
	linePrefixes = lazyregexp.New(`^(\x{feff}|[^\t]*\t[^\t]*\t\x{feff}?)?(\[?[0-9]{4}-[0-9]{2}-[0-9]{2}[T ` +
		`][0-9:]{8}([.,][0-9]+)?(Z|[+-][0-9:]{4,5})?\]?( [0-9a-f]{2}[OE](\+| |$))? ?|\[?[0-9]{2}:[0-9]{2}:[0-9]{2}([.,][0-9]+)?\]? +)`)
)

// logCleaner reads a log without timestamps and colors, and joins continued lines. It keeps line numbers by adding an empty line for
// each joined one.
type logCleaner struct {
	log             *bufio.Reader
	text            bytes.Buffer // ready to be read
	pendingNewlines int          // newlines to emit before the next line
	within          bool         // the next part does not begin a line
	err             error
}

func newLogCleaner(log io.Reader) io.Reader {
	return &logCleaner{log: bufio.NewReaderSize(log, 64<<10)}
}

func (c *logCleaner) Read(p []byte) (int, error) {
	for c.text.Len() == 0 {
		if c.err != nil {
			return 0, c.err
		}
		c.line()
	}
	return c.text.Read(p)
}

func (c *logCleaner) line() {
	line, err := c.log.ReadSlice('\n')
	whole := err == nil
	if err != nil && err != bufio.ErrBufferFull { // a very long line is read in parts
		c.err = err
	}
	end := len(line)
	if whole {
		end--
	}
	line = escapeCodes.ReplaceAll(bytes.TrimSuffix(line[:end], []byte{'\r'}), nil)
	if bytes.Contains(line, []byte("coordinator... ")) {
		line = shortened.ReplaceAll(line, nil)
	}
	goesOn := false
	if at := linePrefixes.FindSubmatchIndex(line); at != nil && !c.within {
		goesOn = at[12] >= 0 && string(line[at[12]:at[13]]) == "+"
		line = line[at[1]:]
	}
	if !goesOn {
		for ; c.pendingNewlines > 0; c.pendingNewlines-- {
			c.text.WriteByte('\n')
		}
	}
	c.text.Write(bytes.ReplaceAll(line, []byte{'\r'}, []byte{' '})) // text that a progress bar has overwritten
	c.within = !whole
	if whole {
		c.pendingNewlines++
	}
	if c.err != nil {
		for ; c.pendingNewlines > 0; c.pendingNewlines-- {
			c.text.WriteByte('\n')
		}
	}
}
