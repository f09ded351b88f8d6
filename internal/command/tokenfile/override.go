package tokenfile

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"os"
	"strings"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// A login must take effect even if CONCLAVE_TOKEN is set: a shell started by 'conclave dev' has a root token there, and a command
// cannot unset its shell's variables. So a login records a hash of the token that it overrides. A different CONCLAVE_TOKEN takes
// precedence again.

// BeforeFile returns the path of that record, or "" if there is no home directory.
func BeforeFile(env func(name string) (value string, set bool)) string {
	if file := TokenFile(env); file != "" {
		return file + ".before"
	}
	return ""
}

// Before returns the record that a login overrides token. It does not reveal the token.
func Before(token string) string {
	salt := rand.Text()
	return salt + " " + hex.EncodeToString(hashOf(salt, token)) + "\n"
}

func hashOf(salt, token string) []byte {
	sum := sha256.Sum256([]byte(salt + " " + strings.TrimSpace(token)))
	return sum[:]
}

// Token returns CONCLAVE_TOKEN, or "" if it is unset or a login overrides it.
func Token(env func(name string) (value string, set bool)) string {
	text, _ := env("CONCLAVE_TOKEN")
	text = strings.TrimSpace(text)
	file := BeforeFile(env)
	if text == "" || file == "" {
		return text
	}
	if _, err := os.Stat(TokenFile(env)); err != nil { // not logged in
		return text
	}
	note, err := bounded.Config.ReadFile(file)
	if err != nil {
		return text
	}
	salt, sum, _ := strings.Cut(strings.TrimSpace(string(note)), " ")
	want, err := hex.DecodeString(sum)
	if err != nil || subtle.ConstantTimeCompare(want, hashOf(salt, text)) != 1 {
		return text
	}
	return ""
}
