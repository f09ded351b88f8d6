// Package credential finds the passwords and keys among the fields of a secret. Rules, ages, duplicates and incidents all use this
// one definition, so that a setting such as LOG_LEVEL never counts and a password inside a URL always does.
//
// Start at Split.
package credential

import (
	"bytes"
	"encoding/json"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/dotenv"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/format/reference"
	"github.com/conclave-secrets/conclave/internal/secret/fieldname"
)

// A Value is a field of a secret, or a part of one.
type Value struct {
	Field string
	Name  string // the field and the path within it, such as db.password
	Key   string // the last name in that path
	Text  string // secret
	Kind  Kind
}

// Kind classifies a value.
type Kind uint8

// The kinds of values.
const (
	Setting  Kind = iota // such as a host or a user name
	Password             // also a token or an API key
	PrivateKey
)

// IsCredential reports whether the value grants access to something.
func (v Value) IsCredential() bool {
	return v.Kind != Setting && v.Text != "" && v.Text != "true" && v.Text != "false"
}

// MaxName is the maximum length of a nested name, in bytes.
const MaxName = 200

// Find returns the credentials among a secret's values.
func Find(secret map[string][]byte) []Value {
	return slices.DeleteFunc(Split(secret), func(v Value) bool { return !v.IsCredential() })
}

// Split returns a secret's values, sorted by field. It splits fields that contain JSON or a .env file, and reduces a URL or
// connection string to the passwords in it. Of a value with references, it returns only the credentials of its own.
func Split(secret map[string][]byte) []Value { return split(secret, false) }

// SplitAll is Split that also returns the other text around references.
func SplitAll(secret map[string][]byte) []Value { return split(secret, true) }

func split(secret map[string][]byte, aroundReferences bool) (all []Value) {
	for _, field := range slices.Sorted(maps.Keys(secret)) {
		own, refers := withoutReferences(secret[field])
		walk(field, field, parse(own), func(name, key, text string) {
			kind, texts := classify(key, text)
			for _, text := range texts {
				if v := (Value{field, name, key, text, kind}); !refers || aroundReferences || v.IsCredential() {
					all = append(all, v)
				}
			}
		})
	}
	return all
}

// withoutReferences removes the references from a value. The credentials that they stand for belong to other secrets.
func withoutReferences(value []byte) (own []byte, refers bool) {
	if !bytes.Contains(value, []byte("conclave:")) {
		return value, false
	}
	text, err := reference.ParseValue(string(value))
	if err != nil || text.References() == nil {
		return value, false
	}
	own, _ = text.Fill(func(reference.Reference) ([]byte, error) { return nil, nil })
	return own, true
}

func classify(key, text string) (Kind, []string) {
	if strings.Contains(text, "PRIVATE KEY-----") {
		return PrivateKey, []string{strings.TrimSpace(text)}
	}
	if passwords := embedded(text); passwords != nil {
		return Password, passwords
	}
	if key == "value" || fieldname.IsSecret(key) || isKeyName(key) {
		return Password, []string{strings.TrimRight(text, "\r\n")}
	}
	return Setting, []string{text}
}

var (
	keyName   = lazyregexp.New(`(?:(?:^|[^A-Za-z])(?i:key)|[a-z]Key)[_-]?[0-9]*$`)
	notSecret = lazyregexp.New(
		`(?i)public|publishable|(?:^|[^a-z])(?:pub|site|cache|partition|sort|range|routing|foreign|idempotency|object|project|row|shard|kms|password)[^a-z]?key`)
	userInfo  = lazyregexp.New(`://[^\s:/?#]*:([^\s/?#]*|[0-9]*[^\s0-9/?#@][^\s@]*)@|^[^\s:/]+:(\S*)@(?:tcp|unix)\(`)
	parameter = lazyregexp.New(
		`(?i)[?&;, ](?:password|passwd|pwd|(?:access_|auth_?)?token|api_?key|(?:client_)?secret|accountkey|sharedaccesskey|sig)=('[^']*'|"[^"]*"|[^\s&;]+)`)
)

// isKeyName accepts names such as STRIPE_KEY. The scanner does not, because most keys in source code are map keys.
func isKeyName(name string) bool {
	return strings.ContainsAny(name, "kK") && keyName.MatchString(name) && !notSecret.MatchString(name)
}

// maxConnectionString is the length above which a text is not searched for passwords.
const maxConnectionString = 16 << 10

// embedded returns the passwords in URLs and connection strings.
func embedded(text string) (passwords []string) {
	if len(text) > maxConnectionString {
		return nil
	}
	if strings.Contains(text, "@") {
		for _, m := range userInfo.FindAllStringSubmatch(text, -1) {
			passwords = append(passwords, m[1]+m[2])
		}
	}
	if strings.Contains(text, "=") && strings.ContainsAny(text, "?&;, ") {
		for _, m := range parameter.FindAllStringSubmatch(" "+text, -1) {
			passwords = append(passwords, strings.Trim(m[1], `'"`))
		}
	}
	for i, p := range passwords {
		if plain, err := url.PathUnescape(p); err == nil && strings.Contains(text, "://") {
			passwords[i] = plain
		}
	}
	return passwords
}

// parse returns a tree for JSON and for a .env file, and otherwise the text.
func parse(value []byte) any {
	trimmed := bytes.TrimSpace(bytes.TrimPrefix(value, []byte("\ufeff")))
	if len(trimmed) > 0 && (trimmed[0] == '{' || trimmed[0] == '[') && json.Valid(trimmed) {
		var tree any
		decoder := json.NewDecoder(bytes.NewReader(trimmed))
		decoder.UseNumber()
		if decoder.Decode(&tree) == nil {
			return tree
		}
	}
	if bytes.ContainsRune(trimmed, '\n') {
		if variables := parseEnv(trimmed); len(variables) > 0 {
			return variables
		}
	}
	return string(value)
}

// parseEnv returns nil unless every line is an assignment, a comment or empty.
func parseEnv(text []byte) map[string]any {
	entries, notes, err := dotenv.Parse(text)
	if err != nil || slices.ContainsFunc(notes, func(n dotenv.Note) bool { return n.Bare }) {
		return nil
	}
	variables := map[string]any{}
	for _, e := range entries {
		if e.Value == "=" { // the padding of base64
			return nil
		}
		variables[e.Name] = e.Value
	}
	return variables
}

func walk(name, key string, tree any, visit func(name, key, text string)) {
	name = clipped(name)
	switch tree := tree.(type) {
	case map[string]any:
		for _, member := range slices.Sorted(maps.Keys(tree)) {
			walk(name+"."+member, member, tree[member], visit)
		}
	case []any:
		for i, item := range tree {
			walk(name+"."+strconv.Itoa(i), key, item, visit)
		}
	case string:
		visit(name, key, tree)
	case json.Number:
		visit(name, key, string(tree))
	}
}
