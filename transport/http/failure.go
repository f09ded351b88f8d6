package http

import (
	"errors"
	"log/slog"
	"maps"
	"math"
	"net/http"
	"strconv"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/door"
)

// An errorWriter writes error responses, and logs internal errors.
type errorWriter struct{ logger *slog.Logger }

// reject writes an error in Vault's wording. Clients match some of these texts, so they are part of the API.
func (r errorWriter) reject(w http.ResponseWriter, err error) {
	if own, ok := errors.AsType[*door.Refusal](err); ok {
		if own.Code == http.StatusServiceUnavailable {
			w.Header().Set("Retry-After", "1")
		}
		if own.Text == "" {
			fail(w, own.Code)
		} else {
			fail(w, own.Code, own.Text)
		}
		return
	}
	if protocol, ok := errors.AsType[*engine.ProtocolError](err); ok {
		maps.Copy(w.Header(), protocol.Response.Header)
		w.Header().Set("Content-Type", protocol.Response.ContentType)
		w.WriteHeader(protocol.Response.Status)
		_, _ = w.Write(protocol.Response.Body) // it fails only if the client has disconnected
		return
	}
	var e *core.Error
	if !errors.As(err, &e) {
		r.logger.Error(logFailed, "error", err)
		e = errInternal
	} else if e.Reason == conclavev1.Reason_REASON_INTERNAL {
		r.logger.Error(logFailed, "error", errors.Unwrap(e))
	}
	wait := e.RetryAfter
	if e.Repeatable {
		wait = max(wait, time.Second)
	}
	if wait > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(wait.Seconds()))))
	}
	code, text := formatError(e)
	if text == "" {
		fail(w, code)
		return
	}
	fail(w, code, text)
}

// logFailed is the log message for an internal error.
const logFailed = "a request failed with an internal error; if it names no cause that you can fix, report it with the file from 'conclave operator debug'"

// errInternal is the response to an unclassified failure, such as a panic.
var errInternal = &core.Error{Reason: conclavev1.Reason_REASON_INTERNAL, Outcome: conclavev1.Outcome_OUTCOME_UNKNOWN,
	Message: "internal error", Hint: "see the node's log; check whether the request was applied before you retry"}

// Clients retry automatically after most 5xx codes (docs/guides/retries.md). That is safe for a request that was not executed, or
// that has an idempotency key. Any other request with an unknown outcome gets a code that clients do not retry.
const (
	codeUnknown    = http.StatusConflict
	codeRepeatable = http.StatusServiceUnavailable
)

// statuses maps reasons to status codes, for requests that were not executed.
var statuses = map[conclavev1.Reason]int{
	conclavev1.Reason_REASON_INVALID:                http.StatusBadRequest,
	conclavev1.Reason_REASON_UNAUTHENTICATED:        http.StatusForbidden,
	conclavev1.Reason_REASON_DENIED:                 http.StatusForbidden,
	conclavev1.Reason_REASON_NOT_FOUND:              http.StatusNotFound,
	conclavev1.Reason_REASON_VERSION_DELETED:        http.StatusNotFound,
	conclavev1.Reason_REASON_VERSION_DESTROYED:      http.StatusNotFound,
	conclavev1.Reason_REASON_CAS_MISMATCH:           http.StatusBadRequest,
	conclavev1.Reason_REASON_CAS_REQUIRED:           http.StatusBadRequest,
	conclavev1.Reason_REASON_CONFLICT:               http.StatusServiceUnavailable,
	conclavev1.Reason_REASON_IDEMPOTENCY_MISMATCH:   http.StatusBadRequest,
	conclavev1.Reason_REASON_TOO_LARGE:              http.StatusRequestEntityTooLarge,
	conclavev1.Reason_REASON_SEALED:                 http.StatusServiceUnavailable,
	conclavev1.Reason_REASON_NOT_INITIALIZED:        http.StatusServiceUnavailable,
	conclavev1.Reason_REASON_ALREADY_INITIALIZED:    http.StatusBadRequest,
	conclavev1.Reason_REASON_NO_LEADER:              http.StatusServiceUnavailable,
	conclavev1.Reason_REASON_OVERLOADED:             http.StatusServiceUnavailable,
	conclavev1.Reason_REASON_DISK_FULL:              http.StatusServiceUnavailable,
	conclavev1.Reason_REASON_JOIN_TOKEN_INVALID:     http.StatusForbidden,
	conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED:     http.StatusForbidden,
	conclavev1.Reason_REASON_LEASE_EXPIRED:          http.StatusBadRequest,
	conclavev1.Reason_REASON_LEASE_EXISTS:           http.StatusBadRequest,
	conclavev1.Reason_REASON_INTERNAL:               http.StatusInternalServerError,
	conclavev1.Reason_REASON_UNKNOWN_OUTCOME:        codeUnknown,
	conclavev1.Reason_REASON_SHARE_GARBLED:          http.StatusBadRequest,
	conclavev1.Reason_REASON_SHARE_WRONG:            http.StatusBadRequest,
	conclavev1.Reason_REASON_SHARE_REPEATED:         http.StatusBadRequest,
	conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER:  http.StatusBadRequest,
	conclavev1.Reason_REASON_SHARE_WRONG_GENERATION: http.StatusBadRequest,
	conclavev1.Reason_REASON_UNSAFE:                 http.StatusBadRequest,
	conclavev1.Reason_REASON_INDEX_NOT_REACHED:      http.StatusPreconditionFailed,
	conclavev1.Reason_REASON_OUTSIDE:                http.StatusBadGateway,
	conclavev1.Reason_REASON_QUOTA:                  http.StatusTooManyRequests,
}

// formatError returns the status code and text for an error of core.
func formatError(e *core.Error) (code int, text string) {
	if e.Outcome == conclavev1.Outcome_OUTCOME_UNKNOWN {
		text = e.Message + "; " + e.Hint
		if e.Repeatable {
			return codeRepeatable, text
		}
		return codeUnknown, text
	}
	var invalid *engine.InvalidError
	code = statuses[e.Reason]
	switch {
	case errors.Is(e, fault.ErrNoMount):
		return code, "no handler for route. route entry not found."
	case errors.Is(e, fault.ErrInvalidToken): // Vault Agent logs in again only if it finds both texts
		return code, "2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n"
	case errors.Is(e, core.ErrNoRoute):
		return http.StatusNotFound, "1 error occurred:\n\t* unsupported path\n\n"
	case errors.Is(e, core.ErrNoVerb):
		return http.StatusMethodNotAllowed, "1 error occurred:\n\t* unsupported operation\n\n"
	case errors.As(e, &invalid):
		return code, invalid.Why
	case errors.As(e, new(interface{ StorageLimit() })): // the status suggests a retry, which does not help
		return code, e.Message + "; " + e.Hint
	}
	switch e.Reason {
	case conclavev1.Reason_REASON_UNAUTHENTICATED:
		return code, "permission denied"
	case conclavev1.Reason_REASON_DENIED:
		if e.Message != "permission denied" {
			return code, e.Message
		}
		return code, "1 error occurred:\n\t* permission denied\n\n"
	case conclavev1.Reason_REASON_NOT_FOUND:
		return code, ""
	case conclavev1.Reason_REASON_CAS_MISMATCH:
		return code, "check-and-set parameter did not match the current version"
	case conclavev1.Reason_REASON_CAS_REQUIRED:
		return code, "check-and-set parameter required for this call"
	case conclavev1.Reason_REASON_SEALED:
		return code, "Vault is sealed"
	case conclavev1.Reason_REASON_NOT_INITIALIZED:
		return code, "Vault is not initialized"
	case conclavev1.Reason_REASON_ALREADY_INITIALIZED:
		return code, "Vault is already initialized"
	}
	return code, e.Message
}
