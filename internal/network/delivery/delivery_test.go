package delivery

import (
	"strings"
	"testing"
)

// A node takes neither a malformed confirmation nor a host name that could forge a line of an alert.
func TestParseRequestDropsMalformedParts(t *testing.T) {
	for _, c := range []struct {
		host, inUse string
		want        Request
	}{
		{"web-1.example.com", "ab12 7", Request{Host: "web-1.example.com", InUse: Credential{"ab12", 7}}},
		{"web-1), admin (x", "ab12", Request{}},
		{"web\x1b[2Kdb", "ab12 -1", Request{}},
		{strings.Repeat("a", 65), "", Request{}},
	} {
		values := map[string][]string{hostKey: {c.host}, inUseKey: {c.inUse}}
		got := ParseRequest(func(key string) []string { return values[key] })
		if got.Host != c.want.Host || got.InUse != c.want.InUse {
			t.Errorf("%q, %q: got %+v, want %+v", c.host, c.inUse, *got, c.want)
		}
	}
}
