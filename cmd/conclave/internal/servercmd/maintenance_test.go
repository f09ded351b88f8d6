package servercmd

import (
	"context"
	"crypto/tls"
	"log/slog"
	"net/http"
	"testing"

	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/server"
)

func TestMaintenanceIsLiveAndNotReady(t *testing.T) {
	ctx, stop := context.WithCancel(t.Context())
	cfg, ended := server.Config{HTTP: server.HTTPConfig{Address: testport.One(t)}}, make(chan error, 1)
	go func() { ended <- serveMaintenance(ctx, cfg, slog.New(slog.DiscardHandler)) }()
	probe := http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	for path, want := range map[string]int{"live": http.StatusOK, "health": http.StatusServiceUnavailable} {
		testwait.Equal(t, path, want, func() int {
			got, err := probe.Get("https://" + cfg.HTTP.Address + "/v1/sys/" + path)
			if err != nil {
				return 0
			}
			defer got.Body.Close()
			return got.StatusCode
		})
	}
	stop()
	if err := testwait.Receive(t, "it stops", ended); err != nil {
		t.Error(err)
	}
}
