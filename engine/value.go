package engine

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/internal/format/duration"
	"github.com/conclave-secrets/conclave/internal/runtime/sliceops"
)

// Types for the fields of a request, beside string. They accept what clients have always sent. A command line
// sends every value as text, so numbers and booleans may come as strings, lists with commas, maps as k=v pairs,
// and durations as seconds or in words. They print as the plain JSON that readers expect.

// A Duration is a whole number of seconds, or text such as "90", "1h30m" or "2d".
type Duration time.Duration

// MaxDuration is the longest Duration that a client may send: 100 years.
const MaxDuration = 100 * 365 * 24 * time.Hour

// ParseDuration parses seconds, or a duration with a unit; "d" is 24 hours. The result is 0, also for empty text, or between a second and MaxDuration.
func ParseDuration(s string) (time.Duration, error) {
	if s = strings.TrimSpace(s); s == "" {
		return 0, nil
	}
	d, err := duration.Parse(s)
	switch {
	case errors.Is(err, duration.ErrRange) && s[0] == '-':
		return inRange(math.Inf(-1))
	case errors.Is(err, duration.ErrRange):
		return inRange(math.Inf(1))
	case err != nil:
		return 0, err
	}
	return inRange(float64(d))
}

func inRange(nanoseconds float64) (time.Duration, error) {
	switch {
	case math.IsNaN(nanoseconds):
		return 0, fmt.Errorf("is not a number")
	case nanoseconds < 0:
		return 0, fmt.Errorf("is negative")
	case nanoseconds > 0 && nanoseconds < float64(time.Second):
		return 0, fmt.Errorf("is shorter than a second") // rounded to 0 it would mean the default
	case nanoseconds > float64(MaxDuration):
		return 0, fmt.Errorf("is longer than 100 years")
	}
	return time.Duration(nanoseconds), nil
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *Duration) UnmarshalJSON(p []byte) error {
	text, err := scalar(p)
	if err != nil {
		return err
	}
	if f, ferr := strconv.ParseFloat(text, 64); ferr == nil && !strings.ContainsAny(text, "xX_") { // 1.5, 1e3
		v, err := inRange(f * float64(time.Second))
		*d = Duration(v.Truncate(time.Second))
		return err
	}
	v, err := ParseDuration(text)
	*d = Duration(v)
	return err
}

// MarshalJSON prints whole seconds.
func (d Duration) MarshalJSON() ([]byte, error) {
	return strconv.AppendInt(nil, int64(time.Duration(d)/time.Second), 10), nil
}

// Typed is a response with a SentDuration. Typed returns it with numbers of seconds, which gRPC needs.
type Typed interface{ Typed() any }

// A SentDuration is a Duration that is returned in the form in which it was sent, as some are in Vault. Terraform's provider
// sends 3600s, and panics if it gets a number back.
type SentDuration struct {
	Duration
	Sent string // "": a number of seconds
}

// UnmarshalJSON implements json.Unmarshaler.
func (d *SentDuration) UnmarshalJSON(p []byte) error {
	var text string
	if json.Unmarshal(p, &text) == nil && strings.TrimRight(text, "0123456789") != "" { // numbers come as text from gRPC
		d.Sent = text
	}
	return d.Duration.UnmarshalJSON(p)
}

// MarshalJSON implements json.Marshaler.
func (d SentDuration) MarshalJSON() ([]byte, error) {
	if d.Sent != "" {
		return json.Marshal(d.Sent)
	}
	return d.Duration.MarshalJSON()
}

// Set sets to to the last value that was sent, if any was.
func Set[T any](to *T, sent ...*T) {
	for _, v := range sent {
		if v != nil {
			*to = *v
		}
	}
}

// A Bool is true or false, as such or as text, or 1 or 0.
type Bool bool

// UnmarshalJSON implements json.Unmarshaler.
func (b *Bool) UnmarshalJSON(p []byte) error {
	text, err := scalar(p)
	if err != nil {
		return err
	}
	v, err := strconv.ParseBool(text)
	if err != nil {
		return fmt.Errorf("is neither true nor false")
	}
	*b = Bool(v)
	return nil
}

// An Int is a whole number, as such or as text.
type Int int64

// UnmarshalJSON implements json.Unmarshaler.
func (i *Int) UnmarshalJSON(p []byte) error {
	text, err := scalar(p)
	if err != nil {
		return err
	}
	v, err := strconv.ParseInt(text, 10, 64)
	if err != nil {
		return fmt.Errorf("is not a whole number, or does not fit in 64 bits")
	}
	*i = Int(v)
	return nil
}

// A Float is a number, as such or as text.
type Float float64

// UnmarshalJSON implements json.Unmarshaler.
func (f *Float) UnmarshalJSON(p []byte) error {
	text, err := scalar(p)
	if err != nil {
		return err
	}
	v, err := strconv.ParseFloat(text, 64)
	if err != nil || math.IsNaN(v) || math.IsInf(v, 0) {
		return fmt.Errorf("is not a number")
	}
	*f = Float(v)
	return nil
}

// A Text is a string; a number or a truth value becomes the text that was sent.
type Text string

// UnmarshalJSON implements json.Unmarshaler.
func (t *Text) UnmarshalJSON(p []byte) error {
	text, err := scalar(p)
	*t = Text(text)
	return err
}

// MaxElements limits the elements of each list, map and object in a request. Requests are read before the
// caller is known, and an element of two bytes takes a hundred in memory.
const MaxElements = 1 << 16

var errElements = fmt.Errorf("has more than %d elements", MaxElements)

// tooManyElements reports whether raw, JSON or text, may have too many elements. It counts commas, including those in
// strings, so it may be wrong about a long text but never misses a long list.
func tooManyElements(raw []byte) bool { return bytes.Count(raw, []byte(",")) >= MaxElements }

// Strings is a list, or text with commas between the elements, or text that is a JSON list. Empty elements are
// left out.
type Strings []string

var errQuoted = errors.New("has quotation marks around an element, which would be part of it: " +
	"put commas between elements and nothing around them, or send a list")

// UnmarshalJSON implements json.Unmarshaler.
func (s *Strings) UnmarshalJSON(p []byte) error {
	list, pasted, err := elements(p)
	*s = list
	if err == nil && pasted && slices.ContainsFunc(list, quoted) {
		return errQuoted
	}
	return err
}

// elements reads a list of texts. pasted says that it was text with commas.
func elements(p []byte) (all Strings, pasted bool, err error) {
	all = Strings{}
	if tooManyElements(p) {
		return all, false, errElements
	}
	if len(p) > 0 && p[0] != '[' {
		text, err := scalar(p)
		if err != nil {
			return all, false, fmt.Errorf("is not a list of strings")
		}
		text = strings.TrimSpace(text)
		if pasted = !strings.HasPrefix(text, "[") || !strings.HasSuffix(text, "]"); pasted {
			return append(all, sliceops.SplitCommas(text)...), true, nil
		}
		p = []byte(text)
	}
	var list []Text
	if err := json.Unmarshal(p, &list); err != nil {
		return all, false, fmt.Errorf("is not a list of strings")
	}
	for _, e := range list {
		if v := strings.TrimSpace(string(e)); v != "" {
			all = append(all, v)
		}
	}
	return all, false, nil
}

// quoted reports whether a text begins or ends with a quotation mark, which happens when someone copies it out
// of a list.
func quoted(text string) bool {
	const marks = "\"'`\u201c\u201d\u2018\u2019\u201e\u00ab\u00bb"
	first, _ := utf8.DecodeRuneInString(text)
	last, _ := utf8.DecodeLastRuneInString(text)
	return strings.ContainsRune(marks, first) || strings.ContainsRune(marks, last)
}

// MarshalJSON prints an array, never null.
func (s Strings) MarshalJSON() ([]byte, error) {
	if s == nil {
		return []byte("[]"), nil
	}
	return json.Marshal([]string(s))
}

// Ints is a list of whole numbers, or text with commas between.
type Ints []int64

// UnmarshalJSON implements json.Unmarshaler.
func (s *Ints) UnmarshalJSON(p []byte) error {
	var list Strings
	if err := list.UnmarshalJSON(p); err != nil {
		return fmt.Errorf("is not a list of whole numbers")
	}
	*s = Ints{}
	for _, e := range list {
		n, err := strconv.ParseInt(e, 10, 64)
		if err != nil {
			return fmt.Errorf("is not a list of whole numbers")
		}
		*s = append(*s, n)
	}
	return nil
}

// A Map is an object of strings, a list of such objects or of k=v pairs, or text with commas
// between such pairs.
type Map map[string]string

// UnmarshalJSON implements json.Unmarshaler.
func (m *Map) UnmarshalJSON(p []byte) error {
	*m = Map{}
	if tooManyElements(p) {
		return errElements
	}
	if text, err := scalar(p); err == nil {
		if inner := joinObjects([]byte(strings.TrimSpace(text))); bytes.HasPrefix(inner, []byte("{")) {
			p = inner // an object as text
		}
	}
	if p = joinObjects(p); len(p) > 0 && p[0] == '{' {
		object, err := distinct[Text](p)
		if errors.Is(err, errTwice) {
			return err
		}
		if err != nil {
			return fmt.Errorf("is not a map of strings")
		}
		for k, v := range object {
			(*m)[k] = string(v)
		}
		return nil
	}
	pairs, _, err := elements(p)
	if err != nil {
		return fmt.Errorf("is not a map of strings")
	}
	for _, pair := range pairs {
		k, v, ok := strings.Cut(pair, "=")
		if !ok {
			return fmt.Errorf("is not a map of strings: a pair has no =")
		}
		(*m)[strings.TrimSpace(k)] = strings.TrimSpace(v)
	}
	return nil
}

// joinObjects turns a list of objects into one object with all their members, and returns anything else unchanged. Vault accepts
// such a list for a map, because HCL's blocks become one.
func joinObjects(p []byte) []byte {
	var list []json.RawMessage
	if !bytes.HasPrefix(p, []byte("[")) || tooManyElements(p) || json.Unmarshal(p, &list) != nil {
		return p
	}
	var parts [][]byte
	for _, object := range list {
		if object[0] != '{' {
			return p
		}
		if inner := bytes.TrimSpace(object[1 : len(object)-1]); len(inner) > 0 {
			parts = append(parts, inner)
		}
	}
	return slices.Concat([]byte("{"), bytes.Join(parts, []byte(",")), []byte("}"))
}

// An Object is a JSON object whose values are kept as they were written: numbers
// do not pass through a float. It is what users store.
type Object map[string]json.RawMessage

// UnmarshalJSON implements json.Unmarshaler.
func (o *Object) UnmarshalJSON(p []byte) error {
	all, err := distinct[json.RawMessage](p)
	*o = all
	return err
}

// errTwice: JSON readers differ in which of two members with the same name they use, so a check could see
// another value than the one that is used.
var errTwice = errors.New("has a name twice")

// distinct reads an object and rejects two members with the same name.
func distinct[V any](p []byte) (all map[string]V, err error) {
	n := members(p)
	if n > MaxElements {
		return nil, errElements
	}
	if err := json.Unmarshal(p, &all); err != nil {
		return nil, err
	}
	if len(all) > 0 && len(all) < n {
		return nil, errTwice
	}
	return all, nil
}

// scalar returns the text of a JSON string, number or truth value; null is "".
func scalar(p []byte) (string, error) {
	p = bytes.TrimSpace(p)
	switch {
	case len(p) == 0 || bytes.Equal(p, []byte("null")):
		return "", nil
	case p[0] == '"':
		var s string
		if err := json.Unmarshal(p, &s); err != nil {
			return "", fmt.Errorf("is not a string")
		}
		return s, nil
	case p[0] == '{' || p[0] == '[':
		return "", fmt.Errorf("is an object or list, but must be a single value")
	}
	return string(p), nil
}
