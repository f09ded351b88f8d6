package destination

import (
	"cmp"
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"unicode"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/connection"
	"github.com/conclave-secrets/conclave/internal/connection/syncapi"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// A kind has the rules of a type of destination.
type kind struct {
	connection connection.Type
	target     *lazyregexp.Regexp // nil: it has none
	targetIs   string
	// perField destinations have an object for each field, and the others one for each secret.
	perField bool
	// spell turns a path into the destination's spelling, and name checks the result.
	spell    func(string) string
	name     *lazyregexp.Regexp
	maxName  int
	maxValue int // bytes
}

var kinds = map[string]kind{
	"aws-sm": {connection: connection.AWS, spell: replacing("/_+=.@-", '-', nil), maxName: 512, maxValue: 65536},
	"aws-ssm": {connection: connection.AWS, perField: true, maxName: 900, maxValue: 4096,
		spell: func(path string) string { return "/" + strings.TrimLeft(replacing("/_.-", '-', nil)(path), "/") }},
	"kubernetes": {connection: connection.Kubernetes, target: lazyregexp.New(`^[a-z0-9-]{1,63}$`), targetIs: "a namespace",
		spell: replacing(".-", '-', unicode.ToLower), name: lazyregexp.New(`^[a-z0-9](.*[a-z0-9])?$`), maxName: 253, maxValue: 1 << 20},
	"github": {connection: connection.GitHub, target: lazyregexp.New(`^[\w-]+/[\w.-]*\w[\w.-]*$`), targetIs: "OWNER/REPOSITORY",
		perField: true, spell: replacing("_", '_', unicode.ToUpper), name: lazyregexp.New(`^[A-Z_]`), maxName: 255, maxValue: 48 << 10},
	"gitlab": {connection: connection.GitLab, target: lazyregexp.New(`^\w[\w.-]*(/\w[\w.-]*)*$`), targetIs: "a project's path or ID",
		perField: true, spell: replacing("_", '_', unicode.ToUpper), maxName: 255, maxValue: 10_000},
	"webhook": {connection: connection.Webhook, spell: func(path string) string { return path }, maxName: 2048, maxValue: 1 << 20},
}

// replacing returns a function that keeps ASCII letters, digits and some signs, and replaces any other character.
func replacing(signs string, by rune, toCase func(rune) rune) func(string) string {
	return func(path string) string {
		return strings.Map(func(r rune) rune {
			switch {
			case r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune(signs, r):
				return by
			case toCase != nil:
				return toCase(r)
			}
			return r
		}, path)
	}
}

// MaxObjects limits the objects of one secret, whose records are written in one batch.
const MaxObjects = 100

var kubernetesKey = lazyregexp.New(`^[\w.-]{1,253}$`)

// Objects returns what a secret becomes at a place, sorted by name. below is its path below the source directory, or "" if it is
// the source itself, whose name is base. The error is an engine.InvalidError, if the destination cannot take it.
func Objects(p syncapi.Place, below, base string, fields map[string]string) (all []Object, err error) {
	k, path := kinds[p.Destination], cmp.Or(below, p.Name, base)
	names := slices.Sorted(maps.Keys(fields))
	switch {
	case len(fields) == 0:
	case !k.perField:
		if i := slices.IndexFunc(names, func(key string) bool { return !kubernetesKey.MatchString(key) }); i >= 0 && k.connection == connection.Kubernetes {
			return nil, invalid("the field %q cannot be a key of a Kubernetes Secret: rename it, or leave it out with fields", names[i])
		}
		all = []Object{{k.spell(p.Prefix + path), EncodeFields(fields)}}
	case len(fields) > MaxObjects:
		return nil, invalid("it has more than %d fields: split it, or select some with fields", MaxObjects)
	default:
		if path += "/"; below+p.Name == "" && k.connection != connection.AWS { // a variable is usually named after its field alone
			path = ""
		}
		for _, field := range names {
			all = append(all, Object{k.spell(p.Prefix + path + field), engine.Secret(fields[field])})
		}
	}
	slices.SortFunc(all, func(a, b Object) int { return cmp.Compare(a.Name, b.Name) })
	for i, o := range all {
		switch {
		case i > 0 && all[i-1].Name == o.Name:
			return nil, invalid("two of its fields would both be %s: rename one", o.Name)
		case len(o.Name) > k.maxName || k.name != nil && !k.name.MatchString(o.Name) || k.connection == connection.GitHub && strings.HasPrefix(o.Name, "GITHUB_"):
			return nil, invalid("%s does not allow the name %.300s: rename the secret, or use a prefix", p.Destination, o.Name)
		case len(o.Value) > k.maxValue:
			return nil, invalid("%s would have %d bytes, and %s takes at most %d", o.Name, len(o.Value), p.Destination, k.maxValue)
		case o.Value == "" && p.Destination == "aws-ssm":
			return nil, invalid("%s would be empty, which Parameter Store does not allow", o.Name)
		}
	}
	return all, nil
}

// EncodeFields returns the value of an Object with several fields.
func EncodeFields(fields map[string]string) engine.Secret {
	text, _ := engine.MarshalJSON(fields) // a map of strings always encodes
	return engine.Secret(text)
}

// DecodeFields is the inverse of EncodeFields.
func DecodeFields(value engine.Secret) (fields map[string]string, err error) {
	err = json.Unmarshal([]byte(value), &fields)
	return fields, err
}
