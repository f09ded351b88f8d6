package fieldlimit

import "testing"

// The size of a value does not depend on how the client has encoded it.
func TestSizeIsThatOfTheDecodedValue(t *testing.T) {
	for raw, size := range map[string]Bytes{
		`"a b"`:                      3,
		`"\u003c\n\"\\"`:             4,
		`"é€😀"`:                      9,
		`"\u00e9\u20ac\ud83d\ude00"`: 9,
		"[ \"a\",\n  \"b\" ]":        5,
		`{"a": {"b": 12}}`:           10,
	} {
		if !size.Allows([]byte(raw)) || (size - 1).Allows([]byte(raw)) {
			t.Errorf("%s does not count as %d bytes", raw, int(size))
		}
	}
}
