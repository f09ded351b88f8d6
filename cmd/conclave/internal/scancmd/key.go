package scancmd

import (
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/conclave-secrets/conclave/cli"
	"github.com/conclave-secrets/conclave/cli/exit"
	"github.com/conclave-secrets/conclave/internal/command/tokenfile"
	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
)

// scanKey returns the key for the fingerprints and IDs of findings. Each user has their own, so that their scans agree and nobody
// else can test guesses against a report. Without a home directory each scan gets a new key.
func scanKey(inv *cli.Invocation) ([]byte, error) {
	token := tokenfile.TokenFile(inv.Env)
	if token == "" {
		return nil, nil
	}
	path := filepath.Join(filepath.Dir(token), "scan-key")
	key, err := bounded.Config.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		key = []byte(rand.Text() + rand.Text())
		if err = os.MkdirAll(filepath.Dir(path), 0o700); err == nil {
			err = os.WriteFile(path, key, 0o600)
		}
		if errors.Is(err, fs.ErrPermission) || errors.Is(err, syscall.EROFS) {
			return nil, nil // a read-only home directory, as in many CI jobs
		}
	}
	if err == nil && len(strings.TrimSpace(string(key))) < 26 {
		err = fmt.Errorf("%s is too short to be a key", path)
	}
	if err != nil {
		return nil, exit.Fail(exit.Usage, fmt.Errorf("the fingerprint key: %w", err),
			"Remove the file, and the next scan creates a new key. Findings then get different IDs.")
	}
	return key, nil
}
