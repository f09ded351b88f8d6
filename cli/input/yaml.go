package input

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"unicode/utf8"

	"go.yaml.in/yaml/v3"

	"github.com/conclave-secrets/conclave/cli/show"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
)

// A yamlReader converts YAML documents to JSON. An unquoted scalar that one YAML version reads as a number or boolean, and
// another as a string, stays a string and gets a note: a password must not change. Neither errors nor notes contain a value.
type yamlReader struct {
	notes []string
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
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); ; {
		var document yaml.Node
		err := decoder.Decode(&document)
		if errors.Is(err, io.EOF) {
			return out, nil
		}
		if err != nil {
			return nil, yamlCause(err)
		}
		root := document.Content[0]
		switch {
		case root.Kind == yaml.MappingNode:
			out = append(out, root)
		case root.ShortTag() != "!!null":
			return nil, yamlError(root, "it is not a mapping of names to values")
		}
	}
}

// yamlCause returns the library's error without the text that it quotes from the file.
func yamlCause(err error) error {
	why := strings.TrimPrefix(err.Error(), "yaml: ")
	if strings.Contains(why, "anchor") {
		return errors.New("a value begins with *, which marks a YAML alias; quote it")
	}
	return errors.New(why)
}

// members are the members of a mapping, as JSON.
func (y *yamlReader) members(node *yaml.Node) (map[string]json.RawMessage, error) {
	out := map[string]json.RawMessage{}
	err := eachMember(node, func(name string, value *yaml.Node) (err error) {
		out[name], err = y.json(name, value)
		return err
	})
	return out, err
}

func eachMember(node *yaml.Node, do func(name string, value *yaml.Node) error) error {
	seen := map[string]bool{}
	for i := 0; i+1 < len(node.Content); i += 2 {
		key := node.Content[i]
		if key.Kind != yaml.ScalarNode || key.ShortTag() == "!!merge" {
			return yamlError(key, "a name is not a plain string")
		}
		if seen[key.Value] {
			return yamlError(key, "the name %q occurs twice", key.Value)
		}
		seen[key.Value] = true
		if err := do(key.Value, node.Content[i+1]); err != nil {
			return err
		}
	}
	return nil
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
	case yaml.ScalarNode:
		return y.scalar(name, node)
	}
	return nil, yamlError(node, "%q is a YAML alias; write the value itself, quoted if it begins with *", name)
}

// oldWords matches the strings that older YAML parsers read as a boolean or a number.
var oldWords = lazyregexp.New(`^(?i:y|n|yes|no|on|off)$|^[-+]?[0-9][0-9_]*(:[0-5]?[0-9])+(\.[0-9_]*)?$`)

func (y *yamlReader) scalar(name string, node *yaml.Node) (json.RawMessage, error) {
	tag := node.ShortTag()
	switch {
	case tag == "!!binary":
		encoded := strings.Join(strings.Fields(node.Value), "")
		if _, err := base64.StdEncoding.DecodeString(encoded); err != nil {
			return nil, yamlError(node, "%q is not valid base64", name)
		}
		return json.Marshal(map[string]string{binaryMember: encoded})
	case node.Style&(yaml.SingleQuotedStyle|yaml.DoubleQuotedStyle|yaml.LiteralStyle|yaml.FoldedStyle) != 0:
	case slices.Contains([]string{"!!int", "!!float", "!!bool", "!!null"}, tag):
		if text := strings.TrimPrefix(node.Value, "+"); json.Valid([]byte(text)) {
			return json.RawMessage(text), nil
		}
		if node.Value == "" || node.Value == "~" {
			return json.RawMessage("null"), nil
		}
		fallthrough
	case tag == "!!timestamp", oldWords.MatchString(node.Value):
		y.notes = append(y.notes,
			fmt.Sprintf("line %d: the value of %q is unquoted, and some parsers read it as a number, boolean or timestamp; Conclave converts it",
				node.Line, name))
	}
	return show.JsonText(node.Value), nil
}

// isManifest reports whether a document is a Kubernetes object.
func isManifest(node *yaml.Node) bool {
	return yamlTextOf(node, "apiVersion") != "" && yamlTextOf(node, "kind") != ""
}

// memberOf is a member of a mapping, or nil.
func memberOf(node *yaml.Node, name string) *yaml.Node {
	if node == nil || node.Kind != yaml.MappingNode {
		return nil
	}
	for i := 0; i+1 < len(node.Content); i += 2 {
		if node.Content[i].Value == name {
			return node.Content[i+1]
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

// manifest returns the Secrets in a Kubernetes object, which may be a list.
func (y *yamlReader) manifest(node *yaml.Node) ([]FileSecret, error) {
	kind, name := yamlTextOf(node, "kind"), yamlTextOf(memberOf(node, "metadata"), "name")
	switch {
	case strings.HasSuffix(kind, "List"):
		var out []FileSecret
		items := memberOf(node, "items")
		if items == nil {
			return nil, nil
		}
		for _, item := range items.Content {
			found, err := y.manifest(item)
			if err != nil {
				return nil, err
			}
			out = append(out, found...)
		}
		return out, nil
	case kind != "Secret" || yamlTextOf(node, "apiVersion") != "v1":
		y.notes = append(y.notes, fmt.Sprintf("line %d: the %s %q is not a Kubernetes Secret; skipped", node.Line, kind, name))
		return nil, nil
	}
	fields := map[string]json.RawMessage{}
	for _, part := range []string{"data", "stringData"} { // the second has priority, as in Kubernetes
		values := memberOf(node, part)
		if values == nil || values.ShortTag() == "!!null" {
			continue
		}
		if values.Kind != yaml.MappingNode {
			return nil, yamlError(values, "%s is not a mapping of names to values", part)
		}
		err := eachMember(values, func(field string, value *yaml.Node) error {
			if value.Kind != yaml.ScalarNode {
				return yamlError(value, "%s: the value of %q is not a string", part, field)
			}
			if part == "stringData" {
				fields[field] = show.JsonText(value.Value)
				return nil
			}
			decoded, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(value.Value), ""))
			if err != nil {
				return yamlError(value, "data: the value of %q is not valid base64; put unencoded values under stringData", field)
			}
			fields[field] = bytesJSON(decoded)
			return nil
		})
		if err != nil {
			return nil, err
		}
	}
	return []FileSecret{{name, fields, cmp.Or(yamlTextOf(node, "type"), "Opaque")}}, nil
}

// bytesJSON encodes bytes as @FILE.json accepts them: as a string if they are valid text.
func bytesJSON(b []byte) json.RawMessage {
	if utf8.Valid(b) {
		return show.JsonText(string(b))
	}
	return json.RawMessage(`{"` + binaryMember + `":"` + base64.StdEncoding.EncodeToString(b) + `"}`)
}
