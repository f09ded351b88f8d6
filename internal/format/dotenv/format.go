package dotenv

import (
	"fmt"
	"strings"

	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
)

// Format is the inverse of Parse. Where possible it quotes each value so that docker compose, dotenv for Node, godotenv,
// python-dotenv and shells all read it alike; Parse returns a note for any other value. It rejects names that no tool can read.
func Format(entries []Entry) ([]byte, error) {
	var out strings.Builder
	for _, e := range entries {
		if !nodeName.MatchString(e.Name) {
			return nil, fmt.Errorf("the field %q is not a valid name in a .env file: use only letters, digits, '_', '.' and '-'", e.Name)
		}
		fmt.Fprintf(&out, "%s=%s\n", e.Name, quoteValue(e.Value))
	}
	return []byte(out.String()), nil
}

// plainValue matches values that need no quotes in any tool.
var plainValue = lazyregexp.New(`^[A-Za-z0-9_./:@%+,=-]*$`)

func quoteValue(value string) string {
	switch {
	case plainValue.MatchString(value):
		return value
	case !strings.ContainsAny(value, "'\r") && !strings.HasSuffix(value, `\`) && !strings.Contains(value, `\\`) && !strings.Contains(value, "${"):
		return "'" + value + "'"
	}
	return `"` + escape.Replace(value) + `"`
}

// escape makes text safe in double quotes, even for a shell, which would run what is in backticks.
var escape = strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `\$`, "`", "\\`", "\r", `\r`)

// Warnings names the values of a file that Format has written which some tool reads differently.
func Warnings(file []byte) (all []string) {
	_, notes, err := Parse(file)
	if err != nil {
		return []string{err.Error()}
	}
	for _, n := range notes {
		all = append(all, n.String())
	}
	return all
}
