package postgresql

import (
	"crypto/hmac"
	"crypto/pbkdf2"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"runtime"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/runtime/pace"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// PostgreSQL's own values, so that a user made here looks like any other.
const (
	scramIterations = 4096
	scramSalt       = 16
)

// verifier returns what PostgreSQL stores of a password for SCRAM-SHA-256 (RFC 5802, RFC 7677):
//
//	SCRAM-SHA-256$iterations:salt$StoredKey:ServerKey
//
// With it one can verify a login and pose as the server, but not log in. The password must be printable ASCII,
// which SASLprep does not change.
func verifier(password redact.Bytes, salt []byte) (string, error) {
	salted, err := pbkdf2.Key(sha256.New, string(password.Expose()), salt, scramIterations, sha256.Size)
	if err != nil {
		return "", fmt.Errorf("making a SCRAM verifier: %w", err)
	}
	stored := sha256.Sum256(mac(salted, "Client Key"))
	text := base64.StdEncoding.EncodeToString
	return fmt.Sprintf("SCRAM-SHA-256$%d:%s$%s:%s", scramIterations, text(salt), text(stored[:]), text(mac(salted, "Server Key"))), nil
}

func mac(key []byte, text string) []byte {
	h := hmac.New(sha256.New, key)
	h.Write([]byte(text))
	return h.Sum(nil)
}

// secretOf returns what replaces {{password}} in a statement.
func secretOf(password redact.Bytes, plain bool) (string, error) {
	text := string(password.Expose())
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return "", engine.Invalid("the password policy generates non-ASCII passwords, which SCRAM would have to normalize")
		}
	}
	if plain {
		if !database.Quotable(text) {
			return "", engine.Invalid("the password policy makes passwords with quotes, backslashes or dollar signs: leave those out, " +
				"or use password_authentication=scram-sha-256")
		}
		return text, nil
	}
	salt := make([]byte, scramSalt)
	if _, err := rand.Read(salt); err != nil {
		return "", fmt.Errorf("generating a salt: %w", err)
	}
	hashSlots <- struct{}{}
	defer func() { <-hashSlots }()
	hashing.Wait()
	return verifier(password, salt)
}

// Verifier implements database.Hasher.
func (Plugin) Verifier(password redact.Bytes) (redact.Bytes, error) {
	text, err := secretOf(password, false)
	return redact.New([]byte(text)), err
}

// secretOfAccount is secretOf for a new user, whose verifier may have been computed in advance.
func secretOfAccount(a database.Account, plain bool) (string, error) {
	if a.Verifier.Len() > 0 && !plain {
		return string(a.Verifier.Expose()), nil
	}
	return secretOf(a.Password, plain)
}

// hashing paces verifiers, which take milliseconds each.
var hashing = pace.New(1)

// hashSlots limits verifiers to half of the CPUs, so that a read does not wait behind one at each of its steps.
var hashSlots = make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2))
