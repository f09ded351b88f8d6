package server

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/kv"
	"github.com/conclave-secrets/conclave/internal/testkit/testenv"
)

// A value up to limits.max_value_bytes can be written through a follower and read at another node. A larger one is rejected for
// its size.
func TestLargestValues(t *testing.T) {
	t.Parallel()
	if testenv.Short(t) {
		t.Skip("the race detector, under which the short tests run, takes a minute to encode such values")
	}
	large := Config{
		Limits:  LimitsConfig{MaxValueBytes: valueBytesLimit},
		Catalog: core.Catalog{Engines: map[string]engine.Backend{"kv": kv.Backend{Engine: &kv.Engine{MaxValueBytes: valueBytesLimit}}}},
	}
	f := foundClusterWith(t, large)
	second := f.joinWith(large)
	f.unseal(second)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(f.made.CaPem)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}}
	defer transport.CloseIdleConnections()
	ask := func(n *Node, method, body, once string) (int, string) {
		t.Helper()
		r, err := http.NewRequestWithContext(f.ctx, method, "https://"+n.HTTPAddress()+"/v1/secret/data/large", strings.NewReader(body))
		if err != nil {
			t.Fatal(err)
		}
		r.Header.Set("X-Vault-Token", f.made.RootToken)
		if once != "" {
			r.Header.Set("Idempotency-Key", once)
		}
		answer, err := transport.RoundTrip(r)
		if err != nil {
			t.Fatal(err)
		}
		defer answer.Body.Close()
		raw, err := io.ReadAll(answer.Body)
		if err != nil {
			t.Fatal(err)
		}
		return answer.StatusCode, string(raw)
	}
	for _, size := range []int{5, 5 << 20, valueBytesLimit - 100} {
		value, began := strings.Repeat("x", size), time.Now()
		body, once := fmt.Sprintf(`{"data":{"v":%q}}`, value), fmt.Sprintf("value-%d", size)
		code, text := ask(second, http.MethodPost, body, once)
		// On a busy machine the outcome may be unknown. With an idempotency key that is a 503, which asks for the same request again.
		for code == http.StatusServiceUnavailable && strings.Contains(text, "the outcome is unknown") && f.ctx.Err() == nil {
			code, text = ask(second, http.MethodPost, body, once)
		}
		if code != 200 {
			t.Fatalf("writing %d bytes: %d %.300s", size, code, text)
		}
		if code, text := ask(f.first, http.MethodGet, "", ""); code != 200 || !strings.Contains(text, value) {
			t.Errorf("reading %d bytes: %d, %d bytes: %.300s", size, code, len(text), text)
		}
		t.Logf("%d bytes written and read in %v", size, time.Since(began))
	}
	code, text := ask(second, http.MethodPost, fmt.Sprintf(`{"data":{"v":%q}}`, strings.Repeat("x", valueBytesLimit+1)), "")
	if code != http.StatusRequestEntityTooLarge || !strings.Contains(text, "16777216") {
		t.Errorf("one byte more: %d %.300s", code, text)
	}
}
