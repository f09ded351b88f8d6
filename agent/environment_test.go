package agent

import (
	"strings"
	"testing"
)

func TestToDotenv(t *testing.T) {
	const steering = `sprig_dict "B" "two words" "NODE_OPTIONS" (env "WORD")`
	if text, err := once(t, Template{Contents: `{{ ` + steering + ` | toDotenv "NODE_OPTIONS" }}`}); err != nil || text != "B='two words'\nNODE_OPTIONS=s3cret\n" {
		t.Errorf("%q, %v", text, err)
	}
	if text, err := once(t, Template{Contents: `{{ ` + steering + ` | toDotenv "PATH" }}`}); err != nil || text != "B='two words'\n" {
		t.Errorf("without permission for NODE_OPTIONS: got %q, %v", text, err)
	}
	for contents, want := range map[string]string{
		`sprig_dict "A" (base64Decode "/wA=") | toDotenv`:   "A is not text",
		`sprig_dict (print (env "WORD") "=") "" | toDotenv`: "not a valid variable name",
		`env "WORD" | toDotenv`:                             "takes a map",
		`environment "shop"`:                                "PROJECT/ENVIRONMENT",
	} {
		text, err := once(t, Template{Contents: "{{ " + contents + " }}"})
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") || text != "old" {
			t.Errorf("%s: the file has %q after %v, want the old text and %q", contents, text, err, want)
		}
	}
}
