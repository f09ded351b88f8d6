package http

import (
	"context"
	"log/slog"
	"net/http"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/internal/telemetry/span"
	"github.com/conclave-secrets/conclave/transport"
	"github.com/conclave-secrets/conclave/transport/door"
)

// Node is the node behind the API, with the methods that only the HTTP API needs.
type Node interface {
	transport.Node
	// ClusterID names the cluster that the node belongs to; "": none yet.
	ClusterID() string
	// Vouch returns a MAC of text. All unsealed nodes of the cluster compute the same one, and no one else can.
	Vouch(text string) ([]byte, error)
	// Host describes the machine, if the caller may read sys/host-info. id identifies the request in the audit log.
	Host(ctx context.Context, c core.Caller) (host *Host, id string, err error)
	// Settings returns the node's settings, if the caller may read path.
	Settings(ctx context.Context, c core.Caller, path string) (*Settings, error)
	// Numbers returns the metrics of the node and its APIs, if the caller may read sys/metrics.
	Numbers(ctx context.Context, c core.Caller) (metrics.Samples, error)
}

// Options configures a handler.
type Options struct {
	Node   Node
	Logger *slog.Logger
	Tracer *span.Tracer // nil: nothing is traced
	// Version is the version reported to clients, which compare it with Vault's.
	Version string
	// Door is the middleware in front of the API. Nil: one with the default limits.
	Door *door.Door
	// Closing is done when the server is closing, which ends watches. Nil: never.
	Closing context.Context
}

// An API serves a node's HTTP API, and counts its responses.
type API interface {
	http.Handler
	Numbers() metrics.Samples
}

// Handler serves a node.
func Handler(o Options) API {
	if o.Door == nil {
		o.Door = door.New(door.Options{})
	}
	if o.Closing == nil {
		o.Closing = context.Background()
	}
	h := &handler{node: o.Node, closing: o.Closing, version: o.Version, errorWriter: errorWriter{o.Logger}, tracer: o.Tracer, door: o.Door}
	h.enter = o.Door.Before(door.Handler{Serve: h.serve, Refuse: h.reject, Lasts: watches, Invites: invites})
	h.endpoints = h.ofNode()
	return h
}

type handler struct {
	errorWriter
	node    Node
	closing context.Context
	version string
	tracer  *span.Tracer
	door    *door.Door
	enter   http.HandlerFunc // serve, wrapped in the middleware

	endpoints map[string]map[string]http.HandlerFunc // the node's own, by path and method

	served  httpMetrics
	flights inFlightRequests
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	noted := &statusRecorder{ResponseWriter: w, code: http.StatusOK}
	r, done := h.observe(r)
	defer func() { done(noted.code) }()
	w.Header().Set("Content-Type", "application/json")
	h.enter(noted, r)
}

// counted makes a request take its slot immediately, because its body is never read.
func (h *handler) counted(serve http.HandlerFunc) http.HandlerFunc {
	return h.door.Counted(door.Handler{Serve: serve, Refuse: h.reject})
}

func (h *handler) serve(w http.ResponseWriter, r *http.Request) {
	encodeOCSPPath(r.URL)
	if clean := withoutEmptySegments(r); clean != "" {
		w.Header().Set("Location", clean)
		w.WriteHeader(http.StatusTemporaryRedirect)
		return
	}
	defer h.flights.begin(r)()
	path, err := cleanPath(r.URL)
	if err != nil {
		h.reject(w, err)
		return
	}
	if methods := h.endpoints[strings.TrimSuffix(path, "/")]; methods != nil {
		h.serveNode(w, r, methods)
		return
	}
	q, c, err := h.readRequest(r, path)
	if err != nil {
		h.reject(w, err)
		return
	}
	if watches(r) {
		h.watch(w, r, c, q)
		return
	}
	reply, err := h.serveRequest(r.Context(), c, q)
	if err != nil {
		h.reject(w, err)
		return
	}
	if reply.MountType == "cert" && q.Verb == engine.VerbWrite && reply.Auth == nil && len(c.Certificates) == 0 {
		// A new role makes handshakes request client certificates. A client that logs in next must not reuse a connection on which none
		// was requested.
		w.Header().Set("Connection", "close")
	}
	h.respond(w, r, reply)
}
