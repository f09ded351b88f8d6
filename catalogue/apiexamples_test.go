package catalogue_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testexamples"
)

// example prints a recorded request as a curl command, and its response.
func (e endpoint) example(t *testing.T, x testexamples.Example) string {
	command := `curl --cacert "$VAULT_CACERT"`
	if !x.Anonymous {
		command += ` -H "X-Vault-Token: $VAULT_TOKEN"`
	}
	if x.ClientCertificate {
		command += " --cert client.pem --key client-key.pem"
	}
	if x.Header != "" {
		command += " -H '" + x.Header + "'"
	}
	if e.Verb != engine.VerbRead {
		command += " -X " + testexamples.Methods[e.Verb]
	}
	command += ` "$VAULT_ADDR/v1/` + x.Path + `"`
	if x.Body != "" {
		command += " \\\n  -d '" + strings.ReplaceAll(formatJSON(t, []byte(x.Body), "  "), "'", `'\''`) + "'"
	}
	text := fmt.Sprintf("\n```sh\n%s\n```\n\nResponse: %d %s", command, x.Status, http.StatusText(x.Status))
	switch {
	case x.Response != nil:
		return text + "\n\n```json\n" + formatJSON(t, x.Response, "") + "\n```\n"
	case x.Text != "":
		return text + "\n\n```text\n" + x.Text + "\n```\n"
	}
	return text + "\n"
}

// maxInline is the most bytes that an object or array has on one line, with its indentation.
const maxInline = 100

// formatJSON indents a value, but keeps short objects and arrays on one line.
func formatJSON(t *testing.T, value []byte, indent string) string {
	var parts []string
	for _, m := range testexamples.Members(t, value) {
		part := formatJSON(t, m.Value, indent+"  ")
		if value[0] == '{' {
			part = fmt.Sprintf("%q: %s", m.Name, part)
		}
		parts = append(parts, part)
	}
	if parts == nil {
		return string(value)
	}
	first, last := string(value[:1]), string(value[len(value)-1:])
	if line := first + strings.Join(parts, ", ") + last; len(indent+line) <= maxInline {
		return line
	}
	newLine := "\n" + indent + "  "
	return first + newLine + strings.Join(parts, ","+newLine) + "\n" + indent + last
}
