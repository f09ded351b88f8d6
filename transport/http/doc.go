// Package http serves the API under /v1/ in the shape that clients of Vault and
// OpenBao know: paths, envelopes, status codes and headers. It spells and knows
// nothing else: what a request means, core and its engines decide.
//
// Handler is the whole of it: request.go reads a request, browser.go keeps pages of
// other sites off, answer.go and failure.go write what came of it, index.go spells the
// index of an answer, node.go and metrics.go have the few endpoints that concern this
// node and not the ledger.
package http

import (
	"container/list"
	"context"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/metrics"
	"github.com/conclave-secrets/conclave/internal/span"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/places"
	"github.com/conclave-secrets/conclave/transport/proxies"
)

// Node is the node behind the API.
type Node interface {
	// Serve answers a request to the ledger.
	Serve(ctx context.Context, c core.Caller, q core.Request) (*core.Reply, error)
	// Watch tells of the changes of what a request reads; see core.Pipeline.
	Watch(ctx context.Context, c core.Caller, q core.Request, after uint64, l core.Listener) error
	Status(ctx context.Context) (*conclavev1.GetStatusResponse, error)
	Init(ctx context.Context, r *conclavev1.InitRequest) (*conclavev1.InitResponse, error)
	Unseal(ctx context.Context, c core.Caller, r *conclavev1.UnsealRequest) (*conclavev1.UnsealResponse, error)
	Seal(ctx context.Context, c core.Caller) error
	Members(ctx context.Context, c core.Caller) (*conclavev1.MembersResponse, error)
	RemoveMember(ctx context.Context, c core.Caller, id string) error
	TransferLeadership(ctx context.Context, c core.Caller, id string) (leaderID string, err error)
	// SaveSnapshot writes the file of a snapshot.
	SaveSnapshot(ctx context.Context, c core.Caller, w io.Writer) error
	// RestoreSnapshot takes such a file in. It calls permitted when it knows that the caller may do that, and reads on.
	RestoreSnapshot(ctx context.Context, c core.Caller, shares []string, r io.Reader, permitted func()) (*conclavev1.RestoreSnapshotResponse, error)
	// ClusterID names the cluster that the node belongs to; "": none yet.
	ClusterID() string
	// Vouch returns a keyed hash of text that every unsealed node of the cluster
	// makes alike, and nobody else can.
	Vouch(text string) ([]byte, error)
	// Host describes the machine, to who may read sys/host-info; id names the
	// request in the audit log.
	Host(ctx context.Context, c core.Caller) (host *Host, id string, err error)
	// Settings are how the node was started, for who may read a path.
	Settings(ctx context.Context, c core.Caller, path string) (*Settings, error)
	// Numbers are those of the node, its APIs among them, for who may read sys/metrics.
	Numbers(ctx context.Context, c core.Caller) (metrics.Samples, error)
}

// Options is what a handler is made of.
type Options struct {
	Node   Node
	Logger *slog.Logger
	Tracer *span.Tracer // nil: nothing is traced
	// Version is what clients are told, who compare it with Vault's.
	Version string
	// MaxInFlight bounds the requests at once: those whose bodies are on their way, those whose
	// bodies are there, and those without, each. Who sends bodies slowly needs no token, and must
	// keep out neither readers and probes of health nor writers. 0: 4096.
	MaxInFlight int
	// Busy hears from where a request came that was refused because of MaxInFlight. Nil: nobody does.
	Busy func(from netip.Addr, why error)
	// Hosts are names of the node. A page that a browser loaded from one of them, or from an address,
	// may take part in the ceremony of unsealing.
	Hosts []string
	// Proxies are believed when they say in X-Forwarded-For whose requests they pass on.
	Proxies proxies.List
	// Closing ends when the server is to close: then watches end. Nil: never.
	Closing context.Context
	// MaxBodies bounds the bytes of all bodies that are held at once. 0: 256 MiB.
	MaxBodies int64
}

// An API serves a node, and counts its answers.
type API interface {
	http.Handler
	Numbers() metrics.Samples
}

// Handler serves a node.
func Handler(o Options) API {
	if o.MaxInFlight == 0 {
		o.MaxInFlight = 4096
	}
	if o.MaxBodies == 0 {
		o.MaxBodies = 256 << 20
	}
	if o.Closing == nil {
		o.Closing = context.Background()
	}
	h := &handler{node: o.Node, closing: o.Closing, version: o.Version, logger: o.Logger, tracer: o.Tracer, hosts: o.Hosts, proxies: o.Proxies, bodies: shared{most: o.MaxBodies},
		arrivals: arrivals{most: o.MaxInFlight, byHost: map[string]*list.List{}}, writes: places.New(o.MaxInFlight, o.MaxInFlight, o.Busy), others: places.New(o.MaxInFlight, o.MaxInFlight, o.Busy),
		watching: places.New(o.MaxInFlight, o.MaxInFlight, o.Busy)}
	h.endpoints = h.ofNode()
	return h
}

type handler struct {
	node    Node
	closing context.Context
	version string
	logger  *slog.Logger
	tracer  *span.Tracer
	hosts   []string
	proxies proxies.List

	endpoints map[string]map[string]http.HandlerFunc // of the node; by path and method

	arrivals       arrivals
	writes, others *places.Places // writes are the requests whose body was read
	watching       *places.Places // watches last for days, and keep out no requests
	bodies         shared
	served         tally
	flights        flights
}

// ServeHTTP implements http.Handler.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	noted := &noted{ResponseWriter: w, code: http.StatusOK}
	r, done := h.observe(r)
	defer func() { done(noted.code) }()
	header := w.Header()
	header.Set("Content-Type", "application/json")
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	defer func() {
		p := recover()
		if p == http.ErrAbortHandler {
			panic(p)
		}
		if p != nil {
			// What it panicked with may hold a secret; the type is enough to begin with.
			h.refuse(noted, fmt.Errorf("the server panicked with a %T", p))
		}
	}()
	if err := h.findClient(r); err != nil {
		h.refuse(noted, err)
		return
	}
	if readsBody(r.Method) {
		body := h.newBody(w, r)
		defer body.release()
		r.Body = body
		h.serve(noted, r)
		return
	}
	h.counted(h.serve)(noted, r)
}

// counted has a request take its place at once, because nobody reads its body.
func (h *handler) counted(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		from := address(r)
		held := h.others
		if watches(r) {
			held = h.watching
		}
		if held.Take(from) != nil {
			h.refuse(w, errBusy)
			return
		}
		defer held.Leave(from)
		serve(w, r)
	}
}

func (h *handler) serve(w http.ResponseWriter, r *http.Request) {
	if clean := withoutEmptySegments(r); clean != "" {
		w.Header().Set("Location", clean)
		w.WriteHeader(http.StatusTemporaryRedirect)
		return
	}
	defer h.flights.begin(r)()
	path, err := cleanPath(r.URL)
	if err != nil {
		h.refuse(w, err)
		return
	}
	if err := h.checkPage(r, path); err != nil {
		h.refuse(w, err)
		return
	}
	if methods := h.endpoints[strings.TrimSuffix(path, "/")]; methods != nil {
		h.serveNode(w, r, methods)
		return
	}
	q, c, err := h.readRequest(r, path)
	if err != nil {
		h.refuse(w, err)
		return
	}
	if watches(r) {
		h.watch(w, r, c, q)
		return
	}
	reply, err := h.node.Serve(r.Context(), c, *q)
	if err != nil {
		h.refuse(w, err)
		return
	}
	h.answer(w, reply)
}
