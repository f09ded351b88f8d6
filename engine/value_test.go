package engine_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// The value forms that clients send, and how they are parsed.
func TestLenientValues(t *testing.T) {
	var (
		duration engine.Duration
		truth    engine.Bool
		number   engine.Int
		text     engine.Text
		list     engine.Strings
		numbers  engine.Ints
		pairs    engine.Map
	)
	for _, c := range []struct {
		sent string
		into any
		want any // nil: rejected
	}{
		{`3600`, &duration, engine.Duration(time.Hour)},
		{`"3600"`, &duration, engine.Duration(time.Hour)},
		{`"1h30m"`, &duration, engine.Duration(90 * time.Minute)},
		{`"2d"`, &duration, engine.Duration(48 * time.Hour)},
		{`""`, &duration, engine.Duration(0)},
		{`1.5`, &duration, engine.Duration(time.Second)},
		{`1e3`, &duration, engine.Duration(1000 * time.Second)},
		{`0.5`, &duration, nil},
		{`"500ms"`, &duration, nil},
		{`0`, &duration, engine.Duration(0)},
		{`-1`, &duration, nil},
		{`"-1h"`, &duration, nil},
		{`"soon"`, &duration, nil},
		{`"NaNd"`, &duration, nil},
		{`"NaN"`, &duration, nil},
		{`"Inf"`, &duration, nil},
		{`9223372036854775807`, &duration, nil},
		{`"99999999999h"`, &duration, nil},
		{`1e300`, &duration, nil},
		{`[1]`, &duration, nil},
		{`true`, &truth, engine.Bool(true)},
		{`"true"`, &truth, engine.Bool(true)},
		{`"0"`, &truth, engine.Bool(false)},
		{`1`, &truth, engine.Bool(true)},
		{`"perhaps"`, &truth, nil},
		{`7`, &number, engine.Int(7)},
		{`"7"`, &number, engine.Int(7)},
		{`7.5`, &number, nil},
		{`92233720368547758070`, &number, nil},
		{`{}`, &number, nil},
		{`"x"`, &text, engine.Text("x")},
		{`12`, &text, engine.Text("12")},
		{`["x"]`, &text, nil},
		{`["a", "b "]`, &list, engine.Strings{"a", "b"}},
		{`"a, b,,c"`, &list, engine.Strings{"a", "b", "c"}},
		{`""`, &list, engine.Strings{}},
		{`[1, "2"]`, &list, engine.Strings{"1", "2"}},
		{`"[\"admin\", \"ops\"]"`, &list, engine.Strings{"admin", "ops"}},
		{`"[\"admin\", ops]"`, &list, nil},
		{`"\"admin\",\"ops\""`, &list, nil},
		{`"'admin'"`, &list, nil},
		{`"“admin”"`, &list, nil},
		{`"it's,fine"`, &list, engine.Strings{"it's", "fine"}},
		{`["\"as it is\""]`, &list, engine.Strings{`"as it is"`}},
		{`"[1,2]"`, &numbers, engine.Ints{1, 2}},
		{`"{\"a\":\"b,c\"}"`, &pairs, engine.Map{"a": "b,c"}},
		{`{"a": "b", "a": "c"}`, &pairs, nil},
		{`"a=\"b\""`, &pairs, engine.Map{"a": `"b"`}},
		{`{"a": 1}`, &list, nil},
		{`[["a"]]`, &list, nil},
		{`["1", 2]`, &numbers, engine.Ints{1, 2}},
		{`"1,2"`, &numbers, engine.Ints{1, 2}},
		{`["one"]`, &numbers, nil},
		{`{"a": "b", "n": 1}`, &pairs, engine.Map{"a": "b", "n": "1"}},
		{`["a=b", "c = d"]`, &pairs, engine.Map{"a": "b", "c": "d"}},
		{`[{"a": ""}, { }, {"c": 1, "d": "e"}]`, &pairs, engine.Map{"a": "", "c": "1", "d": "e"}},
		{`"[{\"a\": \"b\"}]"`, &pairs, engine.Map{"a": "b"}},
		{`[]`, &pairs, engine.Map{}},
		{`[{"a": "b"}, {"a": "c"}]`, &pairs, nil},
		{`[{"a": "b"}, "c=d"]`, &pairs, nil},
		{`"a=b,c=d"`, &pairs, engine.Map{"a": "b", "c": "d"}},
		{`"ab"`, &pairs, nil},
		{`{"a": {}}`, &pairs, nil},
	} {
		err := json.Unmarshal([]byte(c.sent), c.into)
		got := reflect.ValueOf(c.into).Elem().Interface()
		switch {
		case (err != nil) != (c.want == nil):
			t.Errorf("%T from %s: got %v, error %v", c.into, c.sent, got, err)
		case err == nil && !reflect.DeepEqual(got, c.want):
			t.Errorf("%T from %s: got %v, want %v", c.into, c.sent, got, c.want)
		}
	}
}

// What values print is what readers of integers and arrays expect.
func TestValuesPrintPlainly(t *testing.T) {
	for want, v := range map[string]any{
		`90`: engine.Duration(90 * time.Second), `[]`: engine.Strings(nil), `["a"]`: engine.Strings{"a"}, `true`: engine.Bool(true), `7`: engine.Int(7),
	} {
		if got, err := json.Marshal(v); err != nil || string(got) != want {
			t.Errorf("%T prints %s, %v; want %s", v, got, err, want)
		}
	}
}

// The error of a value never repeats it: it may be a secret in the wrong field.
func TestErrorsQuoteNothing(t *testing.T) {
	for _, into := range []any{new(engine.Duration), new(engine.Bool), new(engine.Int), new(engine.Ints), new(engine.Map)} {
		for _, form := range []string{`"%s"`, `["%s"]`, `{"%s": []}`, `%s`} {
			if err := json.Unmarshal(fmt.Appendf(nil, form, "hunter2"), into); err != nil && strings.Contains(err.Error(), "hunter2") {
				t.Errorf("%T: %v", into, err)
			}
		}
	}
}

// Null empties a list, a map or a text. A number, a duration or a truth value stays, because 0 and false may mean that there is no limit. An
// empty parameter of an address says nothing.
func TestNull(t *testing.T) {
	type fields struct {
		List  *engine.Strings  `json:"list"`
		Map   *engine.Map      `json:"map"`
		Text  *engine.Text     `json:"text"`
		Int   *engine.Int      `json:"int"`
		Span  *engine.Duration `json:"span"`
		Truth *engine.Bool     `json:"truth"`
	}
	var got *fields
	routes := engine.CompileRoutes([]engine.Route{engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "x"}, func(_ *engine.Call, f *fields) (*struct{}, error) {
		got = f
		return nil, nil
	})})
	m, _ := routes.Find(engine.VerbWrite, "x")
	for name, in := range map[string]engine.Input{
		"null": {Body: engine.Object{"list": []byte("null"), "map": []byte("null"), "text": []byte("null"),
			"int": []byte("null"), "span": []byte("null"), "truth": []byte("null")}},
		"empty parameter": {Query: url.Values{"list": {""}, "map": {""}, "text": {""}, "int": {""}, "span": {""}, "truth": {""}}},
	} {
		request, err := m.Bind(in)
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		got = request.(*fields)
		emptied := got.List != nil && len(*got.List) == 0 && got.Map != nil && len(*got.Map) == 0 && got.Text != nil && *got.Text == ""
		if emptied != (name == "null") || got.Int != nil || got.Span != nil || got.Truth != nil {
			t.Errorf("%s: %+v", name, got)
		}
	}
}
