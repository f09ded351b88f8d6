// Package errtext makes a provider's error messages safe to show. A message usually names the missing permission or the broken rule, but it
// may also quote the request, with its values and its credential.
//
// Start at Redact. Transport applies it below an SDK.
package errtext

import (
	"encoding/base64"
	"encoding/json"
	"net/url"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

const (
	// maxLength limits a message, in bytes.
	maxLength = 400
	// overlap is how many consecutive bytes a word must share with a secret, because a provider may quote only a part of one.
	overlap  = 6
	redacted = "[redacted]"
)

// Redact returns a message as one short line, without the words that repeat a part of a secret or look like a key. A secret may be a JSON
// document, whose values then count, or base64.
func Redact(message string, secrets ...string) string {
	var all []string
	for _, s := range secrets {
		all = expand(all, s, 0)
	}
	var words []string
	length := 0
	for word := range strings.FieldsFuncSeq(strings.ToValidUTF8(message, " "), func(r rune) bool { return unicode.IsSpace(r) || !unicode.IsPrint(r) }) {
		if length += len(word) + 1; length > maxLength {
			words = append(words, "…")
			break
		}
		if looksLikeKey(word) || repeatsAny(word, all) {
			word = redacted
		}
		if word != redacted || len(words) == 0 || words[len(words)-1] != redacted {
			words = append(words, word)
		}
	}
	return strings.Join(words, " ")
}

// expand appends the forms in which a provider may quote a secret.
func expand(all []string, secret string, depth int) []string {
	var document any
	if depth < 4 && strings.ContainsAny(secret, "{[") && json.Unmarshal([]byte(secret), &document) == nil {
		eachString(document, func(s string) string { all = expand(all, s, depth+1); return s })
		if depth == 0 { // the request's own field names are no secret
			return all
		}
	}
	if plain, err := base64.StdEncoding.DecodeString(secret); err == nil && len(plain) > 0 && utf8.Valid(plain) {
		all = expand(all, string(plain), depth+1)
	}
	return append(all, secret, strings.ToUpper(secret), strings.ToLower(secret))
}

// eachString replaces each string value of a decoded JSON document.
func eachString(document any, replace func(string) string) any {
	switch d := document.(type) {
	case string:
		return replace(d)
	case []any:
		for i := range d {
			d[i] = eachString(d[i], replace)
		}
	case map[string]any:
		for key := range d {
			d[key] = eachString(d[key], replace)
		}
	}
	return document
}

func separator(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }

// repeatsAny also tries the percent-encoding and the base64 that a word may contain.
func repeatsAny(word string, secrets []string) bool {
	forms := []string{word}
	if plain, err := url.PathUnescape(word); err == nil {
		forms = append(forms, plain)
	}
	for run := range strings.FieldsFuncSeq(word, func(r rune) bool { return separator(r) && r != '+' && r != '/' }) {
		if plain, err := base64.RawStdEncoding.DecodeString(run); err == nil && len(plain) > 2 && utf8.Valid(plain) {
			forms = append(forms, string(plain))
		}
	}
	return slices.ContainsFunc(slices.Compact(forms), func(form string) bool {
		return slices.ContainsFunc(secrets, func(secret string) bool { return form == secret || repeats(form, secret) })
	})
}

// repeats reports whether a word shares a run of bytes with a secret, contains a whole short secret, or is one of its words.
func repeats(word, secret string) bool {
	for i := 0; i+overlap <= len(word); i++ {
		if strings.Contains(secret, word[i:i+overlap]) {
			return true
		}
	}
	if secret != "" && strings.Contains(word, secret) && strings.ContainsFunc(secret, separator) {
		return true
	}
	parts := strings.FieldsFunc(word, separator)
	for own := range strings.FieldsSeq(secret) {
		if bare := strings.TrimFunc(own, separator); own == word || slices.Contains(parts, bare) || bare != "" && bare == strings.TrimFunc(word, separator) {
			return true
		}
	}
	return false
}

// looksLikeKey finds keys that the request did not contain: long runs with letters and digits.
func looksLikeKey(word string) bool {
	mixed := func(length int) func(string) bool {
		return func(run string) bool {
			return len(run) >= length && strings.ContainsFunc(run, unicode.IsDigit) && strings.ContainsFunc(run, unicode.IsLetter)
		}
	}
	return slices.ContainsFunc(strings.FieldsFunc(word, separator), mixed(8)) ||
		slices.ContainsFunc(strings.FieldsFunc(word, func(r rune) bool { return separator(r) && !strings.ContainsRune("_-+=", r) }), mixed(24))
}
