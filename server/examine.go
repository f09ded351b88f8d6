package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/metrics"
)

// Examine returns the numbers that a node of this configuration would have on this machine, as far as they are known
// without starting it. The limits are those of this process. It changes nothing, and leaves out what it cannot read:
// Check says why.
func Examine(cfg Config) metrics.Samples {
	cfg.Defaults()
	quiet := slog.New(slog.DiscardHandler)
	all := slices.Concat(machineNumbers(), disksOf(cfg).numbers(), metrics.Samples{metrics.AuditEnabled.Whether(!cfg.Audit.Disable),
		metrics.KeysLocked.Whether(mayLockMemory())})
	for _, names := range []tlsNames{cfg.API.tlsNames(), cfg.HTTP.tlsNames()} {
		if files, err := openTLSFiles(names, os.ReadFile, time.Now, quiet); err == nil {
			all = append(all, expiry(files.current().cert, names.listener)...)
		}
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, identityFile)); err != nil { // loadIdentity would make one
		return all
	}
	id, err := loadIdentity(cfg.DataDir)
	if err != nil || !id.member() {
		return all
	}
	_ = id.takeRenewed(cfg.DataDir) // as at a start, the certificate of identity.json counts if there is no better one
	if c := new(credentials); c.adopt(id) == nil {
		all = append(all, c.numbers()...)
	}
	return all
}
