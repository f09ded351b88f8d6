package jwt

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
)

// claims are the contents of a token whose signature was verified.
type claims map[string]any

// Defaults for a role that does not set them.
const (
	standardLeeway = 150 * time.Second
	standardSkew   = time.Minute
)

// at returns a claim by its name, or by a JSON pointer (RFC 6901) if the name starts with a slash. nil: there
// is none.
func (c claims) at(name string) any {
	if !strings.HasPrefix(name, "/") {
		return c[name]
	}
	var value any = map[string]any(c)
	for part := range strings.SplitSeq(name[1:], "/") {
		part = strings.ReplaceAll(strings.ReplaceAll(part, "~1", "/"), "~0", "~")
		switch v := value.(type) {
		case map[string]any:
			value = v[part]
		case []any:
			i, err := strconv.Atoi(part)
			if err != nil || i < 0 || i >= len(v) || strconv.Itoa(i) != part {
				return nil
			}
			value = v[i]
		default:
			return nil
		}
	}
	return value
}

// text returns a single value as text.
func text(value any) (string, bool) {
	switch v := value.(type) {
	case string:
		return v, true
	case json.Number:
		return plainNumber(v.String()), true
	case bool:
		return strconv.FormatBool(v), true
	}
	return "", false
}

// plainNumber returns one form for all ways to write a number: issuers write 19, 19.0 or 1.9e1. It does not
// change a number that has more digits than a float can hold.
func plainNumber(s string) string {
	f, err := strconv.ParseFloat(s, 64)
	if err != nil || math.Abs(f) > 1<<53 {
		return s
	}
	return strconv.FormatFloat(f, 'f', -1, 64)
}

// list returns a value, or a list of values, as texts. What has no text is left out.
func list(value any) (out []string) {
	for _, v := range many(value) {
		if s, ok := text(v); ok {
			out = append(out, s)
		}
	}
	return out
}

// many returns the values in a list, or the one value.
func many(value any) []any {
	if list, ok := value.([]any); ok {
		return list
	}
	return []any{value}
}

// timely returns why the token is not valid at now, or "". The token must have at least one of the three times;
// the others default to values derived from it.
func (c claims) timely(r *role, now time.Time) string {
	var at [3]time.Time
	for i, name := range []string{"iat", "nbf", "exp"} {
		value, sent := c[name]
		if !sent {
			continue
		}
		t, ok := date(value)
		if !ok {
			return "a time in the token is none"
		}
		at[i] = t
	}
	issued, start, end := at[0], at[1], at[2]
	if issued.IsZero() && start.IsZero() && end.IsZero() {
		return "the token says no time"
	}
	if end.IsZero() {
		end = issued
		if start.After(end) {
			end = start
		}
		end = end.Add(r.Expiration.or(standardLeeway))
	}
	if start.IsZero() {
		if start = issued; start.IsZero() {
			start = end.Add(-r.NotBefore.or(standardLeeway))
		}
	}
	skew := r.ClockSkew.or(standardSkew)
	switch {
	case !now.Before(end.Add(skew)):
		return "the token has expired"
	case now.Before(start.Add(-skew)):
		return "the token is not valid yet"
	case now.Before(issued.Add(-skew)):
		return "the token was issued in the future"
	}
	return ""
}

// date reads a NumericDate (RFC 7519, section 2).
func date(value any) (time.Time, bool) {
	n, ok := value.(json.Number)
	if !ok {
		return time.Time{}, false
	}
	f, err := n.Float64()
	if err != nil || f < 0 || f > 253402300799 { // the end of the year 9999
		return time.Time{}, false
	}
	whole, fraction := math.Modf(f)
	return time.Unix(int64(whole), int64(fraction*1e9)), true
}

// admitted returns why the role does not admit the token, or "".
func (c claims) admitted(r *role, issuer string) string {
	if issuer != "" && c["iss"] != issuer {
		return "the issuer is another"
	}
	if r.Subject != "" && c["sub"] != r.Subject {
		return "the subject is another"
	}
	audiences := list(c["aud"])
	switch {
	case c["aud"] != nil && len(r.Audiences) == 0:
		return "the token is for an audience, and the role binds none" // so it may be meant for another service
	case len(r.Audiences) > 0 && !slices.ContainsFunc(audiences, func(a string) bool { return slices.Contains(r.Audiences, a) }):
		return "the audience is another"
	}
	for name, want := range r.Claims {
		if !matches(c.at(name), want, r.ClaimsType == "glob") {
			return fmt.Sprintf("the claim %q is missing or has another value", name)
		}
	}
	return ""
}

// matches tells whether a value, or one in a list of values, is among the wanted ones.
func matches(value any, want engine.Strings, globs bool) bool {
	return slices.ContainsFunc(many(value), func(one any) bool {
		v, ok := text(one)
		_, isNumber := one.(json.Number)
		return ok && slices.ContainsFunc(want, func(w string) bool {
			return v == w || isNumber && v == plainNumber(w) || globs && engine.Glob(w, v)
		})
	})
}
