package insight

import (
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
)

// EscapeName returns the name of an identity as part of an API path. A name that is no valid path, such as
// jwt/spiffe://example.org/web, is percent-encoded after its first slash, so that a policy for its auth method still matches.
func EscapeName(who string) string {
	if _, err := engine.ParsePath(who, 0); err == nil && !strings.Contains(who, "%") {
		return who
	}
	n := strings.Index(who, "/") + 1
	name := url.PathEscape(who[n:])
	if strings.Trim(name, ".") == "" {
		name = strings.ReplaceAll(name, ".", "%2E")
	}
	return strings.ReplaceAll(who[:n], "%", "%25") + name
}

// UnescapeName is the inverse of EscapeName. Text that EscapeName cannot have produced is a literal name.
func UnescapeName(text string) string {
	if who, err := url.PathUnescape(text); err == nil && EscapeName(who) == text {
		return who
	}
	return text
}
