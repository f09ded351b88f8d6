// Package fieldlimit limits the size of a request's fields, for every transport. A field has a default limit by its type, unless
// its tag declares another. docs/reference/limits.md states them all.
package fieldlimit

import (
	"fmt"
	"reflect"
	"strconv"
	"strings"
	"unicode/utf8"
)

// Bytes is a limit. It prints as "4 KiB".
type Bytes int

// The default limits.
const (
	Text Bytes = 64 << 10  // a string, or any other single value
	List Bytes = 256 << 10 // a list, map or object, with everything in it
)

func (b Bytes) String() string {
	if b%(1<<20) == 0 {
		return fmt.Sprintf("%d MiB", b>>20)
	}
	return fmt.Sprintf("%d KiB", b>>10)
}

// Of returns the limit of a field: that of its tag, such as limit:"4KiB" or limit:"1MiB", or else the default for its type. It panics
// if the tag is invalid.
func Of(f reflect.StructField) Bytes {
	tag := f.Tag.Get("limit")
	if tag == "" {
		return Default(f.Type)
	}
	for unit, shift := range map[string]int{"KiB": 10, "MiB": 20} {
		if number, ok := strings.CutSuffix(tag, unit); ok {
			if n, err := strconv.Atoi(number); err == nil && n > 0 {
				return Bytes(n << shift)
			}
		}
	}
	panic(fmt.Sprintf("fieldlimit: field %s has the invalid limit %q", f.Name, tag))
}

// Default returns the limit of a field that declares none.
func Default(t reflect.Type) Bytes {
	switch t.Kind() {
	case reflect.Pointer:
		return Default(t.Elem())
	case reflect.Slice, reflect.Map, reflect.Struct:
		return List
	}
	return Text
}

// Exceeded is the message about a field that is larger than b.
func (b Bytes) Exceeded(field string) string {
	return fmt.Sprintf("the field %q is larger than its limit of %v: send a smaller value", field, b)
}

// Allows reports whether a valid JSON value is within the limit. Quotation marks and the space between values do not count, and an
// escape counts as the character that it stands for, so that the result does not depend on the client's encoder.
func (b Bytes) Allows(raw []byte) bool {
	if len(raw) <= int(b) {
		return true
	}
	size, quoted := 0, false
	for i := 0; i < len(raw) && size <= int(b); i++ {
		switch c := raw[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\' && i+5 < len(raw) && raw[i+1] == 'u':
			size += escapedLength(raw[i+2 : i+6])
			i += 5
		case c == '\\':
			size++
			i++
		case quoted || c > ' ':
			size++
		}
	}
	return size <= int(b)
}

// escapedLength returns the bytes that a UTF-16 code unit takes in UTF-8.
func escapedLength(hex []byte) int {
	if unit, err := strconv.ParseUint(string(hex), 16, 16); err == nil && utf8.ValidRune(rune(unit)) {
		return utf8.RuneLen(rune(unit))
	}
	return 2 // half a surrogate pair
}
