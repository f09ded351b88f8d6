package yamlerror

import (
	"strings"
	"testing"

	"go.yaml.in/yaml/v4"
)

func TestErrorHasTheLineAndNoValue(t *testing.T) {
	for text, line := range map[string]int{
		"a: 1\nb: *s3cret\n":             2,
		"a: 1\nb: 's3cret\nc: 2\nd: 3\n": 2,
		"a: 1\nb: [s3cret\nc: 2\nd: 3\n": 2,
		"a: 1\nb: 2\n- s3cret\n":         3,
		"a: 1\nb: 2\n\tc: s3cret\n":      3,
		"a: s3cret: 1\n":                 1,
		"a: 1\nb: @s3cret\n":             2,
	} {
		err := yaml.Unmarshal([]byte(text), new(yaml.Node))
		if err == nil {
			t.Fatalf("%q is accepted", text)
		}
		if got := Of(err); got.Line != line || strings.Contains(got.Message, "s3cret") {
			t.Errorf("%q gives %+v, want line %d", text, got, line)
		}
	}
}
