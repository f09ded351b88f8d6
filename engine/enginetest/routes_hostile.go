package enginetest

import (
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"net/url"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// hostileJSON returns values to try for any field of a body.
var hostileJSON = sync.OnceValue(func() []string {
	deep := func(open, shut string, n int) string {
		return strings.Repeat(open, n) + `"` + canary + `"` + strings.Repeat(shut, n)
	}
	out := []string{`null`, `true`, `0`, `-1`, `1`, `1.5`, `-0`, `1e400`, `9223372036854775807`, `9223372036854775808`, `-9223372036854775809`,
		`18446744073709551616`, `[]`, `{}`, `[null]`, `[[]]`, `["` + canary + `"]`, `[1,-1,"x"]`, `{"` + canary + `":null}`, `{"":{}}`,
		`{"cas":"` + canary + `"}`, `{"a":{"` + canary + `":[{}]}}`, `"\ud800` + canary + `"`, `{"x":"\udc00"}`,
		deep(`[`, `]`, 200), deep(`{"a":`, `}`, 200), deep(`[`, `]`, 5000), deep(`{"a":`, `}`, 5000),
		`[` + strings.Repeat(`1,`, 5000) + `1]`, `"` + strings.Repeat("x", 256<<10) + `"`}
	var many strings.Builder
	many.WriteString(`{"` + canary + `":"v"`)
	for i := range 2000 {
		fmt.Fprintf(&many, `,"k%d":"v"`, i)
	}
	out = append(out, many.String()+"}")
	for _, text := range hostileTexts {
		raw, err := json.Marshal(text)
		if err != nil {
			panic(err) // strings always marshal
		}
		out = append(out, string(raw))
	}
	return append(out, "\""+canary+"\xff\"")
})

// hostileAsks returns copies of a, each with one thing wrong: a segment of the path, a field of the body or the
// query, or the whole body.
func hostileAsks(a Ask, parameters []engine.Parameter, takesBody bool) iter.Seq[Ask] {
	return func(yield func(Ask) bool) {
		for b := range hostilePaths(a) {
			if !yield(b) {
				return
			}
		}
		names := []string{canary, ""}
		for _, p := range parameters {
			if !p.InPath {
				names = append(names, p.Name)
			}
		}
		if takesBody {
			names = append(names, strings.Repeat("n", 5000), "\u0000", "data", "ttl", "lease")
		}
		for b := range hostileFields(a, names) {
			if !yield(b) {
				return
			}
		}
		for _, body := range []string{"", "{}", "null"} {
			b := a
			b.Body = body
			if !yield(b) {
				return
			}
		}
	}
}

func hostilePaths(a Ask) iter.Seq[Ask] {
	return func(yield func(Ask) bool) {
		segments := strings.Split(a.Path, "/")
		for i := range segments {
			for _, text := range hostileTexts {
				own := slices.Clone(segments)
				own[i] = text
				b := a
				b.Path = strings.Join(own, "/")
				if !yield(b) {
					return
				}
			}
		}
		for _, path := range []string{"", "/", a.Path + "/", a.Path + "//", "/" + a.Path, a.Path + "/.."} {
			b := a
			b.Path = path
			if !yield(b) {
				return
			}
		}
	}
}

func hostileFields(a Ask, names []string) iter.Seq[Ask] {
	return func(yield func(Ask) bool) {
		in, err := a.input()
		if err != nil {
			panic(fmt.Sprintf("enginetest: body of an ask: %v", err)) // the test is wrong
		}
		for _, name := range names {
			for _, value := range hostileJSON() {
				body := engine.Object{}
				maps.Copy(body, in.Body)
				body[name] = json.RawMessage(value)
				b := a
				b.Body = encodeObject(body)
				if !yield(b) {
					return
				}
			}
			for _, text := range hostileTexts {
				b := a
				b.Query = maps.Clone(a.Query)
				if b.Query == nil {
					b.Query = url.Values{}
				}
				b.Query[name] = []string{text}
				if !yield(b) {
					return
				}
			}
		}
	}
}

// encodeObject writes an object without checking its values. json.Marshal would reject the invalid ones.
func encodeObject(o engine.Object) string {
	var out strings.Builder
	for i, name := range slices.Sorted(maps.Keys(o)) {
		quoted, err := json.Marshal(name)
		if err != nil {
			panic(err) // strings always marshal
		}
		if i > 0 {
			out.WriteByte(',')
		}
		fmt.Fprintf(&out, "%s:%s", quoted, o[name])
	}
	return "{" + out.String() + "}"
}

// hostile: whatever an ask contains, nothing panics, a read stages nothing, what is staged can be committed,
// and no error or warning repeats the ask. The short form tries a sample of the requests.
func (s *routeSuite) hostile(short bool) {
	o := s.run(&Probe{}, s.ask)
	if o.route == nil {
		return
	}
	if s.ask.Message != nil {
		for m := range hostileTo(s.ask.Message) {
			s.survives(Sending(m))
			if s.Failed() {
				return
			}
		}
		return
	}
	n := 0
	for a := range hostileAsks(s.ask, o.route.Parameters(), o.route.TakesBody()) {
		if n++; short && n%11 != 0 {
			continue
		}
		s.survives(a)
		if s.Failed() {
			return
		}
	}
}

func (s *routeSuite) survives(a Ask) {
	s.Helper()
	own := *s.harness
	own.store = s.store.Fork()
	o := (&routeSuite{s.T, &own, a}).run(&Probe{}, a)
	s.harmless(o, a)
	if o.err != nil && strings.Contains(o.err.Error(), canary) {
		s.Errorf("the error repeats what the request says: %v", o.err)
	}
	for _, w := range o.answer.Warnings {
		if strings.Contains(w, canary) {
			s.Errorf("a warning repeats what the request says: %v", w)
		}
	}
	if o.err == nil && o.route != nil {
		if err := o.tx.Commit(); err != nil {
			s.Errorf("%.200v: what was staged cannot be committed: %v", a, err)
		}
	}
}

// FuzzRoutes lets a fuzzer generate asks, beginning with the given ones. The table must answer each or reject
// it with an error that core can explain, and stage only what can be committed.
func FuzzRoutes(f *testing.F, b engine.Backend, o RouteOptions, asks ...Ask) {
	for _, a := range asks {
		f.Add(byte(a.Verb), a.Path, a.Query.Encode(), []byte(a.Body))
	}
	d := newHarness(f, b, o)
	f.Fuzz(func(t *testing.T, verb byte, path, query string, body []byte) {
		values, err := url.ParseQuery(query)
		if err != nil {
			return // the transport rejects it
		}
		a := Ask{Verb: engine.Verb(1 + verb%byte(engine.VerbScan)), Path: path, Query: values, Body: string(body)}
		own := *d
		own.store = d.store.Fork()
		s := own.serve(&Probe{}, a)
		if s.route == nil {
			return
		}
		(&routeSuite{t, &own, a}).harmless(s, a)
		if s.err != nil && len(path) > 24 && strings.Contains(s.err.Error(), path) {
			t.Errorf("%v: the error repeats the path: %v", a, s.err)
		}
		if s.err == nil {
			if err := s.tx.Commit(); err != nil {
				t.Errorf("%v: what was staged cannot be committed: %v", a, err)
			}
		}
	})
}
