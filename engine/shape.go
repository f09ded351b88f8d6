package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"reflect"
	"slices"
	"sort"
	"strings"
	"sync"

	"github.com/conclave-secrets/conclave/internal/format/fieldlimit"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
	"github.com/conclave-secrets/conclave/internal/runtime/memo"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// A shape describes how a request's fields are bound.
type shape struct {
	of     reflect.Type
	fields []field
	never  []unsupportedField
	body   int // index of the field that takes the whole body; -1: none
}

type field struct {
	index []int
	name  string
	path  bool // a variable of the path, not a field of the body
	doc   string
	kind  reflect.Type
	limit fieldlimit.Bytes // 0 for a variable of the path, which is limited as a whole
}

// An unsupportedField is a field that Vault or OpenBao has and Conclave does not. If ignoring it would grant or reveal more than
// the caller intended, a request with it is rejected, and why says what to do instead. If ignoring it is harmless, why is empty.
type unsupportedField struct{ name, why string }

type shapeKey struct {
	request reflect.Type
	path    string
}

// shapes saves reading the same tags for each mount and each unsealing.
var shapes memo.Map[shapeKey, *shape]

// maxShapes is several times the number of built-in routes.
const maxShapes = 8192

// shapeOf returns the shape of a request at a path. Routes share it, so it must not be changed.
func shapeOf(t reflect.Type, path string) *shape {
	key := shapeKey{t, path}
	s, known := shapes.Find(key)
	if !known {
		s = readShape(t, path)
		shapes.Keep(key, s, maxShapes)
	}
	return s
}

// readShape reads the tags of a request. It panics if they are invalid. That is a programming error, and shows at startup.
func readShape(t reflect.Type, path string) *shape {
	s := &shape{of: t, body: -1}
	if t.Kind() != reflect.Struct {
		panic(fmt.Sprintf("engine: request %v is not a struct", t))
	}
	s.add(t, nil)
	s.fields = slices.DeleteFunc(s.fields, func(f field) bool {
		return f.path && t.FieldByIndex(f.index).Tag.Get("optional") != "" && !strings.Contains(path, "{"+f.name+"}")
	})
	bound := map[string]bool{}
	for _, f := range s.fields {
		if f.path {
			bound[f.name] = true
		}
	}
	for segment := range strings.SplitSeq(path, "/") {
		if name, ok := Variable(segment); ok && !bound[name] {
			panic(fmt.Sprintf("engine: path %s: request %v has no field for {%s}", path, t, name))
		}
	}
	return s
}

func (s *shape) add(t reflect.Type, at []int) {
	for i := range t.NumField() {
		f := t.Field(i)
		index := append(slices.Clone(at), i)
		switch {
		case f.Type.Kind() == reflect.Struct && (f.Anonymous || f.Name == "_" && f.Tag == ""):
			s.add(f.Type, index)
		case f.Tag.Get("body") != "":
			if f.Type != reflect.TypeFor[Object]() || len(at) > 0 {
				panic(fmt.Sprintf("engine: request %v: the body must be an Object at the top", t))
			}
			s.body = i
		case f.Tag.Get("path") != "":
			s.fields = append(s.fields, field{index, f.Tag.Get("path"), true, f.Tag.Get("doc"), f.Type, 0})
		case f.Tag.Get("refuse") != "":
			s.never = append(s.never, unsupportedField{f.Tag.Get("refuse"), f.Tag.Get("why")})
		case f.Tag.Get("accept") != "":
			for name := range strings.SplitSeq(f.Tag.Get("accept"), ",") {
				s.never = append(s.never, unsupportedField{name: name})
			}
		case f.Tag.Get("json") != "":
			name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
			s.fields = append(s.fields, field{index, name, false, f.Tag.Get("doc"), f.Type, fieldlimit.Of(f)})
		case f.IsExported():
			panic(fmt.Sprintf("engine: request %v: field %s has no tag", t, f.Name))
		}
	}
}

// Variable returns the name in a segment {name}, {name...} or {name*} of a route's path. ok is false for a
// literal segment.
func Variable(segment string) (string, bool) {
	inner, ok := strings.CutPrefix(segment, "{")
	if !ok {
		return "", false
	}
	inner = strings.TrimSuffix(inner, "}")
	return strings.TrimRight(inner, ".*"), true
}

// Input is a request without its path.
type Input struct {
	Body  Object     // nil: there was none
	Query url.Values // parameters that stand for fields of the body
	// Lenient is for clients whose requests their users cannot change. A mistyped name then fails the request only if ignoring it
	// could admit more, and otherwise gets a warning.
	Lenient bool
}

// bind builds the route's request. A field that is not sent stays zero. An unknown one is ignored, because Vault clients rely on
// that; see Ignored. The error is an InvalidError that names the field but never its value.
func (s *shape) bind(variables map[string]string, in Input, typos []typo) (any, error) {
	for _, f := range s.never {
		if raw, sent := in.Body[f.name]; f.why != "" && (sent && !nothing(raw) || len(in.Query[f.name]) > 0) {
			return nil, &InvalidError{fmt.Sprintf("the field %q is not supported: %s", f.name, f.why)}
		}
	}
	for _, t := range typos {
		if !in.Lenient || t.restricts(in.Body[t.sent]) {
			return nil, &InvalidError{t.String()}
		}
	}
	v := reflect.New(s.of)
	for _, f := range s.fields {
		to := v.Elem().FieldByIndex(f.index)
		var raw json.RawMessage
		if f.path {
			to.SetString(variables[f.name])
			continue
		}
		if sent, ok := in.Body[f.name]; ok {
			raw = sent
		} else if sent := in.Query[f.name]; len(sent) > 0 && (len(sent) > 1 || sent[0] != "") { // an empty parameter says nothing
			var value any = sent // a parameter that is sent several times is a list
			if len(sent) == 1 {
				value = sent[0]
			}
			text, err := json.Marshal(value)
			if err != nil {
				return nil, fmt.Errorf("reading a parameter: %w", err)
			}
			raw = text
		} else {
			continue
		}
		if string(raw) == "null" {
			empty(to)
			continue
		}
		if !f.limit.Allows(raw) {
			return nil, &InvalidError{f.limit.Exceeded(f.name)}
		}
		if isSettingsMap(f.kind) {
			raw = joinObjects(raw)
		}
		if err := json.Unmarshal(raw, to.Addr().Interface()); err != nil {
			return nil, &InvalidError{fmt.Sprintf("the field %q %s", f.name, problem(err))}
		}
	}
	if s.body >= 0 {
		v.Elem().Field(s.body).Set(reflect.ValueOf(in.Body))
	}
	return v.Interface(), nil
}

// isSettingsMap reports whether a field is a map, except an Object, which is kept as it was written.
func isSettingsMap(t reflect.Type) bool {
	if t.Kind() == reflect.Pointer {
		t = t.Elem()
	}
	return t.Kind() == reflect.Map && t != reflect.TypeFor[Object]()
}

// empty binds null. For a list, map or string, null clears the stored value: otherwise a caller would believe that policies are
// removed when they are not. A number, duration or boolean stays unchanged, because 0 and false often mean no limit.
func empty(field reflect.Value) {
	if field.Kind() != reflect.Pointer {
		return // it is empty already
	}
	switch of := field.Type().Elem(); of.Kind() {
	case reflect.Slice, reflect.Map, reflect.String:
		field.Set(reflect.New(of))
	}
}

// nothing reports whether a value is empty. Many clients send all the fields that they know.
func nothing(raw json.RawMessage) bool {
	return slices.Contains([]string{"null", "false", "0", "{}", "[]", `""`, `"false"`, `"0"`}, string(raw))
}

// Limits for unknown names in a warning.
const (
	shownNames = 10
	shownName  = 40 // bytes
)

// unknown returns the names of unknown fields in a body, sorted.
func (s *shape) unknown(body Object) (names []string) {
	if s.body >= 0 {
		return nil
	}
	for name := range body {
		if !slices.ContainsFunc(s.fields, func(f field) bool { return f.name == name }) &&
			!slices.ContainsFunc(s.never, func(f unsupportedField) bool { return f.name == name }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// problem returns what is wrong with a field, without its value, which the errors of encoding/json may quote.
func problem(err error) string {
	switch err := err.(type) {
	case *json.UnmarshalTypeError:
		return "cannot be a JSON " + strings.Fields(err.Value)[0]
	case *json.SyntaxError:
		return "is not valid JSON"
	}
	return err.Error() // of the types in value.go, which quote nothing
}

// Routes is the table of a mount, compiled for matching.
type Routes struct {
	routes    []compiled
	renamed   []compiled // see Proper
	byMethod  map[string][]methodRoute
	nonSecret func() map[string]bool // see MayShow; computed on first use, because it reflects on every route
}

type compiled struct {
	Route
	segments []string
}

// CompileRoutes prepares a table. If several routes match a path, the one with more literal segments, from the
// left, wins. Stray routes come last.
func CompileRoutes(routes []Route) *Routes {
	t := &Routes{byMethod: byMethod(routes)}
	t.nonSecret = sync.OnceValue(func() map[string]bool { return nonSecretFields(routes) })
	for _, r := range routes {
		if r.serve == nil && len(r.methods) == 0 {
			panic("engine: route " + r.Path + " was made neither with NewRoute nor with WithMethod")
		}
		if r.serve != nil {
			t.routes = append(t.routes, compiled{r, strings.Split(r.Path, "/")})
		}
	}
	sort.SliceStable(t.routes, func(i, j int) bool {
		if a, b := t.routes[i].Stray, t.routes[j].Stray; a != b {
			return b
		}
		return before(t.routes[i].segments, t.routes[j].segments)
	})
	t.renamed = renamedOf(t.routes)
	return t
}

// before puts literal segments before variables, and variables for one segment before those for the rest.
func before(a, b []string) bool {
	rank := func(s []string, i int) int {
		switch {
		case i >= len(s):
			return 3
		case !strings.HasPrefix(s[i], "{"):
			return 0
		case strings.ContainsAny(s[i], ".*"):
			return 2
		}
		return 1
	}
	for i := range max(len(a), len(b)) {
		if x, y := rank(a, i), rank(b, i); x != y {
			return x < y
		}
	}
	return false
}

// A Match is the route for a path.
type Match struct {
	Route     *Route
	method    *method // set for a message; nil: the request is JSON
	variables map[string]string
	unknown   []string // see Ignored; from Bind on
	typos     []typo   // likewise
}

// Find returns the route for a verb on a path relative to the mount. If none has this verb, Route is nil, and
// ok reports whether a route has the path with another verb.
func (t *Routes) Find(verb Verb, path string) (m Match, ok bool) {
	segments := strings.Split(strings.TrimSuffix(path, "/"), "/")
	taken := false // a route that is not stray has the path
	for i := range t.routes {
		r := &t.routes[i]
		if r.Stray && !taken {
			taken = verb.Lists() && t.holds(segments)
		}
		if r.Stray && taken {
			break // stray routes come last
		}
		variables, fits := match(r.segments, segments)
		if !fits {
			continue
		}
		if r.Verb == verb {
			return Match{Route: &r.Route, variables: variables}, true
		}
		ok, taken = true, !r.Stray
	}
	return Match{}, ok || taken
}

// holds reports whether routes have paths in a directory. The directory itself may have no route.
func (t *Routes) holds(dir []string) bool {
	inside := append(slices.Clone(dir), "x")
	return slices.ContainsFunc(t.routes, func(r compiled) bool {
		_, fits := match(r.segments, inside)
		return fits && !r.Stray
	})
}

// At lists the routes that have a path, whatever their verbs, for help.
func (t *Routes) At(path string) []Route {
	segments := strings.Split(strings.TrimSuffix(path, "/"), "/")
	var at []Route
	for i := range t.routes {
		if _, fits := match(t.routes[i].segments, segments); fits && !t.routes[i].Stray {
			at = append(at, t.routes[i].Route)
		}
	}
	return at
}

// All lists the routes, for help and OpenAPI.
func (t *Routes) All() []Route {
	all := make([]Route, len(t.routes))
	for i := range t.routes {
		all[i] = t.routes[i].Route
	}
	return all
}

func match(pattern, path []string) (map[string]string, bool) {
	var variables map[string]string
	set := func(name, value string) {
		if variables == nil {
			variables = map[string]string{}
		}
		variables[name] = value
	}
	for i, p := range pattern {
		name, isVariable := Variable(p)
		switch {
		case isVariable && strings.HasSuffix(p, "...}"), isVariable && strings.HasSuffix(p, "*}"):
			end := pattern[i+1:] // literal segments may follow
			if len(path) < i+len(end) || !slices.Equal(path[len(path)-len(end):], end) {
				return nil, false
			}
			rest := strings.Join(path[i:len(path)-len(end)], "/")
			if rest == "" && strings.HasSuffix(p, "...}") {
				return nil, false
			}
			set(name, rest)
			return variables, true
		case i >= len(path):
			return nil, false
		case isVariable:
			if path[i] == "" {
				return nil, false
			}
			set(name, path[i])
		case p != path[i]:
			return nil, false
		}
	}
	return variables, len(path) == len(pattern)
}

// Bind makes the request for the route's handler.
func (m *Match) Bind(in Input) (any, error) {
	m.unknown = m.Route.request.unknown(in.Body)
	m.typos = m.Route.request.typos(m.unknown, in.Query)
	return m.Route.request.bind(m.variables, in, m.typos)
}

// Ignored returns a warning about unknown fields in the bound body, because a mistyped field would silently
// have its default. The text is Vault's, so that people find it when they search.
func (m Match) Ignored() (warnings []string) {
	if m.Route == nil || m.Route.Stray {
		return nil
	}
	for _, t := range sliceops.First(m.typos, shownNames) {
		warnings = append(warnings, t.String())
	}
	if len(m.unknown) == 0 {
		return warnings
	}
	var names []string
	for _, name := range sliceops.First(m.unknown, shownNames) {
		names = append(names, humanize.Clip(name, shownName+len("…")))
	}
	more := ""
	if n := len(m.unknown) - shownNames; n > 0 {
		more = fmt.Sprintf(" and %d more", n)
	}
	return append([]string{fmt.Sprintf("Endpoint ignored these unrecognized parameters: %v%s", names, more)}, warnings...)
}

// Creates reports whether a write would create something. It runs before the policy check. For an invalid request it returns
// false, so that only callers who may write see the handler's error.
func (m Match) Creates(c *Call, request any) (bool, error) {
	ask := m.Route.exists
	if m.method != nil {
		ask = m.method.exists
	}
	if ask == nil {
		return false, nil
	}
	exists, err := ask(c, request)
	var (
		invalid *InvalidError
		path    *PathError
	)
	if errors.As(err, &invalid) || errors.As(err, &path) {
		return false, nil
	}
	return !exists, err
}

// Serve runs the handler once.
func (m Match) Serve(c *Call, request any) (Answer, error) {
	serve := m.Route.serve
	if m.method != nil {
		serve = m.method.serve
	}
	return c.Run(func() (any, error) {
		data, err := serve(c, request)
		if raw, is := data.(*Raw); is && err == nil {
			return raw.settle(m.Route, c)
		}
		return data, err
	})
}

// Run runs a function that uses the call like a handler, and returns its response.
func (c *Call) Run(handle func() (data any, err error)) (Answer, error) {
	c.answer = Answer{}
	data, err := handle()
	if err != nil {
		return Answer{}, err
	}
	c.answer.Data = data
	return c.answer, nil
}
