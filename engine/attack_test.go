package engine_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
)

// Lists, maps and objects in a request are limited in their number of elements. Those within the limit are read normally.
func TestElementsAreBounded(t *testing.T) {
	members := func(n int) string {
		var b strings.Builder
		for i := range n {
			fmt.Fprintf(&b, ",%q:1", fmt.Sprint(i))
		}
		return "{" + strings.TrimPrefix(b.String(), ",") + "}"
	}
	values := func(n int) string { return "[" + strings.TrimSuffix(strings.Repeat("1,", n), ",") + "]" }
	text := func(n int) string { return `"` + strings.TrimSuffix(strings.Repeat("1,", n), ",") + `"` }
	pairs := func(n int) string { return `"` + strings.TrimSuffix(strings.Repeat("1=1,", n), ",") + `"` }
	for name, c := range map[string]struct {
		make func(n int) string
		into func() any
	}{
		"list":         {values, func() any { return new(engine.Strings) }},
		"text":         {text, func() any { return new(engine.Strings) }},
		"numbers":      {values, func() any { return new(engine.Ints) }},
		"map":          {members, func() any { return new(engine.Map) }},
		"pairs":        {pairs, func() any { return new(engine.Map) }},
		"object":       {members, func() any { return new(engine.Object) }},
		"inner object": {func(n int) string { return `{"a":` + members(n) + `}` }, func() any { return new(struct{ A engine.Object }) }},
	} {
		if err := json.Unmarshal([]byte(c.make(engine.MaxElements)), c.into()); err != nil {
			t.Errorf("%s of as many as there may be: %v", name, err)
		}
		if err := json.Unmarshal([]byte(c.make(engine.MaxElements+1)), c.into()); err == nil {
			t.Errorf("%s of one too many is read", name)
		}
	}
	// Commas that are no commas of the object do not count.
	object := `{"a":"` + strings.Repeat(`,\"`, engine.MaxElements) + `","b":[` + strings.Repeat("{},", engine.MaxElements) + `{}],"c":{"d":1}}`
	if o, err := engine.ParseBody([]byte(object)); err != nil || len(o) != 3 {
		t.Errorf("an object of three: %d, %v", len(o), err)
	}
	var invalid *engine.InvalidError
	if _, err := engine.ParseBody([]byte(members(engine.MaxElements + 1))); !errors.As(err, &invalid) || !strings.Contains(err.Error(), "65536") {
		t.Error(err)
	}
}

// The handler reports an invalid request, after authentication.
func TestExistenceOfNonsense(t *testing.T) {
	failing := func(err error) engine.Match {
		r := engine.WithExists(engine.NewRoute(engine.Route{Verb: engine.VerbWrite, Path: "a"}, func(*engine.Call, *struct{}) (*struct{}, error) { return nil, nil }),
			func(*engine.Call, *struct{}) (bool, error) { return false, err })
		m, _ := engine.CompileRoutes([]engine.Route{r}).Find(engine.VerbWrite, "a")
		return m
	}
	for _, nonsense := range []error{&engine.InvalidError{"x"}, &engine.PathError{"x"}, fmt.Errorf("in: %w", &engine.InvalidError{"x"})} {
		if creates, err := failing(nonsense).Creates(&engine.Call{}, &struct{}{}); err != nil || creates {
			t.Errorf("%v: creates %v, %v", nonsense, creates, err)
		}
	}
	broken := errors.New("the disk is gone")
	if _, err := failing(broken).Creates(&engine.Call{}, &struct{}{}); err != broken {
		t.Error(err)
	}
}
