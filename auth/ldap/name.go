package ldap

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/unicode/norm"

	"github.com/conclave-secrets/conclave/engine"
)

// maxNameBytes bounds the name of a user or a group.
const maxNameBytes = 256

// lowerName returns a name in lower case. It keeps letters such as the Kelvin sign, whose lower case is that of another letter:
// otherwise such a name could impersonate another user.
func lowerName(name string) string {
	return strings.Map(func(r rune) rune {
		if lower := unicode.ToLower(r); unicode.ToUpper(lower) == r {
			return lower
		}
		return r
	}, name)
}

// usable reports whether a name is short enough and has only visible characters.
func usable(name string) bool {
	return name != "" && len(name) <= maxNameBytes && utf8.ValidString(name) && !strings.ContainsFunc(name, func(r rune) bool {
		return !unicode.IsGraphic(r) || unicode.In(r, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point)
	})
}

// canonicalName returns one form for all variants of a name that directories treat as equal (RFC 4518), except for case, or ""
// for an invalid name. The login uses this form, so that failures under all variants count towards one lockout.
func canonicalName(typed string) string {
	if !usable(typed) {
		return ""
	}
	name := strings.Join(strings.Fields(norm.NFKC.String(typed)), " ")
	if !usable(name) {
		return ""
	}
	return name
}

// checkRecordName rejects a name that can have no record.
func checkRecordName(what, name string) error {
	switch path, err := engine.ParsePath(name, maxNameBytes); {
	case err != nil || !usable(name):
		return engine.Invalid("%s", "the name of the "+what+" must have 1 to 256 bytes, no invisible character, and no empty part before or after a slash")
	case len(path) > 1 && what == "user":
		return engine.Invalid("the name of the user must have no slash")
	}
	return nil
}

// storedSlash replaces each slash in the name of a group's record, which is one path segment. It is part of the format. No name
// contains it, because it begins with an invisible character.
const storedSlash = "\u2060\u2215"

func encodeSlashes(name string) string { return strings.ReplaceAll(name, "/", storedSlash) }

func decodeSlashes(name string) string { return strings.ReplaceAll(name, storedSlash, "/") }

// foldRecordName is the FoldAt of engine.Records.
func foldRecordName(tx engine.Tx, what, name string) (string, error) {
	if err := checkRecordName(what, name); err != nil {
		return "", err
	}
	f, err := stored(tx)
	return encodeSlashes(f.recordName(name)), err
}
