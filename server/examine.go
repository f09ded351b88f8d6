package server

import (
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/internal/runtime/bounded"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/server/certs"
	"github.com/conclave-secrets/conclave/server/host"
)

// Examine returns the metrics that a node with this configuration would have on this host, as far as they are known without
// starting it. The resource limits are this process's. It changes nothing, and omits what it cannot read; Check reports why.
func Examine(cfg Config) metrics.Samples {
	cfg.Defaults()
	quiet := slog.New(slog.DiscardHandler)
	all := slices.Concat(host.Limits(), trendsOf(cfg).Numbers(), metrics.Samples{metrics.AuditEnabled.Whether(!cfg.Audit.Disable),
		metrics.KeysLocked.Whether(host.MayLockMemory())})
	for _, names := range []certs.Names{cfg.API.tlsNames(), cfg.HTTP.tlsNames()} {
		if files, err := openTLSFiles(names, bounded.PEM.ReadFile, time.Now, quiet); err == nil {
			all = append(all, files.Numbers()...)
		}
	}
	if _, err := os.Stat(filepath.Join(cfg.DataDir, identityFile)); err != nil { // loadIdentity would create one
		return all
	}
	id, err := loadIdentity(cfg.DataDir)
	if err != nil || !id.member() {
		return all
	}
	_ = id.takeRenewed(cfg.DataDir) // as at startup, fall back to the certificate in identity.json
	if c := new(certs.Credentials); id.adoptInto(c) == nil {
		all = append(all, c.Numbers()...)
	}
	return all
}
