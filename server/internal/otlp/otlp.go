// Package otlp runs OpenTelemetry's OTLP/HTTP exporter over our HTTP client. It removes the collector's messages from errors, because
// they may repeat a header that holds a credential.
//
// Batching, sampling and the content of spans are handled elsewhere. Start reading at New.
package otlp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"reflect"
	"sync/atomic"
	"time"

	"go.opentelemetry.io/otel/exporters/otlp/otlptrace"
	"go.opentelemetry.io/otel/exporters/otlp/otlptrace/otlptracehttp"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"

	"github.com/conclave-secrets/conclave/internal/network/httpclient"
)

const maxResponseBytes = 64 << 10

// New returns the client for the collector at a URL, and connects to nothing. secure is nil without TLS. The OTEL_EXPORTER_OTLP_*
// variables apply, but override neither argument. The client sends one batch at a time.
func New(endpoint string, secure *tls.Config) (otlptrace.Client, error) {
	secure, err := withCertificates(secure)
	if err != nil {
		return nil, err
	}
	c := &client{timeout: timeout()}
	sender := httpclient.New(httpclient.Options{TLS: secure, Timeout: httpclient.Unlimited, MaxBody: maxResponseBytes, MaxConns: 1})
	c.transport, sender.Transport = sender.Transport, c
	c.Client = otlptracehttp.NewClient(otlptracehttp.WithEndpointURL(endpoint), otlptracehttp.WithHTTPClient(sender),
		otlptracehttp.WithTLSClientConfig(nil), // or a certificate variable would make an http:// endpoint an error
		otlptracehttp.WithRetry(otlptracehttp.RetryConfig{Enabled: true, InitialInterval: 250 * time.Millisecond,
			MaxInterval: 2 * time.Second, MaxElapsedTime: c.timeout}))
	return c, nil
}

type client struct {
	otlptrace.Client
	timeout   time.Duration // for a batch, including retries; 0: none
	transport http.RoundTripper
	status    atomic.Int32 // of the last response for the current batch; the exporter's errors have it only as text
}

// RoundTrip implements http.RoundTripper.
func (c *client) RoundTrip(r *http.Request) (*http.Response, error) {
	response, err := c.transport.RoundTrip(r)
	if err == nil {
		c.status.Store(int32(response.StatusCode))
	}
	return response, err
}

// Stop implements otlptrace.Client. The exporter does not close the connections of an HTTP client that it was given.
func (c *client) Stop(ctx context.Context) error {
	defer (&http.Client{Transport: c.transport}).CloseIdleConnections()
	return c.Client.Stop(ctx)
}

// UploadTraces implements otlptrace.Client.
func (c *client) UploadTraces(ctx context.Context, spans []*tracev1.ResourceSpans) error {
	if c.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, c.timeout)
		defer cancel()
	}
	c.status.Store(0)
	err := c.Client.UploadTraces(ctx, spans)
	status := c.status.Load()
	switch count, partial := rejectedSpans(err); {
	case err == nil, partial && count == 0: // the latter is only a warning
		return nil
	case partial:
		return fmt.Errorf("the collector has rejected %d spans", count)
	case status == 0, errors.As(err, new(*url.Error)):
		return err
	case status/100 == 2:
		return errors.New("the collector's response is not valid OTLP")
	}
	return fmt.Errorf("the collector responded with status %d", status)
}

// rejectedSpans reads the exporter's error for a partial success, whose type cannot be imported.
func rejectedSpans(err error) (count int64, partial bool) {
	var typed interface{ ErrorType() string }
	if errors.As(err, &typed) && reflect.TypeOf(typed).Kind() == reflect.Struct {
		if field := reflect.ValueOf(typed).FieldByName("RejectedItems"); field.CanInt() {
			return field.Int(), true
		}
	}
	return 0, false
}
