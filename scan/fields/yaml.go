package fields

import (
	"bufio"
	"bytes"
	"errors"
	"io"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/yamlerror"
)

// maxDocument limits the size of one YAML document, because the parser needs many times as much memory.
const maxDocument = 32 << 20

// readYAML calls each for every document of a file. It parses an invalid document line by line and continues. It returns the
// first error at the end.
func readYAML(text *bufio.Reader, each func(names []string, n *Node) error) error {
	var first error
	var next []byte // the separator line that ended the last document
	for line, last := 1, false; !last; {
		doc, begun := next, line-bytes.Count(next, []byte{'\n'})
		for next = nil; next == nil && !last; {
			part, err := text.ReadSlice('\n')
			if err != nil && !errors.Is(err, io.EOF) && !errors.Is(err, bufio.ErrBufferFull) {
				return err
			}
			last = errors.Is(err, io.EOF)
			switch {
			case separator.Match(part) && (len(doc) == 0 || doc[len(doc)-1] == '\n') && len(bytes.TrimSpace(doc)) > 0:
				next = append([]byte("   "), part[3:]...)
			case len(doc) < maxDocument:
				doc = append(doc, part...)
			case first == nil:
				first = &Error{begun, "the document is longer than 32 MiB, so field names were checked only at its start"}
			}
			line += bytes.Count(part, []byte{'\n'})
		}
		last = last && next == nil
		n, err := parseYAML(doc, begun)
		if err != nil {
			if first == nil {
				first = err
			}
			n = lines(string(doc), begun, settings)
		}
		if n != nil {
			if err := each(nil, n); err != nil {
				return err
			}
		}
	}
	return first
}

// separator matches the document separator.
var separator = lazyregexp.New(`^---(\s|$)`)

// parseYAML reads one document, whose first line has the given number in its file.
func parseYAML(doc []byte, line int) (*Node, error) {
	doc = withoutActions(doc)
	var top yaml.Node
	if err := yaml.Unmarshal(doc, &top); err != nil {
		e := yamlerror.Of(err)
		if e.UnknownAlias {
			e.Message = "a value starts with *, but no such anchor exists"
		}
		return nil, &Error{line + max(e.Line-1, 0), e.Message}
	}
	if len(top.Content) == 0 {
		return nil, nil
	}
	y := &yamlTree{line: line - 1}
	for rest := doc; ; {
		y.lines = append(y.lines, rest)
		end := bytes.IndexByte(rest, '\n')
		if end < 0 {
			break
		}
		rest = rest[end+1:]
	}
	return y.node(top.Content[0]), nil
}

type yamlTree struct {
	line  int      // the number of lines before the document
	lines [][]byte // the document's text from the start of each line
}

func (y *yamlTree) node(from *yaml.Node) *Node {
	n := &Node{Line: from.Line + y.line, Column: y.column(from)}
	if from.Style&yaml.TaggedStyle != 0 {
		n.Tag = from.ShortTag()
	}
	switch from.Kind {
	case yaml.AliasNode:
		// An aliased map is scanned at its anchor. An aliased scalar is scanned here too, because it may have another name.
		if from.Alias.Kind != yaml.ScalarNode {
			return nil
		}
		return y.node(from.Alias)
	case yaml.MappingNode:
		n.Kind = Map
		for i := 0; i+1 < len(from.Content); i += 2 {
			if item := y.node(from.Content[i+1]); item != nil {
				item.Name = from.Content[i].Value
				n.Items = append(n.Items, item)
			}
		}
	case yaml.SequenceNode:
		n.Kind = List
		for _, element := range from.Content {
			if item := y.node(element); item != nil {
				n.Items = append(n.Items, item)
			}
		}
	default:
		n.Value = from.Value
		switch {
		case from.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0:
			n.Kind, n.Block, n.Line, n.Column = Text, true, n.Line+1, y.indent(from)
		case from.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle) != 0:
			n.Kind, n.Column = Text, n.Column+1
		case from.ShortTag() == "!!str" || n.Tag != "":
			n.Kind = Text
		}
	}
	return n
}

// column returns a value's column in bytes. The parser counts characters, and includes the tag and anchor.
func (y *yamlTree) column(from *yaml.Node) int {
	if from.Line < 1 || from.Line > len(y.lines) {
		return 1
	}
	line, at := y.lines[from.Line-1], 0
	for range from.Column - 1 {
		_, size := utf8.DecodeRune(line[at:])
		at += size
	}
	return at + len(attached.Find(line[at:])) + 1
}

// attached matches tags and anchors before a value.
var attached = lazyregexp.New(`^([!&]\S*[ \t]+)+`)

// indent is the column at which the lines of a block begin.
func (y *yamlTree) indent(from *yaml.Node) int {
	inside := len(from.Value) - len(strings.TrimLeft(from.Value, " \n"))
	inside -= strings.LastIndexByte(from.Value[:inside], '\n') + 1
	for i := from.Line; i < len(y.lines); i++ {
		line, _, _ := bytes.Cut(y.lines[i], []byte{'\n'})
		if text := bytes.TrimLeft(line, " "); len(bytes.TrimSpace(text)) > 0 {
			return len(line) - len(text) - inside + 1
		}
	}
	return 1
}

// filtered matches build-time placeholders of Maven and others, which are not valid YAML.
var filtered = lazyregexp.New(`:[ \t]+(?:@[\w.-]{2,}@|%[\w.-]{2,}%)`)

var action = lazyregexp.New(`(?s)\{\{.*?\}\}|\{%.*?%\}`)

// withoutActions turns a Helm or Ansible template into valid YAML. A computed value becomes a reference of the same length,
// $(___), and a line with only actions becomes empty.
func withoutActions(doc []byte) []byte {
	if bytes.Contains(doc, []byte(": @")) || bytes.Contains(doc, []byte(": %")) { // version: @project.version@
		doc = filtered.ReplaceAllFunc(doc, func(value []byte) []byte {
			at := bytes.IndexAny(value, "@%")
			return append(append(value[:at:at], "$("...), append(bytes.Repeat([]byte{'_'}, len(value)-at-3), ')')...)
		})
	}
	if !bytes.Contains(doc, []byte("{{")) && !bytes.Contains(doc, []byte("{%")) {
		return doc
	}
	const mark = 0x01
	doc = action.ReplaceAllFunc(doc, func(action []byte) []byte {
		out := bytes.Repeat([]byte{mark}, len(action))
		if bytes.Contains(action, []byte("indent")) { // it expands to a nested block, which other lines may continue
			out = bytes.Repeat([]byte{' '}, len(action))
		}
		for i, c := range action {
			if c == '\n' {
				out[i] = c
			}
		}
		return out
	})
	for rest := doc; len(rest) > 0; {
		line, after, _ := bytes.Cut(rest, []byte{'\n'})
		rest = after
		only := len(bytes.Trim(line, " \t\r\x01")) == 0
		for i := 0; i < len(line); i++ {
			if line[i] != mark {
				continue
			}
			end := i
			for end < len(line) && line[end] == mark {
				line[end] = '_'
				end++
			}
			switch {
			case only:
				copy(line[i:end], bytes.Repeat([]byte{' '}, end-i))
			case end-i > 3:
				line[i], line[i+1], line[end-1] = '$', '(', ')'
			}
			i = end
		}
	}
	return doc
}
