package otlp

import (
	"compress/gzip"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	collector "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/protobuf/proto"
)

var spans = []*tracev1.ResourceSpans{{ScopeSpans: []*tracev1.ScopeSpans{{Spans: []*tracev1.Span{{Name: "write"}}}}}}

const protobuf = "application/x-protobuf"

func upload(t *testing.T, url string, secure *tls.Config) error {
	c, err := New(url, secure)
	if err != nil {
		t.Fatal(err)
	}
	return errors.Join(c.Start(t.Context()), c.UploadTraces(t.Context(), spans), c.Stop(t.Context()))
}

func pemFile(t *testing.T, kind string, der []byte) string {
	name := filepath.Join(t.TempDir(), "file.pem")
	if err := os.WriteFile(name, pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der}), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

// A collector gets the request that OTLP defines, as OpenTelemetry's variables want it.
func TestRequest(t *testing.T) {
	var got collector.ExportTraceServiceRequest
	var header http.Header
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		header = r.Header
		plain, err := gzip.NewReader(r.Body)
		if err != nil {
			t.Error(err)
			return
		}
		if body, err := io.ReadAll(plain); err != nil || proto.Unmarshal(body, &got) != nil {
			t.Errorf("the body is %q, %v", body, err)
		}
	}))
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert}
	server.StartTLS()
	defer server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	certificate := pemFile(t, "CERTIFICATE", server.Certificate().Raw)
	env := map[string]string{
		"OTEL_EXPORTER_OTLP_ENDPOINT":           "http://127.0.0.1:1",
		"OTEL_EXPORTER_OTLP_CERTIFICATE":        certificate,
		"OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE": certificate,
		"OTEL_EXPORTER_OTLP_CLIENT_KEY":         pemFile(t, "PRIVATE KEY", key),
		"OTEL_EXPORTER_OTLP_HEADERS":            "authorization=Basic%20a+b== , no name=x,team=ops",
		"OTEL_EXPORTER_OTLP_COMPRESSION":        "gzip",
		"OTEL_EXPORTER_OTLP_TIMEOUT":            "soon",
		"OTEL_EXPORTER_OTLP_TRACES_TIMEOUT":     "60000",
	}
	for name, value := range env {
		t.Setenv(name, value)
	}
	if err := upload(t, server.URL, &tls.Config{}); err != nil {
		t.Fatal(err)
	}
	if want := (&collector.ExportTraceServiceRequest{ResourceSpans: spans}); !proto.Equal(&got, want) {
		t.Errorf("got %v, want %v", &got, want)
	}
	for name, want := range map[string]string{"Authorization": "Basic a+b==", "Team": "ops", "Content-Type": protobuf, "Content-Encoding": "gzip"} {
		if got := header.Get(name); got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

// Spans that a collector does not take are an error, without the collector's words.
func TestAnswers(t *testing.T) {
	for _, test := range []struct {
		status   int
		rejected int64
		want     string
	}{
		{http.StatusOK, 0, "<nil>"},
		{http.StatusOK, 3, "the collector has rejected 3 spans"},
		{http.StatusUnauthorized, 0, "the collector responded with status 401"},
	} {
		body, err := proto.Marshal(
			&collector.ExportTraceServiceResponse{PartialSuccess: &collector.ExportTracePartialSuccess{RejectedSpans: test.rejected, ErrorMessage: "canary"}})
		if err != nil {
			t.Fatal(err)
		}
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", protobuf)
			w.WriteHeader(test.status)
			if _, err := w.Write(body); err != nil {
				t.Error(err)
			}
		}))
		if got := fmt.Sprint(upload(t, server.URL, nil)); got != test.want {
			t.Errorf("got %q, want %q", got, test.want)
		}
		server.Close()
	}
}

// A batch is retried after a transient failure, and given up at the timeout.
func TestRetryAndTimeout(t *testing.T) {
	var requests atomic.Int32
	release := make(chan struct{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		switch requests.Add(1) {
		case 1:
			w.WriteHeader(http.StatusServiceUnavailable)
		case 3:
			<-release
		}
	}))
	defer server.Close()
	defer close(release)
	if err := upload(t, server.URL, nil); err != nil || requests.Load() != 2 {
		t.Errorf("got %v after %d requests, want success after 2", err, requests.Load())
	}
	t.Setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "20")
	if err := upload(t, server.URL, nil); !errors.Is(err, context.DeadlineExceeded) || timeout().Milliseconds() != 20 {
		t.Errorf("got %v after %v, want a timeout after 20ms", err, timeout())
	}
}
