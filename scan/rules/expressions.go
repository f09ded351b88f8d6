package rules

import (
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/scan/fields"
	"github.com/conclave-secrets/conclave/scan/rules/detect"
)

// This file recognises a value that is source code outside a source file, as in a document's sample: secret_key=config.secret_key

// spelledName matches an identifier of words. A word may end in one or two digits, as in s3Config, but has none inside, as p4ssword has.
const spelledName = `_{0,2}[A-Za-z]+(?:[0-9]{1,2}[A-Z][A-Za-z]+|[0-9]{0,2}_[A-Za-z]+)*[0-9]{0,2}`

const dottedName = spelledName + `(?:\.` + spelledName + `)*`

var (
	// codeValue matches a name or an attribute, its arguments or index, and the punctuation that follows an argument or a statement.
	codeValue = lazyregexp.New(`^(` + dottedName + `)(\((?:` + dottedName + `)?\)|\[` + dottedName + `\])?[,;)]*$`)
	// attributes matches the rest of a dotted name.
	attributes = lazyregexp.New(`^[\w.]*\w`)
	// holder matches the objects from which programs usually take their settings.
	holder = lazyregexp.New(`^(?:self|this|app|args|cfg|conf|config|creds|credentials|ctx|env|options|opts|os|process|props|settings)\.`)
	// keyName matches a name that ends in the word key, which alone does not name a secret.
	keyName = lazyregexp.New(`(?:(?:^|_)(?:key|KEY)|[a-z0-9]Key)[0-9]*$`)
	// shellAssignment matches the beginning of an assignment in a shell, where a bare word is text.
	shellAssignment = lazyregexp.New(`\b[A-Z][A-Z0-9_]*=$`)
)

// wholeValue returns a match's value with any further attributes, because a rule for prose takes a dot for the end of a sentence.
func wholeValue(f detect.Finding) string {
	after := f.Lines[strings.LastIndex(f.Lines, f.Secret)+len(f.Secret):]
	return f.Secret + attributes.FindString(after)
}

// isCode reports whether an unquoted value takes the secret from elsewhere. before is the text of its line up to the value.
// A passphrase may consist of words and dots too, so a name counts only if something else shows that it is one.
func isCode(path, before, value string) bool {
	quoted := strings.TrimRight(before, "\"'`") != before
	if quoted || variables.MatchString(path) || strings.HasSuffix(before, ":") && strings.Contains(before, "://") {
		return false
	}
	parts := codeValue.FindStringSubmatch(value)
	if parts == nil || scrambled(parts[1]) && !holder.MatchString(value) {
		return false
	}
	name, arguments := parts[1], parts[2]
	last := name[strings.LastIndexByte(name, '.')+1:]
	namesSecret := fields.IsSecret(last) || keyName.MatchString(last)
	if last != name {
		return namesSecret || arguments != "" || holder.MatchString(name)
	}
	if arguments != "" {
		return namesSecret || holder.MatchString(name+".")
	}
	return namesSecret && !settings.MatchString(path) && !shellAssignment.MatchString(before)
}
