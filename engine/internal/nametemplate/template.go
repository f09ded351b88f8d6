// Package nametemplate generates the names of dynamic users from a template in Vault's syntax. It may contain text, and pipelines of
// the functions below over .DisplayName and .RoleName. Variables, loops and nested templates are not supported, so that every
// template terminates quickly.
//
// Start at Parse.
package nametemplate

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"
	"text/template/parse"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
)

// A Template is a template that was parsed.
type Template struct{ nodes []parse.Node }

// Input is the input for one name.
type Input struct {
	DisplayName, RoleName string
	Random                io.Reader
	Now                   time.Time
}

const (
	maxTemplateBytes = 1024
	// maxRandom limits the characters of one call of random.
	maxRandom = 100
	// leastRandom is how many characters of a name must be random. Users are dropped by name, so names must be unique.
	leastRandom = 8
)

type nameFunction func(n *Input, args []any) (string, error)

var nameFunctions = map[string]nameFunction{
	"printf":           namePrintf,
	"random":           nameRandom,
	"truncate":         nameTruncate,
	"truncate_sha256":  nameTruncateHashed,
	"uppercase":        mapped(strings.ToUpper),
	"lowercase":        mapped(strings.ToLower),
	"sha256":           mapped(hashed),
	"replace":          nameReplace,
	"base64":           mapped(func(text string) string { return base64.StdEncoding.EncodeToString([]byte(text)) }),
	"timestamp":        nameTimestamp,
	"uuid":             nameUUID,
	"unix_time":        func(n *Input, _ []any) (string, error) { return strconv.FormatInt(n.Now.Unix(), 10), nil },
	"unix_time_millis": func(n *Input, _ []any) (string, error) { return strconv.FormatInt(n.Now.UnixMilli(), 10), nil },
}

// Parse parses a template and tries it.
func Parse(text string, maxBytes int) (*Template, error) { return ParseFor("", text, maxBytes) }

// ParseFor is like Parse. If kind is not empty, the template may have conditions of the form {{if eq .Type "KIND"}}, and .PolicyName
// for .RoleName, as those for AWS do.
func ParseFor(kind, text string, maxBytes int) (*Template, error) {
	key := source{kind, text, maxBytes}
	if t, ok := parsed.Find(key); ok {
		return t, nil
	}
	t, err := compile(kind, text, maxBytes)
	if err == nil {
		parsed.Keep(key, t, maxParsed)
	}
	return t, err
}

// parsed caches templates, because parsing and checking one takes several times as long as generating a name.
var parsed memo.Map[source, *Template]

const maxParsed = 256

type source struct {
	kind, text string
	maxBytes   int
}

func compile(kind, text string, maxBytes int) (*Template, error) {
	if len(text) > maxTemplateBytes {
		return nil, fmt.Errorf("it has more than %d bytes", maxTemplateBytes)
	}
	known := map[string]any{}
	for name := range nameFunctions {
		known[name] = true
	}
	if kind != "" {
		known["eq"], text = true, strings.ReplaceAll(text, ".PolicyName", ".RoleName")
	}
	trees, err := parse.Parse("username_template", text, "", "", known)
	if err != nil {
		return nil, err
	}
	t := &Template{}
	if root := trees["username_template"]; root != nil && root.Root != nil {
		t.nodes = chosen(root.Root, kind)
	}
	return t, t.try(maxBytes)
}

// chosen replaces each condition on .Type by the branch that applies.
func chosen(list *parse.ListNode, kind string) (nodes []parse.Node) {
	if list == nil {
		return nil
	}
	for _, node := range list.Nodes {
		condition, wanted, onType := (*parse.IfNode)(nil), "", false
		if condition, _ = node.(*parse.IfNode); condition != nil && kind != "" {
			wanted, onType = strings.CutPrefix(strings.Trim(condition.Pipe.String(), "()"), "eq .Type ")
		}
		switch {
		case !onType:
			nodes = append(nodes, node)
		case wanted == strconv.Quote(kind):
			nodes = append(nodes, chosen(condition.List, kind)...)
		default:
			nodes = append(nodes, chosen(condition.ElseList, kind)...)
		}
	}
	return nodes
}

// Beginning returns the text that all names begin with.
func (t *Template) Beginning(maxBytes int) (string, error) {
	first, err := t.Name(Input{"a", "b", constant(0), time.Unix(1<<30, 0)}, maxBytes)
	if err != nil {
		return "", err
	}
	second, err := t.Name(Input{"c", "d", constant(1), time.Unix(1<<31, 0)}, maxBytes)
	same := 0
	for same < min(len(first), len(second)) && first[same] == second[same] {
		same++
	}
	return first[:same], err
}

// constant is an io.Reader of equal bytes.
type constant byte

func (c constant) Read(p []byte) (int, error) {
	for i := range p {
		p[i] = byte(c)
	}
	return len(p), nil
}

// try generates a short name, which must fit, and two long ones that differ only in their random bytes. A long name that does not
// fit is an error only when a user is created.
func (t *Template) try(maxBytes int) error {
	if _, err := t.Name(Input{"n", "n", constant(0), time.Unix(1<<30, 0)}, maxBytes); err != nil {
		return err
	}
	long := strings.Repeat("n", engine.MaxNameBytes)
	var (
		names  [2]string
		source bytes.Buffer // the random bytes: the hash of a few is no more random than they are
	)
	for i := range names {
		var err error
		source.Reset()
		if names[i], err = t.Name(Input{long, long, io.TeeReader(constant(i), &source), time.Unix(1<<30, 0)}, math.MaxInt); err != nil {
			return err
		}
	}
	drawn := 0
	for i := range min(len(names[0]), len(names[1])) {
		if names[0][i] != names[1][i] {
			drawn++
		}
	}
	if drawn = min(drawn, source.Len()); drawn < leastRandom {
		return fmt.Errorf("%d characters of a name are random; %d must be, after all truncation", drawn, leastRandom)
	}
	return nil
}

// Name makes a name, which is safe between the quotes of a statement.
func (t *Template) Name(n Input, maxBytes int) (string, error) {
	n.DisplayName, n.RoleName = plain(n.DisplayName), plain(n.RoleName)
	var out strings.Builder
	for _, node := range t.nodes {
		switch node := node.(type) {
		case *parse.TextNode:
			out.Write(node.Text)
		case *parse.ActionNode:
			v, err := n.pipe(node.Pipe)
			if err != nil {
				return "", err
			}
			fmt.Fprint(&out, v)
		default:
			return "", errors.New("it has more than texts, fields and functions")
		}
	}
	name := out.String()
	switch {
	case name == "" || strings.ContainsFunc(name, needsQuoting):
		return "", errors.New("a name is empty, or has a character that cannot be quoted")
	case len(name) > maxBytes:
		return "", fmt.Errorf("a name has %d bytes; the limit is %d: truncate it", len(name), maxBytes)
	}
	return name, nil
}

func needsQuoting(r rune) bool { return r < ' ' || r > '~' || strings.ContainsRune("'\"`\\$", r) }

// plain replaces characters that users of databases may not have in their names by dashes.
func plain(name string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || strings.ContainsRune("_-.@+", r) {
			return r
		}
		return '-'
	}, name)
}

// pipe returns the value of a pipeline. Each command gets the result of the one before as its last argument.
func (n *Input) pipe(p *parse.PipeNode) (value any, err error) {
	if len(p.Decl) > 0 {
		return nil, errors.New("it has a variable")
	}
	for i, command := range p.Cmds {
		var args []any
		function, calls := command.Args[0].(*parse.IdentifierNode)
		operands := command.Args
		if calls {
			operands = operands[1:]
		}
		for _, o := range operands {
			v, err := n.operand(o)
			if err != nil {
				return nil, err
			}
			args = append(args, v)
		}
		switch {
		case calls && nameFunctions[function.Ident] == nil:
			return nil, errCondition
		case calls && i > 0:
			value, err = nameFunctions[function.Ident](n, append(args, value))
		case calls:
			value, err = nameFunctions[function.Ident](n, args)
		case i == 0 && len(args) == 1:
			value = args[0]
		default:
			return nil, errors.New("a value that is not a function has arguments")
		}
		if err != nil {
			return nil, err
		}
	}
	return value, nil
}

// operand returns the value of an operand, a string or an int.
func (n *Input) operand(node parse.Node) (any, error) {
	switch node := node.(type) {
	case *parse.StringNode:
		return node.Text, nil
	case *parse.NumberNode:
		if node.IsInt && 0 <= node.Int64 && node.Int64 <= maxTemplateBytes {
			return int(node.Int64), nil
		}
	case *parse.PipeNode:
		return n.pipe(node)
	case *parse.IdentifierNode:
		if nameFunctions[node.Ident] == nil {
			return nil, errCondition
		}
		return nameFunctions[node.Ident](n, nil)
	case *parse.FieldNode:
		if len(node.Ident) == 1 && node.Ident[0] == "DisplayName" {
			return n.DisplayName, nil
		}
		if len(node.Ident) == 1 && node.Ident[0] == "RoleName" {
			return n.RoleName, nil
		}
	}
	return nil, fmt.Errorf("%s is not .DisplayName, .RoleName, a string or a small number", node)
}

var (
	errArguments = errors.New("a function has the wrong arguments")
	errCondition = errors.New("eq is supported only in a condition on .Type")
)

// numberAndText checks and returns the arguments that most functions take.
func numberAndText(args []any) (int, string, error) {
	if len(args) == 2 {
		n, isNumber := args[0].(int)
		text, isText := args[1].(string)
		if isNumber && isText {
			return n, text, nil
		}
	}
	return 0, "", errArguments
}

func nameTruncate(_ *Input, args []any) (string, error) {
	n, text, err := numberAndText(args)
	if err != nil {
		return "", err
	}
	return text[:min(n, len(text))], nil // plain left only ASCII
}

// nameTruncateHashed replaces the part that it cuts off by eight characters of its hash.
func nameTruncateHashed(_ *Input, args []any) (string, error) {
	n, text, err := numberAndText(args)
	if err != nil || n < 9 {
		return "", errArguments
	}
	if len(text) <= n {
		return text, nil
	}
	return text[:n-8] + hashed(text[n-8:])[:8], nil
}

func hashed(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

func mapped(f func(string) string) nameFunction {
	return func(_ *Input, args []any) (string, error) {
		if len(args) == 1 {
			if text, ok := args[0].(string); ok {
				return f(text), nil
			}
		}
		return "", errArguments
	}
}

func nameReplace(_ *Input, args []any) (string, error) {
	var texts [3]string
	if len(args) != len(texts) {
		return "", errArguments
	}
	for i, a := range args {
		text, ok := a.(string)
		if !ok {
			return "", errArguments
		}
		texts[i] = text
	}
	if replaced := strings.ReplaceAll(texts[2], texts[0], texts[1]); len(replaced) <= maxTemplateBytes {
		return replaced, nil
	}
	return "", errors.New("a replacement makes the name too long")
}

// namePrintf supports only %s, %v and %d, without widths.
func namePrintf(_ *Input, args []any) (string, error) {
	if len(args) == 0 {
		return "", errArguments
	}
	format, ok := args[0].(string)
	if !ok {
		return "", errArguments
	}
	values := args[1:]
	rest := strings.ReplaceAll(format, "%%", "")
	for _, verb := range []string{"%s", "%v", "%d"} {
		rest = strings.ReplaceAll(rest, verb, "\x00")
	}
	if strings.Contains(rest, "%") || strings.Count(rest, "\x00") != len(values) {
		return "", errors.New("printf takes %s, %v and %d, each with a value")
	}
	return fmt.Sprintf(format, values...), nil
}

// nameTimestamp takes a layout of Go's package time.
func nameTimestamp(n *Input, args []any) (string, error) {
	if len(args) == 1 {
		if layout, ok := args[0].(string); ok {
			return n.Now.UTC().Format(layout), nil
		}
	}
	return "", errArguments
}

// nameUUID returns a random UUID (version 4).
func nameUUID(n *Input, args []any) (string, error) {
	var id [16]byte
	if len(args) > 0 {
		return "", errArguments
	}
	if _, err := io.ReadFull(n.Random, id[:]); err != nil {
		return "", fmt.Errorf("generating a name: %w", err)
	}
	id[6], id[8] = id[6]&0x0f|0x40, id[8]&0x3f|0x80
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:]), nil
}

const nameLetters = "0123456789abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ"

func nameRandom(n *Input, args []any) (string, error) {
	count, ok := 0, false
	if len(args) == 1 {
		count, ok = args[0].(int)
	}
	if !ok || count < 1 || count > maxRandom {
		return "", fmt.Errorf("random takes a number from 1 to %d", maxRandom)
	}
	out := make([]byte, 0, count)
	for drawn := make([]byte, 1); len(out) < count; {
		if _, err := io.ReadFull(n.Random, drawn); err != nil {
			return "", fmt.Errorf("generating a name: %w", err)
		}
		if fair := 256 - 256%len(nameLetters); int(drawn[0]) < fair {
			out = append(out, nameLetters[int(drawn[0])%len(nameLetters)])
		}
	}
	return string(out), nil
}
