package textfile

import (
	"encoding/json"
	"fmt"
	"strings"
)

// WarnOfEscapedBreaks returns a warning if an imported value has the two characters \n, as a key has that was exported on one line.
// Otherwise it returns "". In a JSON document, those characters are an escape.
func WarnOfEscapedBreaks(name, value string) string {
	if !strings.Contains(value, `\n`) || json.Valid([]byte(value)) {
		return ""
	}
	return fmt.Sprintf(`the value of %s has \n, which is stored as two characters`, name)
}
