package server

import (
	"context"
	"io"
	"net/http"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// promtool runs Prometheus' own checker in a subtest, so that the caller continues if it is not installed.
func promtool(t *testing.T, in string, args ...string) {
	t.Run("promtool", func(t *testing.T) {
		cmd := exec.CommandContext(t.Context(), testenv.Program(t, "promtool"), args...)
		cmd.Stdin = strings.NewReader(in)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Errorf("promtool %s: %v\n%s", strings.Join(args, " "), err, out)
		}
	})
}

// A monitor can read a node's seal status without a token: before initialisation, while it is sealed, and afterwards.
func TestMetricsOfSealedNodes(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	address := testport.One(t)
	n := startNode(t, Config{Metrics: MetricsConfig{Address: address}})
	ask := func(path string) (int, string) {
		t.Helper()
		q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+address+path, nil)
		if err != nil {
			t.Fatal(err)
		}
		r, err := http.DefaultClient.Do(q)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		text, err := io.ReadAll(r.Body)
		if err != nil {
			t.Fatal(err)
		}
		return r.StatusCode, string(text)
	}
	tells := func(lines ...string) {
		t.Helper()
		code, text := ask("/metrics")
		for _, line := range lines {
			if code != http.StatusOK || !strings.Contains(text, "\n"+line+"\n") {
				t.Errorf("%d, without %q:\n%s", code, line, text)
			}
		}
	}
	tells("conclave_initialized 0", "conclave_unsealed 0", "vault_core_unsealed 0", "conclave_http_requests_in_flight 0")
	made, err := n.Init(ctx, &conclavev1.InitRequest{Shares: 1, Threshold: 1})
	if err != nil {
		t.Fatal(err)
	}
	tells("conclave_initialized 1", "conclave_can_answer 0", "conclave_leases 0", "conclave_unsealed 0", `conclave_raft_members{kind="voter"} 1`)
	if _, err := n.Unseal(ctx, core.Caller{}, &conclavev1.UnsealRequest{Share: made.Shares[0]}); err != nil {
		t.Fatal(err)
	}
	tells("conclave_unsealed 1")
	_, text := ask("/metrics")
	promtool(t, regexp.MustCompile(`(?m)^.*\bvault_.*\n`).ReplaceAllString(text, ""), "check", "metrics") // Vault's names have rules of their own
	for _, path := range []string{"/", "/v1/sys/health", "/metrics/x"} {
		if code, _ := ask(path); code != http.StatusNotFound {
			t.Errorf("%s is answered with %d", path, code)
		}
	}
}
