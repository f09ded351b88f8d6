package http

import (
	"context"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	"github.com/conclave-secrets/conclave/transport/door"
)

// A Host describes a machine, as far as it is known.
type Host struct {
	Timestamp time.Time `json:"timestamp"`
	Machine   Machine   `json:"host"`
	CPU       []CPU     `json:"cpu"`
	Memory    Memory    `json:"memory"`
}

// A Machine identifies a Host.
type Machine struct {
	Hostname string `json:"hostname"`
	OS       string `json:"os"`
	Arch     string `json:"kernelArch"`
	Kernel   string `json:"kernelVersion,omitempty"`
	Uptime   uint64 `json:"uptime,omitempty"` // seconds
}

// A CPU is one processor.
type CPU struct {
	Number int     `json:"cpu"`
	Model  string  `json:"modelName,omitempty"`
	MHz    float64 `json:"mhz,omitempty"`
}

// Memory is in bytes.
type Memory struct {
	Total     uint64 `json:"total,omitempty"`
	Available uint64 `json:"available,omitempty"`
	Free      uint64 `json:"free,omitempty"`
}

// statusRecorder is a ResponseWriter that remembers the code.
type statusRecorder struct {
	http.ResponseWriter
	code int
}

// WriteHeader implements http.ResponseWriter.
func (w *statusRecorder) WriteHeader(code int) {
	w.code = code
	w.ResponseWriter.WriteHeader(code)
}

// Unwrap lets http.ResponseController reach the connection.
func (w *statusRecorder) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// tallied are the methods that are counted separately; all others count as the last.
var tallied = [...]string{http.MethodGet, http.MethodPut, http.MethodPost, http.MethodDelete, http.MethodPatch, http.MethodHead, "LIST", "SCAN", "other"}

// methodOf returns the index of a request's method in tallied.
func methodOf(r *http.Request) int {
	if i := slices.Index(tallied[:], r.Method); i >= 0 {
		return i
	}
	return len(tallied) - 1
}

// httpMetrics counts responses by method and code since startup. It takes no lock.
type httpMetrics struct {
	codes [len(tallied)][500]atomic.Uint64 // starting at 100
	nanos [len(tallied)]atomic.Int64
	took  [len(tallied)]metrics.Histogram // without watches, which last for days
}

// observe counts a request and, unless it is a watch or a health check, traces it. done must be called with the status code.
func (h *handler) observe(r *http.Request) (_ *http.Request, done func(code int)) {
	began, method, lasting := time.Now(), methodOf(r), watches(r)
	var s span.Span
	if h.tracer.On() && !lasting && r.URL.Path != "/v1/sys/health" && r.URL.Path != "/v1/sys/live" {
		var ctx context.Context
		ctx, s = h.tracer.Request(r.Context(), "HTTP "+tallied[method], r.Header.Get(span.ParentHeader))
		r = r.WithContext(ctx)
	}
	return r, func(code int) {
		t, took := &h.served, time.Since(began)
		if at := code - 100; 0 <= at && at < len(t.codes[method]) {
			t.codes[method][at].Add(1)
		}
		t.nanos[method].Add(int64(took))
		if !lasting {
			t.took[method].Observe(took)
		}
		s.Word("http.request.method", tallied[method])
		s.Number("http.response.status_code", int64(code))
		s.End(code >= http.StatusInternalServerError)
	}
}

// Numbers implements API.
func (h *handler) Numbers() (all metrics.Samples) {
	t := &h.served
	var answers uint64
	var took time.Duration
	for i, method := range tallied {
		before, sum := answers, time.Duration(t.nanos[i].Load())
		for at := range t.codes[i] {
			if n := t.codes[i][at].Load(); n > 0 {
				answers += n
				all = append(all, metrics.HTTPRequests.Is(float64(n), method, strconv.Itoa(at+100)))
			}
		}
		took += sum
		if answers > before {
			all = append(all, metrics.HTTPSeconds.Is(sum.Seconds(), method), metrics.HTTPDuration.Shows(&t.took[i], method))
		}
	}
	return append(all, metrics.VaultRequests.Is(float64(answers)), metrics.VaultRequestTime.Is(float64(took.Milliseconds())),
		metrics.HTTPInFlight.Is(float64(h.door.InFlight())))
}

// metrics serves this node's metrics, in the format selected by the format parameter.
func (h *handler) metrics(w http.ResponseWriter, r *http.Request) {
	format := r.URL.Query().Get("format")
	if format != "" && format != "prometheus" {
		h.reject(w, bad("the parameter format must be prometheus, or omitted for JSON"))
		return
	}
	all, err := h.node.Numbers(r.Context(), caller(r))
	if err != nil {
		h.reject(w, err)
		return
	}
	if format == "" {
		write(w, http.StatusOK, formatMetrics(all, time.Now()))
		return
	}
	h.expose(w, r, all)
}

// Metrics serves unauthenticated metrics in the Prometheus text format, for a dedicated listener. It needs no keys, so it works
// on a sealed node.
func Metrics(d *door.Door, logger *slog.Logger, numbers func(context.Context) metrics.Samples) http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /metrics", func(w http.ResponseWriter, r *http.Request) { errorWriter{logger}.expose(w, r, numbers(r.Context())) })
	return d.Before(door.Handler{Serve: mux.ServeHTTP, Refuse: errorWriter{logger}.reject})
}

// expose writes metrics in the Prometheus text format.
func (r errorWriter) expose(w http.ResponseWriter, asked *http.Request, all metrics.Samples) {
	text, err := appendRuntimeMetrics(all.Text())
	if err != nil {
		r.reject(w, err)
		return
	}
	r.sendRaw(w, asked, http.StatusOK, &engine.Raw{ContentType: "text/plain; version=0.0.4; charset=utf-8", Body: text}, nil)
}

// metricsResponse is the JSON form of the metrics, as Vault clients expect it. Counters count from startup. Some clients, such as
// Telegraf, accept only integers, so a fractional value is rounded, and its exact value is in Exact.
type metricsResponse struct {
	Timestamp string
	Gauges    []metric
	Points    []metric
	Counters  []counter
	Samples   []metric
}

type metric struct {
	Name   string
	Value  int64
	Exact  float64 `json:",omitempty"`
	Labels map[string]string
}

type counter struct {
	Name   string
	Count  int64
	Exact  float64 `json:",omitempty"`
	Labels map[string]string
}

// formatMetrics converts metrics to their JSON form. A histogram becomes two counters: its count and its sum.
func formatMetrics(all metrics.Samples, now time.Time) metricsResponse {
	out := metricsResponse{Timestamp: now.UTC().Format("2006-01-02 15:04:05 -0700 MST"), Gauges: []metric{}, Points: []metric{},
		Counters: []counter{}, Samples: []metric{}}
	for _, s := range all.Named(".") {
		labels := map[string]string{}
		maps.Copy(labels, s.Labels)
		whole, exact := int64(math.Round(s.Value)), s.Value
		if float64(whole) == exact {
			exact = 0 // Value is already exact
		}
		switch s.Metric.Kind {
		case metrics.KindGauge:
			out.Gauges = append(out.Gauges, metric{s.As, whole, exact, labels})
		case metrics.KindCounter:
			out.Counters = append(out.Counters, counter{s.As, whole, exact, labels})
		case metrics.KindHistogram:
			out.Counters = append(out.Counters, counter{s.As + "_count", int64(s.Count()), 0, labels}, counter{s.As + "_sum", whole, exact, labels})
		}
	}
	return out
}

// hostInfo serves the description of the machine.
func (h *handler) hostInfo(w http.ResponseWriter, r *http.Request) {
	host, id, err := h.node.Host(r.Context(), caller(r))
	if err != nil {
		h.reject(w, err)
		return
	}
	write(w, http.StatusOK, &envelope{RequestID: id, Data: host})
}
