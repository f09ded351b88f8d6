package input

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v4"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// A yamlReader converts YAML documents to JSON. An unquoted scalar that one YAML version reads as a number or boolean, and
// another as a string, stays a string and gets a note: a password must not change. Neither errors nor notes contain a value.
type yamlReader struct {
	parsedFile
	noted map[*yaml.Node]bool // an alias repeats a node, but not its note
}

func yamlError(node *yaml.Node, format string, args ...any) error {
	return fmt.Errorf("line %d: %s", node.Line, fmt.Sprintf(format, args...))
}

// documents reads a file. Each document is a mapping; empty ones are left out.
func (y *yamlReader) documents(text []byte) ([]*yaml.Node, error) {
	text, err := textfile.Decode(text)
	if err != nil {
		return nil, err
	}
	var out []*yaml.Node
	source := newYAMLSource(text, &y.Import)
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return nil, syntaxError(err)
		}
		root, err := source.resolve(document.Content[0])
		if err != nil {
			return nil, err
		}
		switch {
		case root.Kind == yaml.MappingNode:
			out = append(out, root)
		case root.ShortTag() != "!!null":
			return nil, yamlError(root, "it is not a mapping of names to values")
		}
	}
}

// locate records the lines of a mapping's members.
func (y *yamlReader) locate(dir string, node *yaml.Node) {
	for key, value := range eachMember(node) {
		y.lines[dir+key.Value] = key.Line
		if strings.HasSuffix(key.Value, "/") {
			y.locate(dir+key.Value, value)
		}
	}
}

// members are the members of a mapping, as JSON.
func (y *yamlReader) members(node *yaml.Node) (map[string]json.RawMessage, error) {
	out := map[string]json.RawMessage{}
	for key, value := range eachMember(node) {
		var err error
		if out[key.Value], err = y.json(key.Value, value); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// eachMember yields the keys and values of a mapping, and nothing for another node or nil.
func eachMember(node *yaml.Node) iter.Seq2[*yaml.Node, *yaml.Node] {
	return func(yield func(key, value *yaml.Node) bool) {
		for i := 0; node != nil && node.Kind == yaml.MappingNode && i+1 < len(node.Content); i += 2 {
			if !yield(node.Content[i], node.Content[i+1]) {
				return
			}
		}
	}
}

func (y *yamlReader) json(name string, node *yaml.Node) (json.RawMessage, error) {
	switch node.Kind {
	case yaml.MappingNode:
		members, err := y.members(node)
		if err != nil {
			return nil, err
		}
		return json.Marshal(members)
	case yaml.SequenceNode:
		list := make([]json.RawMessage, len(node.Content))
		for i, element := range node.Content {
			var err error
			if list[i], err = y.json(name, element); err != nil {
				return nil, err
			}
		}
		return json.Marshal(list)
	}
	return y.scalar(name, node)
}

// oldWords matches the strings that older YAML parsers read as a boolean or a number.
var oldWords = lazyregexp.New(`^(?i:y|n|yes|no|on|off)$|^[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?$`)

// inexactNumber matches the JSON numbers that a client which parses them prints differently.
var inexactNumber = lazyregexp.New(`^-0$|^-?\d[\d.]*[eE]|\.\d*0$|[\d.]{16}`)

func (y *yamlReader) noteOnce(node *yaml.Node, format string, args ...any) {
	if !y.noted[node] {
		y.noted[node] = true
		y.note(node.Line, format, args...)
	}
}

func (y *yamlReader) scalar(name string, node *yaml.Node) (json.RawMessage, error) {
	tag := node.ShortTag()
	switch {
	case tag == "!!binary":
		encoded := strings.Join(strings.Fields(node.Value), "")
		if _, err := base64.StdEncoding.DecodeString(encoded); err != nil {
			return nil, yamlError(node, "%q is not valid base64", name)
		}
		return json.Marshal(map[string]string{binaryMember: encoded})
	case !isPlain(node), node.Style&yaml.TaggedStyle != 0 && tag == "!!str":
	case slices.Contains([]string{"!!int", "!!float", "!!bool", "!!null"}, tag):
		value := node.Value
		if value == "" || value == "~" {
			value = "null"
		}
		if json.Valid([]byte(value)) {
			if isSecretName(name) && node.Value != "" && (value == "null" || inexactNumber.MatchString(value)) {
				y.noteOnce(node, "the value of %q is unquoted, so it is stored as a number or null; quote it if it is text", name)
			}
			return json.RawMessage(value), nil
		}
		fallthrough
	case tag == "!!timestamp", oldWords.MatchString(node.Value):
		y.noteOnce(node, "the value of %q is unquoted, and some parsers read it as a number, boolean or timestamp; Conclave keeps its text", name)
	}
	return show.JsonText(node.Value), nil
}

// isManifest reports whether a document is a Kubernetes object.
func isManifest(node *yaml.Node) bool {
	return yamlTextOf(node, "apiVersion") != "" && yamlTextOf(node, "kind") != ""
}

// memberOf is a member of a mapping, or nil.
func memberOf(node *yaml.Node, name string) *yaml.Node {
	for key, value := range eachMember(node) {
		if key.Value == name {
			return value
		}
	}
	return nil
}

func yamlTextOf(node *yaml.Node, name string) string {
	if member := memberOf(node, name); member != nil && member.Kind == yaml.ScalarNode {
		return member.Value
	}
	return ""
}

// manifest adds the Secrets in a Kubernetes object, which may be a list.
func (y *yamlReader) manifest(node *yaml.Node) error {
	kind, name := yamlTextOf(node, "kind"), yamlTextOf(memberOf(node, "metadata"), "name")
	if items := memberOf(node, "items"); strings.HasSuffix(kind, "List") && items != nil && items.Kind == yaml.SequenceNode {
		for _, item := range items.Content {
			if err := y.manifest(item); err != nil {
				return err
			}
		}
		return nil
	}
	y.Rows++
	if kind != "Secret" || yamlTextOf(node, "apiVersion") != "v1" {
		y.skip(node.Line, "the %s %q is not a Kubernetes Secret", cmp.Or(kind, "object"), name)
		return nil
	}
	for key := range eachMember(node) {
		if !slices.Contains([]string{"apiVersion", "kind", "metadata", "type", "immutable", "data", "stringData"}, key.Value) {
			y.note(key.Line, "a Secret has no member %q, so it is not imported; put values under data or stringData", key.Value)
		}
	}
	fields := map[string]json.RawMessage{}
	for _, part := range []string{"data", "stringData"} { // the second has priority, as in Kubernetes
		if err := y.secretData(part, memberOf(node, part), fields); err != nil {
			return err
		}
	}
	y.Secrets = append(y.Secrets, FileSecret{name, fields, cmp.Or(yamlTextOf(node, "type"), "Opaque"), []int{node.Line}})
	return nil
}

// secretData adds a Secret's data or stringData to fields. values may be nil.
func (y *yamlReader) secretData(part string, values *yaml.Node, fields map[string]json.RawMessage) error {
	if values != nil && values.ShortTag() != "!!null" && values.Kind != yaml.MappingNode {
		return yamlError(values, "%s is not a mapping of names to values", part)
	}
	for key, value := range eachMember(values) {
		field, content := key.Value, []byte(value.Value)
		if value.Kind != yaml.ScalarNode {
			return yamlError(value, "%s: the value of %q is not a string", part, field)
		}
		if part == "data" || value.ShortTag() == "!!binary" {
			var err error
			if content, err = base64.StdEncoding.DecodeString(strings.Join(strings.Fields(value.Value), "")); err != nil {
				return yamlError(value, "%s: the value of %q is not valid base64; put unencoded values under stringData", part, field)
			}
		}
		if fields[field] != nil {
			y.note(key.Line, "%q is also under data; as in Kubernetes, the value under stringData is used", field)
		}
		fields[field] = bytesJSON(content)
	}
	return nil
}

// bytesJSON encodes bytes as @FILE.json accepts them: as a string if they are valid text.
func bytesJSON(b []byte) json.RawMessage {
	if utf8.Valid(b) {
		return show.JsonText(string(b))
	}
	return json.RawMessage(`{"` + binaryMember + `":"` + base64.StdEncoding.EncodeToString(b) + `"}`)
}
