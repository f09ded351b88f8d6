package auditlog

import (
	"slices"
	"testing"
)

func TestASilentNodeHasUnknownSinks(t *testing.T) {
	got := SinkQuery{}.Merge([]Reply[bool]{{Node{Name: "a"}, true}, {Node{Name: "b"}, false}, {Node{Name: "c", Error: "sealed"}, false}})
	if !slices.Equal(got.Without, []string{"b"}) || !slices.Equal(got.Unknown, []string{"c"}) {
		t.Errorf("got %+v", got)
	}
}
