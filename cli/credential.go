package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"

	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/command/outfile"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
	"github.com/conclave-secrets/conclave/internal/format/certfile"
	"github.com/conclave-secrets/conclave/internal/format/textfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// The token comes from --token-file, CONCLAVE_TOKEN, or the file that "conclave login" wrote, in that order. A login takes
// precedence over the CONCLAVE_TOKEN that was set at the time (package tokenfile).

// MaxSecretBytes limits the size of a token, password or other credential that is read.
const MaxSecretBytes = 64 << 10

// Token returns the user's token, or the zero value if there is none.
func (inv *Invocation) Token() (client.Token, error) {
	if inv.TokenFile != "" {
		text, err := readSecretFile(inv.TokenFile)
		if err != nil {
			return client.Token{}, exit.Fail(exit.Usage, fmt.Errorf("reading the token: %w", err), "Check --token-file.")
		}
		return client.NewToken(strings.TrimSpace(text)), nil
	}
	if text := tokenfile.Token(inv.Env); text != "" {
		return client.NewToken(text), nil
	}
	return inv.StoredToken()
}

// TokenSource names the source that takes precedence over the stored token, or returns "".
func (inv *Invocation) TokenSource() string {
	if inv.TokenFile != "" {
		return "--token-file"
	}
	if tokenfile.Token(inv.Env) != "" {
		return "CONCLAVE_TOKEN"
	}
	return ""
}

// TokenPath returns the file in which a login stores its token, or "" if there is no home directory.
func (inv *Invocation) TokenPath() string { return tokenfile.TokenFile(inv.Env) }

// StoredToken reads the token for this command's cluster, or returns the zero value. It rejects a file that other users can read.
func (inv *Invocation) StoredToken() (client.Token, error) {
	path := inv.LoginPath()
	if path == "" {
		return client.Token{}, nil
	}
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		return client.Token{}, nil
	}
	var text string
	if err == nil {
		if tokenfile.Exposed(info) {
			return client.Token{}, exit.Fail(exit.Usage, fmt.Errorf("reading the stored token: %s is readable by other users", path),
				"Restrict it with chmod 600, or run 'conclave logout' and log in again.")
		}
		text, err = readSecretFile(path)
	}
	if err != nil {
		return client.Token{}, exit.Fail(exit.Usage, fmt.Errorf("reading the stored token: %w", err), "Check that file, or use CONCLAVE_TOKEN or --token-file.")
	}
	return client.NewToken(strings.TrimSpace(text)), nil
}

var errNoHome = errors.New("storing the token: neither CONCLAVE_HOME nor HOME is set")

// StoreToken atomically writes a token for later commands, readable only by its owner, and records its cluster. It returns the
// path.
func (inv *Invocation) StoreToken(t client.Token) (string, error) {
	path := inv.TokenPath()
	if path == "" {
		return "", exit.Fail(exit.Usage, errNoHome, "Set CONCLAVE_HOME, or print the token with --no-store.")
	}
	err := inv.KeepCluster()
	if err == nil {
		err = outfile.Write(path, []byte(t.Reveal()+"\n"))
	}
	if text, _ := inv.Env("CONCLAVE_TOKEN"); err == nil && strings.TrimSpace(text) != "" {
		err = outfile.Write(tokenfile.BeforeFile(inv.Env), []byte(tokenfile.Before(text)))
	}
	if err != nil {
		return "", exit.Fail(exit.Usage, fmt.Errorf("storing the token: %w", err),
			"Set CONCLAVE_HOME to a writable directory, or print the token with --no-store.")
	}
	return path, nil
}

// readSecretFile reads a file that holds a credential.
func readSecretFile(name string) (string, error) {
	return secretText(bounded.Credential.ReadFile(name))
}

// secretText decodes a credential that was read. A certificate or a key may be in a binary format.
func secretText(raw []byte, err error) (string, error) {
	if err != nil {
		return "", err
	}
	text, err := textfile.Decode(raw)
	if err != nil {
		if converted := certfile.Text(raw); converted != "" {
			return converted, nil
		}
	}
	return string(text), err
}
