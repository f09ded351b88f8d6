package rules

import (
	"bufio"
	"strings"
	"sync"
	"unicode"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan"
	"github.com/conclave-secrets/conclave/scan/fields"
)

// namedValueRule is the rule for secret-named values in configuration files.
const namedValueRule = "generic-value"

// variables matches files that contain only variables. In other configuration files, only random-looking values count. In both, a
// value may have any character.
var variables = lazyregexp.New(`(?i)(^|/)(\.env[^/]*|\.?flaskenv|[^/]*\.env(\.[^/]*)?|[^/]*\.(properties|ini|tfvars|envrc))$`)

var settings = lazyregexp.New(`(?i)\.(ya?ml|toml|conf|cfg|cnf|json)$`)

// nameParts and nameEndings list parts of secret names. The latter must end the name.
var (
	nameParts   = []string{"pass", "asw", "ssw", "pwd", "psw", "secret", "token", "key", "cred", "auth", "dsn", "jwt", "bearer", "connection", "webhook", "://"}
	nameEndings = []string{"pw", "sas", "pat"}
)

// mayHaveSecretName reports whether text may contain a secret's name, which most text does not. It runs on every version of every
// configuration file, and is ten times as fast as a regular expression.
func mayHaveSecretName(text string) bool {
	for i := range len(text) {
		switch text[i] | 0x20 { // lower case
		case 'p', 's', 't', 'k', 'c', 'a', 'd', 'j', 'b', 'w', ':':
		default:
			continue
		}
		for _, word := range nameParts {
			if startsWith(text[i:], word) {
				return true
			}
		}
		for _, word := range nameEndings {
			if startsWith(text[i:], word) && (len(text) == i+len(word) || !inWord(text[i+len(word)])) {
				return true
			}
		}
	}
	return false
}

// startsWith reports whether text starts with a lower-case word, ignoring case.
func startsWith(text, word string) bool {
	return len(text) >= len(word) && text[0]|0x20 == word[0] && strings.EqualFold(text[:len(word)], word)
}

func inWord(c byte) bool {
	return c == '_' || '0' <= c && c <= '9' || 'a' <= c|0x20 && c|0x20 <= 'z'
}

// inSettings adds secret-named values to the rules' matches. It parses the file's structure, so no character in a value can hide
// it.
func inSettings(path, text string, found []scan.Match) []scan.Match {
	sure := variables.MatchString(path)
	if !sure && !settings.MatchString(path) || lockFiles.MatchString(path) || !mayHaveSecretName(text) {
		return found
	}
	values := &collector{}
	search := fields.Search{Out: values, Rule: namedValueRule, Title: "Secret-named value"}
	// The line format has no syntax errors.
	_ = fields.Read(bufio.NewReader(strings.NewReader(text)), fields.Settings, func(names []string, n *fields.Node) error {
		return search.In(n, names...)
	})
	lines := strings.Split(text, "\n")
	for _, v := range values.all {
		v.Structural = false
		if v.Harmless || !sure && (!random(v.Secret, 8) || trivial(v.Secret)) || harmless(v.Secret) || scan.Allowed(lines[v.Line-1]) {
			continue
		}
		found = with(found, v)
	}
	return found
}

// random reports whether a value looks generated: it is long, and has digits among letters, very many digits, or letters that
// form no words.
func random(value string, least int) bool {
	if len(value) < least || strings.ContainsAny(value, " \t\n") {
		return false
	}
	if !strings.ContainsAny(value, "0123456789") {
		return scrambled(value)
	}
	return len(value) >= 16 || strings.ContainsFunc(value, unicode.IsLetter)
}

// commonBigrams lists common English bigrams. They make up three in four bigrams of English text, and one in six of random text.
const commonBigrams = "th he in er an re nd on en at ou ed ha to or it is hi es ng st ar te se me ve of le al co ne de ro ec et ti ri " +
	"io ic ea ra ce li ch ll be ma si om ur ca el ta la ns di fo ho pe pr ct us ac ot il tr nt ly nc ss as so ge wi ke ad rs ol em ts " +
	"lo we ut ei id ee ow ir un ul ey po sh mo im no ni su pa ap ec oo am ab ex wo if rt ay up ev ai mp da bo wh ty ry sp ig gh ht ag ck ld iv av ob sw rd"

var isCommonBigram = sync.OnceValue(func() map[string]bool {
	is := map[string]bool{}
	for pair := range strings.FieldsSeq(commonBigrams) {
		is[pair] = true
	}
	return is
})

// scrambled reports whether the letters of a long value form no words.
func scrambled(value string) bool {
	const long = 12
	pairs, words := 0, 0
	value = strings.ToLower(value)
	for i := 1; i < len(value); i++ {
		if 'a' <= value[i-1] && value[i-1] <= 'z' && 'a' <= value[i] && value[i] <= 'z' {
			pairs++
			if isCommonBigram()[value[i-1:i+1]] {
				words++
			}
		}
	}
	return pairs >= long-1 && 5*words < 2*pairs
}

// with adds a secret-named value. If a rule matched the same value, it takes the name's confidence. It replaces a generic match
// of only part of the value.
func with(found []scan.Match, v scan.Match) []scan.Match {
	for i := range found {
		m := &found[i]
		if m.Line != v.Line {
			continue
		}
		switch {
		case m.Secret == v.Secret && m.Sure == scan.Low:
			m.Sure = v.Sure
			return found
		case strings.Contains(m.Secret, v.Secret) || !strings.HasPrefix(m.Rule, "generic-") && strings.Contains(v.Secret, m.Secret):
			return found
		case strings.Contains(v.Secret, m.Secret):
			m.Secret, m.Column, m.Sure = v.Secret, v.Column, v.Sure
			return found
		}
	}
	return append(found, v)
}
