package agent

import (
	"bytes"
	"cmp"
	"crypto/hmac"
	"crypto/md5"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"text/template"
	"time"

	"dario.cat/mergo"
	"github.com/Masterminds/sprig/v3"
	sockaddr "github.com/hashicorp/go-sockaddr/template"
	"github.com/pelletier/go-toml/v2"
	"go.yaml.in/yaml/v4"
)

// functions returns the stateless template functions, with consul-template's names and argument order.
func functions(env []string) template.FuncMap {
	lookUp := func(name string) (string, bool) {
		for _, variable := range slices.Backward(env) {
			if value, found := strings.CutPrefix(variable, name+"="); found {
				return value, true
			}
		}
		return "", false
	}
	return template.FuncMap{
		"env": func(name string) string { value, _ := lookUp(name); return value },
		"envOrDefault": func(name, otherwise string) string {
			if value, set := lookUp(name); set {
				return value
			}
			return otherwise
		},
		"mustEnv": func(name string) (string, error) {
			if value, _ := lookUp(name); value != "" {
				return value, nil
			}
			return "", safeError{fmt.Errorf("the variable %s is not set", name)}
		},
		"timestamp": timestamp,
		"sockaddr":  func(words ...string) (string, error) { return sockaddr.Parse("{{ " + strings.Join(words, " ") + " }}") },

		"base64Encode":    func(s string) string { return base64.StdEncoding.EncodeToString([]byte(s)) },
		"base64URLEncode": func(s string) string { return base64.URLEncoding.EncodeToString([]byte(s)) },
		"base64Decode":    func(s string) (string, error) { return asText(base64.StdEncoding.DecodeString(s)) },
		"base64URLDecode": func(s string) (string, error) { return asText(base64.URLEncoding.DecodeString(s)) },
		"sha256Hex":       func(s string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(s))) },
		"md5sum":          func(s string) string { return fmt.Sprintf("%x", md5.Sum([]byte(s))) },
		"hmacSHA256Hex":   hmacSHA256Hex,

		"toJSON":                toJSON("", true),
		"toJSONPretty":          toJSON("  ", true),
		"toUnescapedJSON":       toJSON("", false),
		"toUnescapedJSONPretty": toJSON("  ", false),
		"toYAML":                toYAML,
		"toTOML":                func(v any) (string, error) { return trimmed(toml.Marshal(withNumbers(v))) },
		"parseJSON":             parser(json.Unmarshal),
		"parseYAML":             parser(yaml.Unmarshal),
		"parseBool":             orZero(strconv.ParseBool),
		"parseInt":              orZero(func(s string) (int64, error) { return strconv.ParseInt(s, 10, 64) }),
		"parseUint":             orZero(func(s string) (uint64, error) { return strconv.ParseUint(s, 10, 64) }),
		"parseFloat":            orZero(func(s string) (float64, error) { return strconv.ParseFloat(s, 64) }),

		"toLower":    strings.ToLower,
		"toUpper":    strings.ToUpper,
		"toTitle":    toTitle,
		"trimSpace":  strings.TrimSpace,
		"trim":       func(set, s string) string { return strings.Trim(s, set) },
		"trimPrefix": func(prefix, s string) string { return strings.TrimPrefix(s, prefix) },
		"trimSuffix": func(suffix, s string) string { return strings.TrimSuffix(s, suffix) },
		"replaceAll": func(old, with, s string) string { return strings.ReplaceAll(s, old, with) },
		"join":       func(between string, parts []string) string { return strings.Join(parts, between) },
		"split":      split,
		"indent":     indent,
		"regexMatch": regexp.MatchString,
		"regexReplaceAll": func(pattern, with, s string) (string, error) {
			compiled, err := regexp.Compile(pattern)
			if err != nil {
				return "", err
			}
			return compiled.ReplaceAllString(s, with), nil
		},

		"splitToMap":           splitToMap,
		"explodeMap":           explodeMap,
		"mergeMap":             func(to, from map[string]any) (map[string]any, error) { return merge(to, from) },
		"mergeMapWithOverride": func(to, from map[string]any) (map[string]any, error) { return merge(to, from, mergo.WithOverride) },

		"containsAll":    func(members []any, all any) bool { return countIn(members, all) == len(members) },
		"containsAny":    func(members []any, all any) bool { return countIn(members, all) > 0 },
		"containsNone":   func(members []any, all any) bool { return countIn(members, all) == 0 },
		"containsNotAll": func(members []any, all any) bool { return countIn(members, all) < len(members) },

		"in":       in,
		"contains": func(member, all any) bool { return in(all, member) },
		"loop":     loop,
		"add":      arithmetic(func(a, b int64) int64 { return a + b }, func(a, b float64) float64 { return a + b }),
		"subtract": arithmetic(func(a, b int64) int64 { return a - b }, func(a, b float64) float64 { return a - b }),
		"multiply": arithmetic(func(a, b int64) int64 { return a * b }, func(a, b float64) float64 { return a * b }),
		"divide":   arithmetic(func(a, b int64) int64 { return a / b }, func(a, b float64) float64 { return a / b }),
		"modulo":   arithmetic(func(a, b int64) int64 { return a % b }, math.Mod),
		"minimum":  arithmetic(func(a, b int64) int64 { return min(a, b) }, math.Min),
		"maximum":  arithmetic(func(a, b int64) int64 { return max(a, b) }, math.Max),
	}
}

// sprigFunctions returns the part of Sprig that consul-template offers: nothing that reads the environment or the network.
func sprigFunctions() template.FuncMap {
	all := template.FuncMap{}
	for name, function := range sprig.HermeticTxtFuncMap() {
		all["sprig_"+name] = function
	}
	return all
}

// timestamp formats the current time in UTC: as RFC 3339, in a Go layout, or as "unix" seconds.
func timestamp(layout ...string) string {
	if layout = append(layout, time.RFC3339); layout[0] == "unix" {
		return strconv.FormatInt(time.Now().Unix(), 10)
	}
	return time.Now().UTC().Format(layout[0])
}

func hmacSHA256Hex(message, key string) string {
	mac := hmac.New(sha256.New, []byte(key))
	mac.Write([]byte(message))
	return fmt.Sprintf("%x", mac.Sum(nil))
}

func merge(to, from map[string]any, options ...func(*mergo.Config)) (map[string]any, error) {
	err := mergo.Map(&to, from, options...)
	return to, err
}

func asText(p []byte, err error) (string, error) { return string(p), err }

func trimmed(p []byte, err error) (string, error) { return string(bytes.TrimSpace(p)), err }

func toJSON(indent string, escape bool) func(any) (string, error) {
	return func(v any) (string, error) {
		var out bytes.Buffer
		encoder := json.NewEncoder(&out)
		encoder.SetIndent("", indent)
		encoder.SetEscapeHTML(escape)
		err := encoder.Encode(v)
		return trimmed(out.Bytes(), err)
	}
}

func toYAML(v any) (string, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	encoder.CompactSeqIndent()
	err := errors.Join(encoder.Encode(withNumbers(v)), encoder.Close())
	return trimmed(out.Bytes(), err)
}

// withNumbers converts each json.Number, which other formats would encode as a string.
func withNumbers(value any) any {
	switch v := value.(type) {
	case json.Number:
		if whole, err := v.Int64(); err == nil {
			return whole
		}
		if real, err := v.Float64(); err == nil {
			return real
		}
	case []any:
		out := make([]any, len(v))
		for i, member := range v {
			out[i] = withNumbers(member)
		}
		return out
	case map[string]any:
		out := make(map[string]any, len(v))
		for name, member := range v {
			out[name] = withNumbers(member)
		}
		return out
	}
	return value
}

func parser(unmarshal func([]byte, any) error) func(string) (any, error) {
	return func(s string) (v any, err error) {
		if s == "" {
			return map[string]any{}, nil
		}
		err = unmarshal([]byte(s), &v)
		return v, err
	}
}

// orZero wraps parse so that an empty string parses as zero.
func orZero[T any](parse func(string) (T, error)) func(string) (T, error) {
	return func(s string) (zero T, err error) {
		if s == "" {
			return zero, nil
		}
		return parse(s)
	}
}

var wordStart = regexp.MustCompile(`(^|[^\pL\pN_'])\pL`)

func toTitle(s string) string { return wordStart.ReplaceAllStringFunc(s, strings.ToTitle) }

func split(between, s string) []string {
	if s = strings.TrimSpace(s); s == "" {
		return []string{}
	}
	return strings.Split(s, between)
}

// indent indents all non-empty lines.
func indent(spaces int, s string) (string, error) {
	if spaces < 0 || spaces > 1000 {
		return "", safeError{errors.New("indent takes 0 to 1000 spaces")}
	}
	var out strings.Builder
	for line := range strings.Lines(s) {
		if line != "\n" {
			out.WriteString(strings.Repeat(" ", spaces))
		}
		out.WriteString(line)
	}
	return out.String(), nil
}

// in reports whether a list contains an element, or a string a substring.
func in(all, member any) bool {
	list := reflect.ValueOf(all)
	if part, isText := member.(string); isText && list.Kind() == reflect.String {
		return strings.Contains(list.String(), part)
	}
	for i := 0; list.Kind() == reflect.Slice && i < list.Len(); i++ {
		if reflect.DeepEqual(number(list.Index(i).Interface()), number(member)) {
			return true
		}
	}
	return false
}

func countIn(members []any, all any) (n int) {
	for _, member := range members {
		if in(all, member) {
			n++
		}
	}
	return n
}

const maxLoop = 100_000

// loop returns the integers in [0, n) for one argument, or in [a, b) for two. They may be given as strings.
func loop(args ...any) (all []int64, err error) {
	bounds := make([]int64, len(args))
	for i, arg := range args {
		if bounds[i], err = strconv.ParseInt(cmp.Or(fmt.Sprint(arg), "0"), 10, 64); err != nil {
			return nil, err
		}
	}
	if len(bounds) == 1 {
		bounds = []int64{0, bounds[0]}
	}
	if len(bounds) != 2 {
		return nil, safeError{errors.New("loop takes one number or two")}
	}
	for i := bounds[0]; i < bounds[1]; i++ {
		if all = append(all, i); len(all) > maxLoop {
			return nil, safeError{fmt.Errorf("a loop is limited to %d iterations", maxLoop)}
		}
	}
	return all, nil
}

// number converts any number to an int64 or a float64.
func number(v any) any {
	switch value := reflect.ValueOf(v); {
	case value.CanInt():
		return value.Int()
	case value.CanUint():
		return int64(value.Uint())
	}
	return withNumbers(v)
}

// arithmetic returns a function whose last argument is the left operand, to suit pipelines: 5 | subtract 2.
func arithmetic(whole func(a, b int64) int64, real func(a, b float64) float64) func(right, left any) (any, error) {
	return func(right, left any) (any, error) {
		a, b := reflect.ValueOf(number(left)), reflect.ValueOf(number(right))
		switch float := reflect.TypeFor[float64](); {
		case a.CanInt() && b.CanInt():
			return whole(a.Int(), b.Int()), nil // package template turns the panic of a division by zero into an error
		case (a.CanInt() || a.CanFloat()) && (b.CanInt() || b.CanFloat()):
			return real(a.Convert(float).Float(), b.Convert(float).Float()), nil
		}
		return nil, safeError{errors.New("arithmetic needs numbers; parseInt converts a string")}
	}
}
