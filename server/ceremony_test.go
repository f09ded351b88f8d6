package server

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"net/http"
	"net/netip"
	"path/filepath"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// The node logs the address that reset an unseal attempt, once, and only if shares were discarded.
func TestResetIsLogged(t *testing.T) {
	t.Parallel()
	var log lockedLog
	n := startLogged(t, Config{DataDir: filepath.Join(t.TempDir(), "data")}, slog.New(slog.NewTextHandler(&log, nil)))
	made, err := n.Init(t.Context(), &conclavev1.InitRequest{Shares: 2, Threshold: 2})
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(n.creds.Trusted()) {
		t.Fatal("the node tells nobody whom to trust")
	}
	client := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{RootCAs: pool}, DisableKeepAlives: true}}
	reset := func() {
		t.Helper()
		r, err := client.Post("https://"+n.HTTPAddress()+"/v1/sys/unseal", "application/json", strings.NewReader(`{"reset":true}`))
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if r.StatusCode != http.StatusOK {
			t.Errorf("a reset: %d", r.StatusCode)
		}
	}
	reset() // with no shares
	if _, err := n.Unseal(t.Context(), core.Caller{}, &conclavev1.UnsealRequest{Share: made.Shares[0]}); err != nil {
		t.Fatal(err)
	}
	reset()
	if got := strings.Count(log.String(), `shares=1 from=127.0.0.1`); got != 1 || strings.Count(log.String(), "was reset") != 1 {
		t.Errorf("two resets, of which one lost a share, are logged %d times:\n%s", got, log.String())
	}
}

// Wrong shares from an address never block a key holder there, who may be behind the same load balancer. Repeated requests to an
// unsealed node trigger no further announcements.
func TestStrangersDoNotDisturbTheUnsealing(t *testing.T) {
	t.Parallel()
	var log lockedLog
	n := startLogged(t, Config{Limits: LimitsConfig{MaxFailures: 1}}, slog.New(slog.NewTextHandler(&log, nil)))
	made, err := n.Init(t.Context(), &conclavev1.InitRequest{Shares: 1, Threshold: 1})
	if err != nil {
		t.Fatal(err)
	}
	balancer := core.Caller{Address: netip.MustParseAddr("192.0.2.66")}
	for range 100 {
		_, err := n.Unseal(t.Context(), balancer, &conclavev1.UnsealRequest{Share: "swordfish"})
		var refused *core.Error
		if !errors.As(err, &refused) || refused.Reason != conclavev1.Reason_REASON_SHARE_GARBLED {
			t.Fatalf("a wrong share: %v", err)
		}
	}
	for range 3 {
		if r, err := n.Unseal(t.Context(), balancer, &conclavev1.UnsealRequest{Share: made.Shares[0]}); err != nil || r.Sealed {
			t.Fatalf("a custodian: %v %v", r, err)
		}
	}
	if got := strings.Count(log.String(), "seal changed"); got != 1 {
		t.Errorf("the seal changed %d times:\n%s", got, log.String())
	}
}
