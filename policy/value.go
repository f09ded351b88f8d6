package policy

import (
	"encoding/json"
	"math"
	"strconv"
	"strings"
)

// A numeral is a number in canonical form, so that equal numbers are equal strings: 1, 1.0 and 10e-1 are "1e0". Large numbers
// stay exact.
type numeral string

// maxExponent is the largest exponent that is treated as a number.
const maxExponent = 1 << 20

func parseNumeral(text string) (numeral, bool) {
	if !jsonNumber(text) {
		return "", false
	}
	mantissa, negative := strings.CutPrefix(text, "-")
	exponent := 0
	if i := strings.IndexAny(mantissa, "eE"); i >= 0 {
		var err error
		if exponent, err = strconv.Atoi(mantissa[i+1:]); err != nil || exponent > maxExponent || exponent < -maxExponent {
			return "", false
		}
		mantissa = mantissa[:i]
	}
	whole, fraction, _ := strings.Cut(mantissa, ".")
	exponent -= len(fraction)
	digits := strings.TrimLeft(whole+fraction, "0")
	short := strings.TrimRight(digits, "0")
	if short == "" {
		return "0e0", true
	}
	if negative {
		short = "-" + short
	}
	return numeral(short + "e" + strconv.Itoa(exponent+len(digits)-len(strings.TrimRight(digits, "0")))), true
}

// canonical turns a request's value into nil, bool, string, numeral, []any or map[string]any of these. It fails for types that
// JSON lacks: such a value is rejected wherever values are constrained.
func canonical(value any) (any, bool) {
	switch v := value.(type) {
	case nil, bool, string, numeral:
		return v, true
	case json.Number:
		return okNumeral(string(v))
	case float64:
		if math.IsNaN(v) || math.IsInf(v, 0) {
			return nil, false
		}
		return okNumeral(strconv.FormatFloat(v, 'g', -1, 64))
	case int:
		return okNumeral(strconv.Itoa(v))
	case int64:
		return okNumeral(strconv.FormatInt(v, 10))
	case uint64:
		return okNumeral(strconv.FormatUint(v, 10))
	case []string:
		list := make([]any, len(v))
		for i, s := range v {
			list[i] = s
		}
		return list, true
	case []any:
		list := make([]any, len(v))
		for i := range v {
			var ok bool
			if list[i], ok = canonical(v[i]); !ok {
				return nil, false
			}
		}
		return list, true
	case map[string]any:
		object := make(map[string]any, len(v))
		for key := range v {
			var ok bool
			if object[key], ok = canonical(v[key]); !ok {
				return nil, false
			}
		}
		return object, true
	}
	return nil, false
}

func okNumeral(text string) (any, bool) {
	n, ok := parseNumeral(text)
	return n, ok
}

// equal compares canonical values.
func equal(a, b any) bool {
	switch a := a.(type) {
	case []any:
		b, ok := b.([]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for i := range a {
			if !equal(a[i], b[i]) {
				return false
			}
		}
		return true
	case map[string]any:
		b, ok := b.(map[string]any)
		if !ok || len(a) != len(b) {
			return false
		}
		for key := range a {
			other, ok := b[key]
			if !ok || !equal(a[key], other) {
				return false
			}
		}
		return true
	}
	switch b.(type) {
	case []any, map[string]any:
		return false
	}
	return a == b
}

// glob matches a string against a policy value in which a leading or trailing * matches anything. A lone * is literal, as in
// Vault.
func glob(value, text string) bool {
	if len(value) < 2 {
		return value == text
	}
	tail, anyHead := strings.CutPrefix(value, "*")
	middle, anyTail := strings.CutSuffix(tail, "*")
	switch {
	case anyHead && anyTail:
		return strings.Contains(text, middle)
	case anyHead:
		return strings.HasSuffix(text, tail)
	case anyTail:
		return strings.HasPrefix(text, strings.TrimSuffix(value, "*"))
	}
	return value == text
}

// allows reports whether allowed_parameters permits a canonical value. A list is allowed as a whole, or element by element (Vault
// 1.21). A string with commas may be parsed as a list, so it is allowed if it is listed whole or if each of its parts is; a *
// does not match a comma.
func allows(listed []any, value any) bool {
	for _, l := range listed {
		if equal(l, value) {
			return true
		}
	}
	switch v := value.(type) {
	case string:
		for part := range strings.SplitSeq(v, ",") {
			if !allowsText(listed, strings.TrimSpace(part)) {
				return false
			}
		}
		return true
	case []any:
		for _, element := range v {
			if !allows(listed, element) {
				return false
			}
		}
		return len(v) > 0
	}
	return false
}

func allowsText(listed []any, text string) bool {
	for _, l := range listed {
		if l, ok := l.(string); ok && glob(l, text) {
			return true
		}
	}
	return false
}

// denies reports whether denied_parameters forbids a canonical value, one of its elements, or one of its comma-separated parts.
// Changing the type does not bypass it: a denied true also denies "true", "T" and 1, because handlers treat them alike.
func denies(listed []any, value any) bool {
	for _, l := range listed {
		if equal(l, value) || deniesScalar(l, value) {
			return true
		}
	}
	switch v := value.(type) {
	case string:
		if !strings.Contains(v, ",") {
			return false
		}
		for part := range strings.SplitSeq(v, ",") {
			if denies(listed, strings.TrimSpace(part)) {
				return true
			}
		}
	case []any:
		for _, element := range v {
			if denies(listed, element) {
				return true
			}
		}
	}
	return false
}

// deniesPolicyNames is denies for the other spellings of a list of policies, in a parameter such as policies or token_policies.
// Handlers ignore the case of these names, and accept a JSON list in a string.
func deniesPolicyNames(parameter string, listed []any, value any) bool {
	if !strings.HasSuffix(parameter, "policies") {
		return false
	}
	var list []any
	if text, ok := value.(string); ok && json.Unmarshal([]byte(strings.TrimSpace(text)), &list) == nil {
		value, _ = canonical(list) // it cannot fail for decoded JSON
	}
	return denies(loweredList(listed), loweredValue(value))
}

// loweredValue returns a canonical value with its strings in lower case.
func loweredValue(value any) any {
	switch v := value.(type) {
	case string:
		return lowered(v)
	case []any:
		return loweredList(v)
	}
	return value
}

func loweredList(values []any) []any {
	out := make([]any, len(values))
	for i, v := range values {
		out[i] = loweredValue(v)
	}
	return out
}

func deniesScalar(listed, value any) bool {
	text, ok := scalarText(value)
	if !ok {
		return false
	}
	switch l := listed.(type) {
	case string:
		if l == "*" || glob(l, text) || glob(l, strings.TrimSpace(text)) {
			return true
		}
		if l == "true" || l == "false" {
			return deniesScalar(l == "true", value)
		}
		number, isNumber := parseNumeral(l)
		return isNumber && sameNumber(number, value, text)
	case bool:
		meant, err := strconv.ParseBool(strings.ToLower(strings.TrimSpace(text)))
		return err == nil && meant == l
	case numeral:
		return sameNumber(l, value, text)
	}
	return false
}

func sameNumber(listed numeral, value any, text string) bool {
	if n, ok := value.(numeral); ok {
		return n == listed
	}
	n, ok := parseNumeral(strings.TrimSpace(text))
	return ok && n == listed
}

// scalarText formats a string, bool or number as a client would.
func scalarText(value any) (string, bool) {
	switch v := value.(type) {
	case string:
		return v, true
	case bool:
		return strconv.FormatBool(v), true
	case numeral:
		return v.decimal(), true
	}
	return "", false
}

// decimal formats a number without an exponent, unless it is too long.
func (n numeral) decimal() string {
	digits, exponentText, _ := strings.Cut(string(n), "e")
	exponent, err := strconv.Atoi(exponentText)
	digits, negative := strings.CutPrefix(digits, "-")
	if err != nil || exponent > 32 || exponent < -32 {
		return string(n)
	}
	if exponent >= 0 {
		digits += strings.Repeat("0", exponent)
	} else {
		digits = strings.Repeat("0", max(0, 1-exponent-len(digits))) + digits
		digits = digits[:len(digits)+exponent] + "." + digits[len(digits)+exponent:]
	}
	if negative {
		return "-" + digits
	}
	return digits
}
