package server

import (
	"errors"
	"fmt"
	"os"

	"github.com/conclave-secrets/conclave/audit"
)

// groupReadableFS lets the group read each audit file that the node writes, whatever the umask is.
type groupReadableFS struct{ audit.FS }

// Open implements audit.FS.
func (g groupReadableFS) Open(name string, mode audit.Mode) (audit.File, error) {
	f, err := g.FS.Open(name, mode)
	if err != nil || mode == audit.ModeRead {
		return f, err
	}
	if err := os.Chmod(name, 0o640); err != nil {
		return nil, errors.Join(fmt.Errorf("applying audit.group_readable: %w", err), f.Close())
	}
	return f, nil
}
