package sliceops

import (
	"reflect"
	"testing"
	"time"
)

// Nil and empty results differ, because callers encode them as JSON.
func TestOperations(t *testing.T) {
	type texts = []string
	for name, c := range map[string]struct{ got, want any }{
		"SortedSet":           {SortedSet(texts{"b", "a", "b"}), texts{"a", "b"}},
		"SortedSet, empty":    {SortedSet(texts{}), texts(nil)},
		"KeysOfEither":        {KeysOfEither(map[string]int{"b": 1, "c": 2}, map[string]bool{"a": true, "b": true}), texts{"a", "b", "c"}},
		"Remove":              {Remove(texts{"a", "b", "a"}, "a"), texts{"b"}},
		"Remove, last":        {Remove(texts{"a"}, "a"), texts{}},
		"RemoveAll":           {RemoveAll(texts{"a", "b", "c"}, texts{"c", "a"}), texts{"b"}},
		"AppendNew":           {AppendNew(texts{"a"}, "b"), texts{"a", "b"}},
		"AppendNew, present":  {AppendNew(texts{"a"}, "a"), texts{"a"}},
		"First":               {First(texts{"a", "b"}, 1), texts{"a"}},
		"First, short":        {First(texts{"a"}, 2), texts{"a"}},
		"Overlap":             {Overlap(texts{"a", "b"}, texts{"b", "c"}), true},
		"Overlap, disjoint":   {Overlap(texts{"a"}, texts{"b"}), false},
		"ContainsAll":         {ContainsAll(texts{"a", "b"}, texts{"b"}), true},
		"ContainsAll, fewer":  {ContainsAll(texts{"b"}, texts{"a", "b"}), false},
		"ContainsFold":        {ContainsFold(texts{"Ab"}, "aB"), true},
		"HasAnyPrefix":        {HasAnyPrefix("ab", texts{"b", "a"}), true},
		"HasAnyPrefix, short": {HasAnyPrefix("a", texts{"ab"}), false},
		"Strings":             {Strings([]time.Month{time.May}), texts{"May"}},
		"SplitCommas":         {SplitCommas(" a,,b c "), texts{"a", "b c"}},
		"SplitCommas, blank":  {SplitCommas(" , "), texts(nil)},
	} {
		if !reflect.DeepEqual(c.got, c.want) {
			t.Errorf("%s: got %#v, want %#v", name, c.got, c.want)
		}
	}
}
