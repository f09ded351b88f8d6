package memo

import "testing"

func TestByTypeHasOneValueOfEachType(t *testing.T) {
	type count int
	var one, other ByType
	*Instance[int](&one) = 7
	if *Instance[int](&one) != 7 || *Instance[count](&one) != 0 || *Instance[int](&other) != 0 {
		t.Error("a value is lost, or shared with another type or owner")
	}
}
