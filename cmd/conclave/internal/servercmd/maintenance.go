package servercmd

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"log/slog"
	"net/http"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/conclave-secrets/conclave/server"
	"github.com/conclave-secrets/conclave/server/certs"
)

// serveMaintenance passes liveness checks and nothing else until ctx ends. It leaves the data directory unlocked, so that commands for
// a stopped node work in a container, which exists only while this process runs.
func serveMaintenance(ctx context.Context, cfg server.Config, logger *slog.Logger) error {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return err
	}
	own, err := certs.New(certs.Identity{NodeID: "maintenance", Key: key}, nil, time.Now())
	if err != nil {
		return err
	}
	const text = "this node is in maintenance; to start it, remove its name from the setting maintenance, and restart it"
	probes := &http.Server{Addr: cfg.HTTP.Address, TLSConfig: own.ForClients(), ReadTimeout: 10 * time.Second,
		Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/v1/sys/live" {
				http.Error(w, text, http.StatusServiceUnavailable)
			}
		})}
	logger.Warn(text)
	notify(logger, daemon.SdNotifyReady, statusAssignment(text))
	defer context.AfterFunc(ctx, func() { _ = probes.Close() })() // the process exits anyway
	failure := probes.ListenAndServeTLS("", "")
	if ctx.Err() == nil {
		return ServerFailure("serving liveness checks", failure)
	}
	return nil
}
