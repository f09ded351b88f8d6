package input

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/yamlerror"
)

// A yamlSource compares parsed nodes with the text of their file, because YAML takes parts of an unquoted password for syntax: a tag, an
// anchor or a comment. It also resolves aliases and merge keys. Its messages never name a tag or an anchor, which may be that password.
type yamlSource struct {
	lines [][]rune // as the parser counts lines and columns
	file  *Import
	sizes map[*yaml.Node]int // of resolved nodes, in about as many bytes as their JSON
	limit int                // of those sizes
	used  map[*yaml.Node]bool
	json  bool // the file is JSON, where a backslash cannot be meant literally
}

const (
	yamlNodeSize = 16
	maxAliased   = 16 << 20 // bytes that aliases may add
)

var (
	yamlBreak = lazyregexp.New(`\r\n|[\r\n\x{85}\x{2028}\x{2029}]`)
	// tightComment matches a comment that may be the rest of a value.
	tightComment = lazyregexp.New(`^[ \t]*#\S`)
	// yamlEscape matches a double-quoted value up to an escape that gives another character than the one after the backslash.
	yamlEscape   = lazyregexp.New(`^[^"]*"(?:[^"\\]|\\["\\])*\\[^"\\]`)
	driveLetter  = lazyregexp.New(`^[A-Za-z]:[^/ ]`)
	standardTags = map[yaml.Kind][]string{yaml.MappingNode: {"!!map"}, yaml.SequenceNode: {"!!seq"},
		yaml.ScalarNode: {"!!str", "!!int", "!!float", "!!bool", "!!null", "!!binary", "!!timestamp", "!!merge"}}
	// languageTag matches the tags with which Ansible, Python and Ruby write ordinary strings and collections.
	languageTag = lazyregexp.New(`^(!unsafe|!ruby/sym(bol)?|!!(omap|pairs|set|python/(str|unicode|int|long|tuple|list|dict))|` +
		`(!!python/object|!map|!ruby/(hash|object))(:.+)?)$`)
)

func newYAMLSource(text []byte, file *Import) *yamlSource {
	s := &yamlSource{file: file, sizes: map[*yaml.Node]int{}, limit: yamlNodeSize*len(text) + maxAliased, json: json.Valid(text)}
	for line := range strings.SplitSeq(yamlBreak.ReplaceAllString(string(text), "\n"), "\n") {
		s.lines = append(s.lines, []rune(line))
	}
	return s
}

// at returns up to n characters of a node's first line, from the offset after its start. A node starts at its tag or anchor.
func (s *yamlSource) at(node *yaml.Node, offset, n int) string {
	if node.Line > len(s.lines) {
		return ""
	}
	line := s.lines[node.Line-1]
	from := min(node.Column-1+offset, len(line))
	return string(line[from:min(from+n, len(line))])
}

// syntaxError returns the library's error with a line, and without the text that it quotes from the file.
func syntaxError(err error) error {
	e := yamlerror.Of(err)
	switch {
	case e.UnknownAlias:
		return fmt.Errorf("line %d: a value begins with *, which marks a YAML alias; quote it", e.Line)
	case e.Line == 0:
		return errors.New(e.Message)
	}
	return fmt.Errorf("line %d: %s; check the indentation, and quote values with special characters", e.Line, e.Message)
}

func isPlain(node *yaml.Node) bool {
	return node.Kind == yaml.ScalarNode && node.Style&^yaml.TaggedStyle == 0
}

func isSecretName(name string) bool { return secretHeading.MatchString(heading(name)) }

// resolve returns a document's root without aliases and merge keys.
func (s *yamlSource) resolve(root *yaml.Node) (*yaml.Node, error) {
	s.used = map[*yaml.Node]bool{}
	s.markUsed(root)
	if len(s.used) == 0 && isManifest(root) { // an alias may refer to any part
		pruneManifest(root)
	}
	return s.node("", root)
}

// pruneManifest removes the parts of a Kubernetes object that are not imported, so that a fault there, such as a label
// that a Helm chart sets twice, does not reject the file.
func pruneManifest(object *yaml.Node) {
	keepMembers(memberOf(object, "metadata"), "name", "<<")
	if yamlTextOf(object, "kind") != "Secret" && memberOf(object, "<<") == nil {
		keepMembers(object, "apiVersion", "kind", "metadata", "items")
	}
	if items := memberOf(object, "items"); items != nil {
		for _, item := range items.Content {
			pruneManifest(item)
		}
	}
}

func keepMembers(node *yaml.Node, names ...string) {
	if node == nil || node.Kind != yaml.MappingNode {
		return
	}
	var kept []*yaml.Node
	for key, value := range eachMember(node) {
		if slices.Contains(names, key.Value) {
			kept = append(kept, key, value)
		}
	}
	node.Content = kept
}

func (s *yamlSource) markUsed(node *yaml.Node) {
	if node.Alias != nil {
		s.used[node.Alias] = true
	}
	for _, child := range node.Content {
		s.markUsed(child)
	}
}

// node resolves the value of the member name, in place.
func (s *yamlSource) node(name string, node *yaml.Node) (_ *yaml.Node, err error) {
	if node.Kind == yaml.AliasNode {
		if s.sizes[node.Alias] == 0 {
			return nil, yamlError(node, "an alias refers to a value that contains it")
		}
		return node.Alias, nil
	}
	if err := s.check(node); err != nil {
		return nil, err
	}
	if why := s.doubt(name, node); why != "" {
		s.file.note(node.Line, "the value of %q %s", name, why)
	}
	size := yamlNodeSize + len(node.Value)
	for i, child := range node.Content {
		inner := name
		if node.Kind == yaml.MappingNode && i%2 == 1 {
			inner = node.Content[i-1].Value
		}
		if node.Content[i], err = s.node(inner, child); err != nil {
			return nil, err
		}
		if size += s.sizes[node.Content[i]]; size > s.limit {
			return nil, yamlError(child, "aliases add more than %d MiB to the file", maxAliased>>20)
		}
	}
	s.sizes[node] = size
	if node.Kind == yaml.MappingNode {
		err = merge(node)
	}
	return node, err
}

// hasTypeTag reports whether a node's tag only names the type of its value.
func hasTypeTag(node *yaml.Node) bool {
	if languageTag.MatchString(node.ShortTag()) {
		return !isPlain(node) || node.Value != ""
	}
	return slices.Contains(standardTags[node.Kind], node.ShortTag())
}

// check rejects syntax that would lose a value.
func (s *yamlSource) check(node *yaml.Node) error {
	tagged := node.Style&yaml.TaggedStyle != 0
	switch {
	case tagged && !hasTypeTag(node), !tagged && isPlain(node) && s.at(node, 0, 1) == "!":
		return yamlError(node, "a value begins with !, which marks a YAML tag that Conclave does not know; "+
			"quote it, or replace a reference such as !secret by its value")
	case node.Anchor != "" && isPlain(node) && (node.Value == "" || !tagged && strings.TrimSpace(s.at(node, 1+len(node.Anchor), 1)) != ""):
		return yamlError(node, "a value begins with &, which marks a YAML anchor; quote it")
	}
	for key, value := range eachMember(node) {
		if node.Style&yaml.FlowStyle != 0 && isPlain(key) && isPlain(value) && value.Value == "" && s.at(key, len([]rune(key.Value)), 1) != ":" {
			return yamlError(key, "an entry in braces is not 'name: value'; quote a value that has braces or commas")
		}
	}
	return nil
}

// doubt says how YAML reads a value that may have been meant literally, or returns "".
func (s *yamlSource) doubt(name string, node *yaml.Node) string {
	const lookAhead = 80
	length := len([]rune(node.Value))
	switch {
	case node.Kind == yaml.SequenceNode && node.Style&yaml.FlowStyle != 0 && isSecretName(name):
		return "is in brackets, so it is stored as a list; quote it if it is text"
	case node.Kind != yaml.ScalarNode || name == "":
	case node.Style&(yaml.LiteralStyle|yaml.FoldedStyle) != 0 && node.Value == "":
		return "begins with | or >, which starts a block of lines, and is stored as empty; quote it if it is text"
	case strings.HasPrefix(node.Value, "-----BEGIN ") && !strings.Contains(strings.TrimSpace(node.Value), "\n"):
		return "is a key or certificate without line breaks; write it as a block that starts with |"
	case node.Style&yaml.DoubleQuotedStyle != 0 && !s.json && meansBackslashes(name, node.Value) && yamlEscape.MatchString(s.at(node, 0, 2*length+lookAhead)):
		return `has a backslash in double quotes, which starts an escape such as \n or \t; use single quotes to keep the backslash`
	case !isPlain(node) || node.Style&yaml.TaggedStyle != 0:
	case node.Anchor != "" && !s.used[node]:
		return "begins with &, so its first word is a YAML anchor and is not stored; quote the value to keep that word"
	case node.Anchor != "":
	case s.at(node, 0, length) != node.Value:
		return "continues on the next line, and its lines are joined; to keep them, write it as a block that starts with |"
	case tightComment.MatchString(s.at(node, length, lookAhead)):
		return "ends at a #, which starts a comment; quote the value if the rest belongs to it"
	}
	return ""
}

// meansBackslashes reports whether the backslashes of a value were probably not meant as escapes: it is a password or a Windows path.
// Programs that write YAML, including export, use escapes for any other control characters.
func meansBackslashes(name, value string) bool {
	lines := strings.HasSuffix(value, "\n") || strings.HasPrefix(value, "-----BEGIN ")
	return !lines && (isSecretName(name) || driveLetter.MatchString(value))
}

// merge replaces "<<" in a mapping by the members that it refers to. The mapping's own members have priority, and then earlier ones.
func merge(node *yaml.Node) error {
	var own, bases []*yaml.Node
	seen := map[string]bool{}
	for key, value := range eachMember(node) {
		switch {
		case key.Kind != yaml.ScalarNode:
			return yamlError(key, "a name is not a plain string; quote a value that begins with a brace")
		case key.ShortTag() == "!!merge" && value.Kind == yaml.SequenceNode:
			bases = append(bases, value.Content...)
		case key.ShortTag() == "!!merge":
			bases = append(bases, value)
		default:
			own = append(own, key, value)
		}
		if seen[key.Value] {
			return yamlError(key, "the name %q occurs twice", key.Value)
		}
		seen[key.Value] = true
	}
	for _, base := range bases {
		if base.Kind != yaml.MappingNode {
			return yamlError(base, "<< merges only mappings, as in '<<: *base'")
		}
		for key, value := range eachMember(base) {
			if !seen[key.Value] {
				seen[key.Value], own = true, append(own, key, value)
			}
		}
	}
	node.Content = own
	return nil
}
