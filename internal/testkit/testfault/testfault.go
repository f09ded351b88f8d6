// Package testfault replaces the responses of the in-process stand-ins testiam, testkubeapi and testdirectory. Each of them embeds a Hook,
// so that one test can run the same faults against all. Start at Hook.Inject.
package testfault

import (
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"sync"
)

// A Kind is a way in which a response goes wrong.
type Kind int

// The kinds of faults. Only with None and Truncate does the request take effect.
const (
	None     Kind = iota
	Replace       // the response is successful, and has Body
	Reject        // the response is an error in the protocol's format, with Status and Code
	Truncate      // the connection ends in the middle of the response
	Stall         // there is no response until the client gives up, or the test ends
)

// A Fault says what happens to one request. The zero value serves it.
type Fault struct {
	Kind   Kind
	Body   string
	Status int    // an HTTP status, or an LDAP result code
	Code   string // the API's name of the error
}

// The faults that every stand-in knows. A directory translates their statuses to busy, insufficientAccessRights and unavailable.
var (
	Empty     = Body("")
	Null      = Body("null")
	Truncated = Fault{Kind: Truncate}
	Slow      = Fault{Kind: Stall}
	Throttled = Rejected(http.StatusTooManyRequests, "Throttling")
	Denied    = Rejected(http.StatusForbidden, "AccessDenied")
	Failed    = Rejected(http.StatusInternalServerError, "InternalFailure")
)

// Body returns the fault of a successful response with this body.
func Body(body string) Fault { return Fault{Kind: Replace, Body: body} }

// Rejected returns the fault of an error response.
func Rejected(status int, code string) Fault { return Fault{Kind: Reject, Status: status, Code: code} }

// A Hook records the requests of a stand-in, and chooses their faults. The stand-in documents how it names actions.
type Hook struct {
	mu      sync.Mutex // guards the fields below
	choose  func(action string) Fault
	actions []string
}

// Inject lets choose decide on each later request; nil serves them all. Calls of choose do not overlap. It may use the stand-in's
// state, but not the methods of Hook.
func (h *Hook) Inject(choose func(action string) Fault) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.choose = choose
}

// Fail injects a fault into the next requests for an action, or for any if that is "". A negative count never ends.
func (h *Hook) Fail(action string, count int, f Fault) {
	h.Inject(func(got string) Fault {
		if count == 0 || action != "" && got != action {
			return Fault{}
		}
		count--
		return f
	})
}

// Actions returns the actions that were requested since its last call, in order.
func (h *Hook) Actions() []string {
	h.mu.Lock()
	defer h.mu.Unlock()
	all := slices.Clip(h.actions)
	h.actions = nil
	return all
}

// Next records a request, and returns its fault. It is for stand-ins.
func (h *Hook) Next(action string) Fault {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.actions = append(h.actions, action)
	if h.choose == nil {
		return Fault{}
	}
	return h.choose(action)
}

// Respond answers an HTTP request whose body has been read. It is for stand-ins: serve executes the request, reject writes an error in the
// API's format, and done is closed when the test ends.
func (f Fault) Respond(w http.ResponseWriter, r *http.Request, done <-chan struct{}, serve func(http.ResponseWriter),
	reject func(w http.ResponseWriter, status int, code string)) {
	switch f.Kind {
	case None:
		serve(w)
	case Replace:
		_, _ = io.WriteString(w, f.Body) // the client may be gone
	case Reject:
		reject(w, f.Status, f.Code)
	case Truncate:
		whole := httptest.NewRecorder()
		serve(whole)
		maps.Copy(w.Header(), whole.Header())
		w.Header().Set("Content-Length", strconv.Itoa(whole.Body.Len()))
		w.WriteHeader(whole.Code)
		_, _ = w.Write(whole.Body.Bytes()[:whole.Body.Len()/2]) // the server closes a connection after a short body
	case Stall:
		select {
		case <-r.Context().Done():
		case <-done:
		}
		panic(http.ErrAbortHandler)
	}
}
