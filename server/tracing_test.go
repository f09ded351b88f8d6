package server

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	otlp "go.opentelemetry.io/proto/otlp/collector/trace/v1"
	tracev1 "go.opentelemetry.io/proto/otlp/trace/v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/testkit/testport"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/server/certs"
)

// receiver accepts OTLP over HTTP, as a collector does.
type receiver struct {
	t     *testing.T
	mu    sync.Mutex
	raw   []byte
	spans []*tracev1.Span
	nodes []string // the resource of each span
}

func (r *receiver) ServeHTTP(_ http.ResponseWriter, q *http.Request) {
	raw, err := io.ReadAll(q.Body)
	var export otlp.ExportTraceServiceRequest
	if err != nil { // the node has stopped waiting
		return
	}
	if err := proto.Unmarshal(raw, &export); err != nil || q.URL.Path != "/v1/traces" {
		r.t.Errorf("the collector got at %s: %v", q.URL.Path, err)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.raw = append(r.raw, raw...)
	for _, resource := range export.ResourceSpans {
		for _, scope := range resource.ScopeSpans {
			r.spans = append(r.spans, scope.Spans...)
			r.nodes = append(r.nodes, slices.Repeat([]string{resource.Resource.String()}, len(scope.Spans))...)
		}
	}
}

// callersSpan is the parent span that the tests send.
const callersSpan = "b7ad6b7169203331"

func traceparent(trace byte, flags string) string {
	return fmt.Sprintf("00-%032x-%s-%s", trace, callersSpan, flags)
}

// trace returns a request's span, if it has arrived, and the names of its steps in order.
func (r *receiver) trace(number byte) (request *tracev1.Span, steps []string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	id := append(make([]byte, 15), number)
	for _, s := range r.spans {
		if bytes.Equal(s.TraceId, id) && hex.EncodeToString(s.ParentSpanId) == callersSpan {
			request = s
		}
	}
	for _, s := range r.spans {
		if request != nil && bytes.Equal(s.TraceId, id) && bytes.Equal(s.ParentSpanId, request.SpanId) {
			steps = append(steps, s.Name)
		}
	}
	return request, steps
}

// A write over either API continues its caller's trace, with its steps up to the commit, and no span contains a name or a token.
func TestTraces(t *testing.T) {
	t.Parallel()
	got := &receiver{t: t}
	collector := httptest.NewTLSServer(got)
	t.Cleanup(collector.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	if err := os.WriteFile(ca, certs.Encode(collector.Certificate().Raw), 0o600); err != nil {
		t.Fatal(err)
	}
	f := foundClusterWith(t, withLogins(Config{Tracing: TracingConfig{Endpoint: collector.URL, TLSCAFile: ca}}))
	const body = `{"data": {"canary": "canary"}}`
	f.send(f.first, "PUT", "secret/data/"+canary, body, "traceparent", traceparent(3, "00")) // its caller did not sample it
	f.send(f.first, "CANARY", canary, "", "traceparent", canary)
	f.send(f.first, "GET", canary+"/"+canary, "", "X-Vault-Token", canary)
	f.send(f.first, "PUT", "secret/data/"+canary, body, "traceparent", traceparent(1, "01"), "tracestate", "a="+canary,
		"baggage", "a="+canary, "X-Conclave-Reason", canary)
	ctx := metadata.AppendToOutgoingContext(f.ctx, "traceparent", traceparent(2, "01"), "tracestate", "a="+canary)
	answer, err := f.client(f.first, f.made.RootToken).Paths.Write(ctx, "secret/data/"+canary,
		map[string]any{"data": map[string]string{canary: canary}}, client.PathOptions{})
	if err != nil {
		t.Fatal(err)
	}
	for number, want := range map[byte][]string{1: {"HTTP PUT", `"kv"`, `"data/{path...}"`}, 2: {"conclave.v1.Paths/CallOnce", answer.RequestID}} {
		var request *tracev1.Span
		var steps []string
		testwait.For(t, "the trace", func(context.Context) error {
			if request, steps = got.trace(number); request == nil {
				return errNotYet
			}
			return nil
		})
		if all := strings.Join(steps, ", "); !strings.Contains(all, "evaluate") || !strings.HasSuffix(all, "audit, commit, audit") {
			t.Errorf("%s has the steps %q", request.Name, steps)
		}
		for _, text := range want {
			if !strings.Contains(request.String(), text) || request.Kind != tracev1.Span_SPAN_KIND_SERVER {
				t.Errorf("the span lacks %s: %v", text, request)
			}
		}
	}
	if request, _ := got.trace(3); request != nil {
		t.Errorf("traced against its caller's wish: %v", request)
	}
	got.mu.Lock()
	defer got.mu.Unlock()
	for _, secret := range []string{canary, "CANARY", f.made.RootToken} {
		if bytes.Contains(got.raw, []byte(secret)) {
			t.Errorf("the collector got %q: %v", secret, got.spans)
		}
	}
}

// child returns the span with that name below parent, if it has arrived, and describes the node that sent it.
func (r *receiver) child(parent *tracev1.Span, name string) (_ *tracev1.Span, node string) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for i, s := range r.spans {
		if parent != nil && s.Name == name && bytes.Equal(s.TraceId, parent.TraceId) && bytes.Equal(s.ParentSpanId, parent.SpanId) {
			return s, r.nodes[i]
		}
	}
	return nil, ""
}

// A write at a follower has a span on the leader, below its commit and with the same index.
func TestTraceReachesTheLeader(t *testing.T) {
	t.Parallel()
	got := &receiver{t: t}
	collector := httptest.NewServer(got)
	t.Cleanup(collector.Close)
	tracing := TracingConfig{Endpoint: collector.URL, SampleRatio: -1}
	f := foundClusterWith(t, withLogins(Config{NodeName: "leader", Tracing: tracing}))
	follower := f.joinWith(withLogins(Config{Tracing: tracing, Reader: true})) // a voter could become the leader on a busy machine
	f.unseal(follower)
	for _, sampled := range []string{"00", "01"} { // the first write also opens the node's session
		if code := f.send(follower, "PUT", "secret/data/a", `{"data": {"a": "b"}}`, "traceparent", traceparent(1, sampled)); code != http.StatusOK {
			t.Fatalf("the write got status %d", code)
		}
	}
	testwait.For(t, "the leader's span", func(context.Context) error {
		request, _ := got.trace(1)
		commit, _ := got.child(request, "commit")
		order, node := got.child(commit, "order")
		if order == nil {
			return errNotYet
		}
		if !strings.Contains(node, `"leader"`) || len(order.Attributes) != 1 || !proto.Equal(order.Attributes[0], commit.Attributes[0]) {
			t.Errorf("%v comes from %s, below %v", order, node, commit)
		}
		return nil
	})
}

// An unreachable collector loses spans, but fails no request.
func TestTracesWithoutCollector(t *testing.T) {
	t.Parallel()
	f := foundClusterWith(t, withLogins(Config{Tracing: TracingConfig{Endpoint: "http://" + testport.One(t)}}))
	f.write("secret/data/a", map[string]any{"data": map[string]string{"a": "b"}})
	testwait.For(t, "the loss is counted and told", func(context.Context) error {
		if f.first.metrics(f.ctx).Sum(metrics.SpansLost) == 0 || !strings.Contains(fmt.Sprint(f.first.recent.All()), "traces are being dropped") {
			return errNotYet
		}
		return nil
	})
}

func TestTracingSettings(t *testing.T) {
	t.Parallel()
	for _, c := range []TracingConfig{{Endpoint: "collector:4318"}, {Endpoint: "grpc://collector:4317"}, {Endpoint: "https://"},
		{Endpoint: "https://me:canary@collector"},
		{Endpoint: "https://collector/?key=canary"}, {Endpoint: "http://collector", TLSCAFile: "ca.pem"}, {TLSCAFile: "ca.pem"}} {
		cfg := valid()
		cfg.Tracing = c
		var wrong *SettingError
		if err := cfg.Validate(); !errors.As(err, &wrong) || !strings.HasPrefix(wrong.Key, "tracing.") || strings.Contains(err.Error(), canary) {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// OpenTelemetry's variables name the service and choose the sampler, but sample_ratio takes precedence.
func TestTracingVariables(t *testing.T) {
	t.Setenv("OTEL_SERVICE_NAME", "secrets")
	t.Setenv("OTEL_TRACES_SAMPLER", "always_off")
	got := &receiver{t: t}
	collector := httptest.NewServer(got)
	defer collector.Close()
	for name, ratio := range map[string]float64{"variable": 0, "setting": 1} {
		provider, err := (&traces{logger: slog.New(slog.DiscardHandler)}).prepare(
			Config{Tracing: TracingConfig{Endpoint: collector.URL, SampleRatio: ratio}}, "n1")
		if err != nil {
			t.Fatal(err)
		}
		_, span := provider.Tracer("").Start(t.Context(), name)
		span.End()
		if err := provider.Shutdown(t.Context()); err != nil {
			t.Fatal(err)
		}
	}
	if len(got.spans) != 1 || got.spans[0].Name != "setting" || !strings.Contains(got.nodes[0], `"secrets"`) {
		t.Errorf("got %v from %v, want the span setting from the service secrets", got.spans, got.nodes)
	}
}
