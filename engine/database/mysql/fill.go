package mysql

import (
	"crypto/sha1"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/database"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
)

// placeholders are the values for the placeholders of statements.
type placeholders struct {
	name     string
	password redact.Bytes
	until    time.Time
}

// identified finds the places where MariaDB takes a hash instead of a password.
var identified = regexp.MustCompile(`(?i)\bIDENTIFIED\s+BY\s+('{{password}}'|"{{password}}")`)

// fill replaces the placeholders in a statement. No value can escape its quotes.
func (p placeholders) fill(text string, hashed bool) (string, error) {
	if hashed {
		text = identified.ReplaceAllLiteralString(text, "IDENTIFIED BY PASSWORD '"+hash(p.password)+"'")
	}
	values := []string{"{{name}}", p.name, "{{username}}", p.name, "{{expiration}}", p.until.UTC().Format("2006-01-02 15:04:05-0700")}
	if strings.Contains(text, "{{password}}") {
		password := string(p.password.Expose())
		if !database.Quotable(password) {
			return "", engine.Invalid("the password policy generates passwords with quotes, backslashes, dollar signs or non-ASCII characters, " +
				"which cannot be quoted in a statement: exclude those")
		}
		values = append(values, "{{password}}", password)
	}
	return strings.NewReplacer(values...).Replace(text), nil
}

// hash returns what mysql_native_password stores for a password. With it one can verify a login, but not log
// in.
func hash(password redact.Bytes) string {
	once := sha1.Sum(password.Expose())
	return fmt.Sprintf("*%X", sha1.Sum(once[:]))
}
