package database

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/conclave-secrets/conclave/engine"
)

// maxStatementBytes limits the statements of one field, because some of them are kept with each lease.
const maxStatementBytes = 8 << 10

// Statements are a list of texts with one or more statements each, or one such text.
type Statements []string

// UnmarshalJSON implements json.Unmarshaler.
func (s *Statements) UnmarshalJSON(p []byte) error {
	*s = Statements{}
	var list []engine.Text
	if len(p) > 0 && p[0] == '[' {
		if err := json.Unmarshal(p, &list); err != nil {
			return fmt.Errorf("is not a list of statements")
		}
	} else {
		var text engine.Text
		if err := text.UnmarshalJSON(p); err != nil {
			return fmt.Errorf("is not a list of statements")
		}
		list = append(list, text)
	}
	size := 0
	for _, e := range list {
		if text := strings.TrimSpace(string(e)); text != "" {
			*s = append(*s, text)
			size += len(text)
		}
	}
	if size > maxStatementBytes {
		return fmt.Errorf("has more than %d bytes", maxStatementBytes)
	}
	return nil
}

// MarshalJSON prints an array, never null.
func (s Statements) MarshalJSON() ([]byte, error) {
	if s == nil {
		return []byte("[]"), nil
	}
	return engine.MarshalJSON([]string(s))
}

// Texts returns SQL statements without the encodings that Vault's clients may use: a statement may be a JSON
// list of statements, and either may be in base64, which has no spaces.
func Texts(statements []string) (texts []string) {
	for _, text := range statements {
		if plain, err := base64.StdEncoding.DecodeString(text); err == nil && utf8.Valid(plain) && bytes.ContainsRune(plain, ' ') {
			text = strings.TrimSpace(string(plain))
		}
		list := []string{text}
		if strings.HasPrefix(text, "[") && json.Unmarshal([]byte(text), &list) != nil {
			list = []string{text} // the database says what is wrong with it
		}
		texts = append(texts, list...)
	}
	return texts
}

// checkStatements rejects statements that the plug-in, if any, knows cannot work.
func checkStatements(p Plugin, field string, statements Statements) error {
	if checker, can := p.(StatementChecker); can {
		return checker.CheckStatements(field, statements)
	}
	return nil
}

// placeholder matches a single word in double braces. JSON and arrays may have double braces, too, but with
// more between them.
var placeholder = regexp.MustCompile(`\{\{\s*\.?[A-Za-z][\w-]*\s*\}\}`)

// CheckPlaceholders rejects an unknown placeholder. The database would use its text as a user name or a
// password.
func CheckPlaceholders(field string, statements []string, known ...string) error {
	for _, found := range placeholder.FindAllString(strings.Join(statements, "\n"), -1) {
		if !slices.Contains(known, found) {
			return &engine.InvalidError{Why: field + " have an unknown placeholder: use one of " + strings.Join(known, ", ")}
		}
	}
	return nil
}

// CheckSQL implements CheckStatements of StatementChecker for databases that use SQL. The plug-in must fill in each
// placeholder that this accepts.
func CheckSQL(field string, statements []string) error {
	statements = Texts(statements)
	known := []string{"{{name}}", "{{username}}"}
	switch field {
	case "creation_statements", "rollback_statements":
		known = append(known, "{{password}}", "{{expiration}}")
	case "renew_statements":
		known = append(known, "{{expiration}}")
	case "rotation_statements", "root_rotation_statements":
		known = append(known, "{{password}}")
	}
	all := strings.Join(statements, "\n")
	if field == "creation_statements" && !strings.Contains(all, known[0]) && !strings.Contains(all, known[1]) {
		return engine.Invalid("creation_statements name no user: write {{name}} where the name belongs")
	}
	return CheckPlaceholders(field, statements, known...)
}
