package engine

import (
	"fmt"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Path is a checked name: its segments, outermost first. The path of a directory may be empty, which means the
// mount itself.
type Path []string

// MaxPathBytes is the longest path, in bytes, when no other limit is set.
const MaxPathBytes = 1024

// A PathError says why a path is invalid. It does not repeat the path, because names must not get into logs.
type PathError struct{ Why string }

func (e *PathError) Error() string { return "path " + e.Why }

// ParsePath checks the path of a secret or a lease: non-empty segments of
// printable UTF-8 between single slashes, none of them "." or "..", at most
// limit bytes (0: MaxPathBytes).
func ParsePath(s string, limit int) (Path, error) {
	if s == "" {
		return nil, &PathError{"is empty"}
	}
	return parse(s, limit)
}

// ParseDirectory checks the path of a directory: like ParsePath, but it may be
// empty and may end in a slash.
func ParseDirectory(s string, limit int) (Path, error) {
	if s = strings.TrimSuffix(s, "/"); s == "" {
		return nil, nil
	}
	return parse(s, limit)
}

func parse(s string, limit int) (Path, error) {
	if limit == 0 {
		limit = MaxPathBytes
	}
	if len(s) > limit {
		return nil, &PathError{fmt.Sprintf("of %d bytes is longer than %d", len(s), limit)}
	}
	if !utf8.ValidString(s) {
		return nil, &PathError{"is not valid UTF-8"}
	}
	segments := strings.Split(s, "/")
	for i, segment := range segments {
		if err := checkSegment(segment, i, len(segments)); err != nil {
			return nil, err
		}
	}
	return segments, nil
}

func checkSegment(s string, i, n int) error {
	switch {
	case s == "" && i == 0:
		return &PathError{"starts with a slash"}
	case s == "" && i == n-1:
		return &PathError{"ends with a slash"}
	case s == "":
		return &PathError{"has an empty segment"}
	case s == "." || s == "..":
		return &PathError{fmt.Sprintf("has the segment %q, which names no secret", s)}
	}
	for _, r := range s {
		if unicode.IsControl(r) || r == utf8.RuneError {
			return &PathError{fmt.Sprintf("has a control character in segment %d", i+1)}
		}
	}
	return nil
}

// String returns the path as text, for responses to callers who may read it. Never put it in logs or errors.
func (p Path) String() string { return strings.Join(p, "/") }

// MaxNameBytes bounds the name of a record.
const MaxNameBytes = 128

// CheckName accepts letters, digits, _, - and ., with neither of the last two at an end. what is the thing that has the name.
func CheckName(what, name string) error {
	word := func(c byte) bool {
		return 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || c == '_'
	}
	good := name != "" && len(name) <= MaxNameBytes
	for i := 0; good && i < len(name); i++ {
		good = word(name[i]) || i > 0 && i < len(name)-1 && (name[i] == '-' || name[i] == '.')
	}
	if good {
		return nil
	}
	return Invalid("the name of the %s must have 1 to %d letters, digits, _ - and ., with neither - nor . at its ends",
		what, MaxNameBytes)
}
