package fields

import (
	"slices"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/secret/fieldname"
)

var passwords = lazyregexp.New(`pa?ss?w|passphrase|-[a-z]*(pass|pwd|psw|pw)-|pwd-`)

// IsSecret reports whether a field of this name holds a secret.
func IsSecret(name string) bool { return fieldname.IsSecret(name) }

// Describes reports whether a field of this name describes a secret, as password_length does.
func Describes(name string) bool { return fieldname.Describes(name) }

// Identifies reports whether a field of this name holds a public identifier, such as oauthClientId or auth_url.
func Identifies(name string) bool { return fieldname.Identifies(name) }

// IsMock reports whether a name marks a fake value, as MOCK_ACCESS_TOKEN and expectedToken do.
func IsMock(name string) bool { return mocks.MatchString("-" + fieldname.Dashed(name) + "-") }

var mocks = lazyregexp.New(`-(mocke?d?|fake|dummy|expected|invalid|wrong|stub)-`)

// genericKeys lists generic keys, for which the parent key describes the value.
var genericKeys = map[string]bool{
	"value": true, "default": true, "defaultvalue": true, "result": true, "content": true, "literal": true, "text": true, "data": true, "string": true,
	"stringvalue": true, "plaintext": true, "parametervalue": true, "": true,
}

// describingKey returns the last key that is not generic.
func describingKey(names []string) string {
	for _, name := range slices.Backward(names) {
		if !genericKeys[strings.ToLower(name)] {
			return name
		}
	}
	return ""
}
