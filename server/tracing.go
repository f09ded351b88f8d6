package server

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/url"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/go-logr/logr"
	"go.opentelemetry.io/otel"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/sdk/resource"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	"github.com/conclave-secrets/conclave/server/internal/otlp"
)

// A TracingConfig configures request tracing.
type TracingConfig struct {
	// Endpoint is the URL of an OTLP/HTTP collector. The default path is /v1/traces. Empty: tracing is disabled.
	Endpoint string
	// TLSCAFile has the CAs, in PEM, that verify the collector. Empty: the system roots.
	TLSCAFile string
	// SampleRatio is the fraction of requests that are traced, among those without a sampling decision from the caller. Zero: all.
	// Negative: none.
	SampleRatio float64
}

func (c TracingConfig) validate(wrong settingError) {
	// The URL is not quoted, because it may have a password.
	if u, err := url.Parse(c.Endpoint); c.Endpoint != "" &&
		(err != nil || !oneOf(u.Scheme, "http", "https") || u.Hostname() == "" || u.User != nil || u.RawQuery != "") {
		wrong("tracing.endpoint",
			"must be a URL such as https://collector:4318, without a user and a query; credentials go into the variable OTEL_EXPORTER_OTLP_HEADERS")
	}
	if c.TLSCAFile != "" && !strings.HasPrefix(c.Endpoint, "https://") {
		wrong("tracing.tls_ca_file", "must not be set unless tracing.endpoint begins with https://")
	}
}

// tls returns the TLS configuration for the collector. The error is a *SettingError.
func (c TracingConfig) tls() (*tls.Config, error) {
	roots, err := tlsCollector{c.TLSCAFile}.authorities()
	if err != nil {
		return nil, &SettingError{Key: "tracing.tls_ca_file", Problem: err.Error()}
	}
	return &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: roots}, nil
}

func checkTracing(cfg Config) error {
	_, err := cfg.Tracing.tls()
	return err
}

// flushTimeout bounds how long flushing spans may delay a shutdown or a change of collector.
const flushTimeout = 2 * time.Second

// traces exports spans to a collector in background batches. A slow or unreachable collector loses spans but never delays a
// request. Safe for concurrent use.
type traces struct {
	tracer span.Tracer
	logger *slog.Logger
	lost   atomic.Uint64

	mu       sync.Mutex
	provider *sdktrace.TracerProvider // nil: nothing is traced
}

// prepare creates a provider for use, without connecting.
func (t *traces) prepare(cfg Config, nodeID string) (*sdktrace.TracerProvider, error) {
	c := cfg.Tracing
	if c.Endpoint == "" || strings.EqualFold(os.Getenv("OTEL_SDK_DISABLED"), "true") {
		return nil, nil
	}
	to, err := url.Parse(c.Endpoint)
	if err != nil {
		return nil, fmt.Errorf("reading tracing.endpoint: %w", err)
	}
	to.Path = cmp.Or(strings.TrimSuffix(to.Path, "/"), "/v1/traces")
	var secure *tls.Config
	if to.Scheme == "https" {
		if secure, err = c.tls(); err != nil {
			return nil, err
		}
	}
	// OpenTelemetry reports invalid variables to a process-wide logger, which by default ignores log.format.
	otel.SetLogger(logr.FromSlogHandler(t.logger.Handler()))
	sender, err := otlp.New(to.String(), secure)
	if err != nil {
		return nil, fmt.Errorf("preparing to send traces: %w", err)
	}
	exporter, err := otlptrace.New(context.Background(), sender)
	if err != nil {
		return nil, fmt.Errorf("preparing to send traces: %w", err)
	}
	node, err := resource.New(context.Background(), resource.WithAttributes(attribute.String("service.name", "conclave"),
		attribute.String("service.version", Version), attribute.String("service.instance.id", cmp.Or(cfg.NodeName, nodeID))), resource.WithFromEnv())
	if err != nil {
		t.logger.Warn("a part of OTEL_RESOURCE_ATTRIBUTES is ignored; write it as key=value,key=value")
	}
	options := []sdktrace.TracerProviderOption{sdktrace.WithBatcher(&collector{SpanExporter: exporter, of: t}), sdktrace.WithResource(node)}
	if c.SampleRatio != 0 { // otherwise OTEL_TRACES_SAMPLER applies, whose default is a ratio of 1
		options = append(options, sdktrace.WithSampler(sdktrace.ParentBased(sdktrace.TraceIDRatioBased(c.SampleRatio))))
	}
	return sdktrace.NewTracerProvider(options...), nil
}

// use makes p trace all new requests; nil disables tracing.
func (t *traces) use(p *sdktrace.TracerProvider) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if p == nil {
		t.tracer.Use(nil)
	} else {
		t.tracer.Use(p)
	}
	t.end(t.provider)
	t.provider = p
}

// end flushes a provider's remaining spans.
func (t *traces) end(p *sdktrace.TracerProvider) {
	if p == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), flushTimeout)
	defer cancel()
	if err := p.Shutdown(ctx); err != nil {
		t.logger.Info("the collector did not accept the last traces in time", "error", err)
	}
}

func (t *traces) metrics() metrics.Samples {
	return metrics.Samples{metrics.SpansLost.Is(float64(t.lost.Load()))}
}

// collector logs export failures once per outage. OpenTelemetry would print each one to standard error.
type collector struct {
	sdktrace.SpanExporter
	of      *traces
	failing atomic.Bool
}

// ExportSpans implements sdktrace.SpanExporter.
func (c *collector) ExportSpans(ctx context.Context, spans []sdktrace.ReadOnlySpan) error {
	err := c.SpanExporter.ExportSpans(ctx, spans)
	if err != nil {
		c.of.lost.Add(uint64(len(spans)))
	}
	switch was := c.failing.Swap(err != nil); {
	case err != nil && !was:
		c.of.logger.Warn("traces are being dropped, without affecting requests; check that the collector at tracing.endpoint "+
			"is running and accepts OTLP over HTTP", "error", err)
	case err == nil && was:
		c.of.logger.Info("the collector accepts traces again")
	}
	return nil
}
