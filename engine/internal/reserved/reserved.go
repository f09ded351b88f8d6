// Package reserved has what the engines' reservations share. A reservation holds the name of a key or CA that a migration could
// not copy, so that nobody creates another one under that name by accident.
package reserved

import (
	"net/url"
	"strings"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/humanize"
)

const maxSourceBytes = 1024

// ParseSource checks the URL of the mount that has the key, and returns it with a trailing slash. Nobody connects to it, but errors
// show it.
func ParseSource(text engine.Text) (string, error) {
	u, err := url.Parse(string(text))
	if err != nil || u.Scheme != "https" && u.Scheme != "http" || u.Host == "" || u.User != nil || len(u.String()) > maxSourceBytes {
		return "", engine.Invalid("source must be the URL of a mount, without credentials, such as https://vault.example:8200/v1/MOUNT")
	}
	return strings.TrimRight(u.String(), "/") + "/", nil
}

// Error rejects a request for a reserved name. instead says what else to do, and path is that of the reservation in the mount.
func Error(c *engine.Call, what, source, instead, path string) error {
	return engine.Invalid("%s is reserved, because the migration could not copy its key from %s: %s; "+
		"to make an unrelated one anyway, first release the name with 'conclave api delete %s'", what, source, instead, humanize.ShellWord(c.Mount.Path+path))
}
