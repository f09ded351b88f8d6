package http

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/door"
)

// pkiPath matches the paths of CA certificates, CRLs and OCSP. Other routes can have such a path too, such as the login of a user
// named ocsp. core.Request.Public keeps those from running.
var pkiPath = lazyregexp.New(`/(ca|ca/pem|ca_chain|crl|crl/pem|issuer/[^/]+/(crl/)?(der|pem)|ocsp|ocsp/[^/]+)$`)

const (
	maxOCSPBytes = 64 << 10
	// quorumWait is how long a request waits for a quorum, before the node responds from its own state.
	quorumWait = 1500 * time.Millisecond
)

// PKI serves only the CA certificates, CRLs and OCSP responses of pki mounts, at their paths in the API. They are public and signed,
// so they need no TLS. It ignores tokens and all other headers of the API.
func PKI(d *door.Door, logger *slog.Logger, serve func(context.Context, core.Caller, core.Request) (*core.Reply, error)) http.Handler {
	h := pkiHandler{errorWriter{logger}, serve}
	return d.Before(door.Handler{Serve: h.respond, Refuse: h.reject})
}

type pkiHandler struct {
	errorWriter
	serve func(context.Context, core.Caller, core.Request) (*core.Reply, error)
}

func (h pkiHandler) respond(w http.ResponseWriter, r *http.Request) {
	w.Header().Set("Content-Type", "application/json") // for errors
	q, err := readPKIRequest(w, r)
	if err != nil {
		h.reject(w, err)
		return
	}
	switch reply, err := h.ask(r.Context(), core.Caller{Address: door.Address(r)}, q); {
	case err != nil:
		h.reject(w, err)
	case reply.Raw() == nil || reply.MountType != "pki":
		h.reject(w, errOnlyPKI)
	default:
		h.sendRaw(w, r, http.StatusOK, reply.Raw(), nil)
	}
}

var errOnlyPKI = &door.Refusal{Code: http.StatusNotFound, Text: "this port serves only CA certificates, CRLs and OCSP responses"}

func readPKIRequest(w http.ResponseWriter, r *http.Request) (q core.Request, err error) {
	encodeOCSPPath(r.URL)
	path, err := cleanPath(r.URL)
	if err != nil || !pkiPath.MatchString(path) {
		return q, errOnlyPKI
	}
	q = core.Request{Verb: engine.VerbRead, Path: path, Public: true, Head: r.Method == http.MethodHead}
	switch r.Method {
	case http.MethodGet, http.MethodHead:
		return q, nil
	case http.MethodPost:
		r.Body = http.MaxBytesReader(w, r.Body, maxOCSPBytes)
		der, err := door.ReadBody(r)
		if err != nil {
			return q, err
		}
		q.Verb, q.Raw = engine.VerbWrite, ocspBody(der)
		q.Input.Body, err = engine.ParseBody(q.Raw)
		return q, err
	}
	return q, errMethod
}

// ask falls back to the node's own state if it reaches no quorum, because clients that insist on a revocation check would otherwise
// fail every handshake. That state may be older than the majority's, as a cached CRL may be.
func (h pkiHandler) ask(ctx context.Context, c core.Caller, q core.Request) (*core.Reply, error) {
	waiting, cancel := context.WithTimeout(ctx, quorumWait)
	defer cancel()
	reply, err := h.serve(waiting, c, q)
	failure, failed := errors.AsType[*core.Error](err)
	if err == nil || waiting.Err() == nil && !(failed && failure.Reason == conclavev1.Reason_REASON_NO_LEADER) {
		return reply, err
	}
	q.Read = &conclavev1.ReadOptions{Consistency: conclavev1.Consistency_CONSISTENCY_LOCAL}
	return h.serve(ctx, c, q)
}
