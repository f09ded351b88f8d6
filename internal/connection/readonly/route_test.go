package readonly

import (
	"encoding/base64"
	"strings"
	"testing"
)

func TestCredentialIsMasked(t *testing.T) {
	const credential = "0123456789/abcdefghij+ABCDEFGHIJ/0123456"
	for _, around := range []string{"%", "a%", "ab%\n", "abc%de"} {
		text := strings.Replace(around, "%", credential, 1)
		r := Response{Body: []byte(base64.StdEncoding.EncodeToString([]byte(text)))}
		r.mask(credential)
		got, err := base64.StdEncoding.DecodeString(string(r.Body))
		if err != nil || !r.Masked || !strings.Contains(string(got), Mask) || strings.Contains(string(got), "abcdef") {
			t.Errorf("%q in base64: got %q, %v", around, got, err)
		}
	}
	r := Response{Body: []byte(credential + " " + strings.ReplaceAll(credential, "/", `\/`))}
	if r.mask(credential); strings.Trim(string(r.Body), "* ") != "" {
		t.Errorf("got %s", r.Body)
	}
}
