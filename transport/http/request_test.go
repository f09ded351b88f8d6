package http

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/door"
)

// recorder is a node that records its requests and returns scripted responses. internal/e2e/thirdparty tests a real node's
// responses.
type recorder struct {
	asked  *core.Request
	caller core.Caller
	reply  *core.Reply
	err    error
	status *conclavev1.GetStatusResponse
	gauges metrics.Samples

	after   uint64
	changes []core.Change
	watched chan struct{} // if not nil, a watch sends a value on it, and then lasts until it is closed

	snapshot string
	saving   error // the error from saving it
}

func (n *recorder) Serve(_ context.Context, c core.Caller, q core.Request) (*core.Reply, error) {
	n.asked, n.caller = &q, c
	if n.reply == nil && n.err == nil {
		return &core.Reply{}, nil
	}
	return n.reply, n.err
}

// Watch reports the recorded changes, and ends with the scripted error.
func (n *recorder) Watch(_ context.Context, c core.Caller, q core.Request, after uint64, l core.Listener) error {
	n.asked, n.caller, n.after = &q, c, after
	if len(n.changes) > 0 {
		if err := l.Begun(); err != nil {
			return err
		}
	}
	for _, change := range n.changes {
		if err := l.Change(change); err != nil {
			return err
		}
	}
	if n.watched != nil {
		n.watched <- struct{}{}
		<-n.watched
	}
	return n.err
}

func (n *recorder) Status(context.Context) (*conclavev1.GetStatusResponse, error) {
	return n.status, nil
}

var errRecorder = errors.New("a recorder does nothing")

func (n *recorder) Init(context.Context, *conclavev1.InitRequest) (*conclavev1.InitResponse, error) {
	return nil, errRecorder
}
func (n *recorder) Unseal(context.Context, core.Caller, *conclavev1.UnsealRequest) (*conclavev1.UnsealResponse, error) {
	return nil, errRecorder
}
func (n *recorder) Seal(context.Context, core.Caller) error { return errRecorder }
func (n *recorder) Members(context.Context, core.Caller) (*conclavev1.MembersResponse, error) {
	return nil, errRecorder
}
func (n *recorder) SaveSnapshot(_ context.Context, _ core.Caller, w io.Writer) error {
	if _, err := io.WriteString(w, n.snapshot); err != nil {
		return err
	}
	return n.saving
}

func (n *recorder) RestoreSnapshot(_ context.Context, _ core.Caller, _ []string, r io.Reader, permitted func()) (*conclavev1.RestoreSnapshotResponse, error) {
	if n.saving != nil {
		return nil, n.saving
	}
	permitted()
	all, err := io.ReadAll(r)
	n.snapshot = string(all)
	return nil, err
}

func (n *recorder) RemoveMember(context.Context, core.Caller, string) error { return errRecorder }
func (n *recorder) TransferLeadership(context.Context, core.Caller, string) (string, error) {
	return "", errRecorder
}

func (n *recorder) ClusterID() string { return "00112233445566778899aabbccddeeff" }
func (n *recorder) Vouch(text string) ([]byte, error) {
	m := hmac.New(sha256.New, []byte("a key"))
	m.Write([]byte(text))
	return m.Sum(nil), nil
}
func (n *recorder) Host(context.Context, core.Caller) (*Host, string, error) {
	return &Host{Machine: Machine{Hostname: "here"}}, "an id", n.err
}
func (n *recorder) Settings(_ context.Context, c core.Caller, path string) (*Settings, error) {
	n.caller = c
	if n.err != nil {
		return nil, n.err
	}
	return &Settings{APIAddr: path, LogLevel: "debug"}, nil
}

func (n *recorder) Numbers(_ context.Context, c core.Caller) (metrics.Samples, error) {
	n.caller = c
	return n.gauges, n.err
}

// mark returns a node's mark for an index.
func mark(index uint64) string { return (&handler{node: &recorder{}}).mark(index) }

func newRequest(method, target, body string, headers ...string) (*http.Request, *httptest.ResponseRecorder) {
	r := httptest.NewRequest(method, target, strings.NewReader(body))
	for i := 0; i < len(headers); i += 2 {
		r.Header.Add(headers[i], headers[i+1])
	}
	return r, httptest.NewRecorder()
}

func newHandler(n Node) http.Handler {
	return Handler(Options{Node: n, Version: "1.17.0+conclave", Logger: slog.New(slog.DiscardHandler)})
}

func newServer(t *testing.T, n Node) *httptest.Server {
	s := httptest.NewUnstartedServer(newHandler(n))
	door.Harden(s.Config)
	s.Start()
	t.Cleanup(s.Close)
	return s
}

func send(n *recorder, method, target, body string, headers ...string) *httptest.ResponseRecorder {
	r, w := newRequest(method, target, body, headers...)
	newHandler(n).ServeHTTP(w, r)
	return w
}

func replyAt(index uint64) *core.Reply { return &core.Reply{Index: index} }

const (
	notDone = conclavev1.Outcome_OUTCOME_NOT_DONE
	unknown = conclavev1.Outcome_OUTCOME_UNKNOWN
)

// How methods, parameters and headers map to requests.
func TestRequestsAreUnderstood(t *testing.T) {
	for name, c := range map[string]struct {
		method, target, body string
		headers              []string
		verb                 engine.Verb
		path                 string
	}{
		"read":                 {method: "GET", target: "/v1/secret/data/a", verb: engine.VerbRead, path: "secret/data/a"},
		"read of a directory":  {method: "GET", target: "/v1/secret/data/a/", verb: engine.VerbRead, path: "secret/data/a"},
		"list by method":       {method: "LIST", target: "/v1/secret/metadata", verb: engine.VerbList, path: "secret/metadata"},
		"list by parameter":    {method: "GET", target: "/v1/secret/metadata/?list=true", verb: engine.VerbList, path: "secret/metadata"},
		"no list by parameter": {method: "GET", target: "/v1/secret/x?list=0", verb: engine.VerbRead, path: "secret/x"},
		"put":                  {method: "PUT", target: "/v1/x/y", body: `{"a":1}`, verb: engine.VerbWrite, path: "x/y"},
		"post without a type":  {method: "POST", target: "/v1/x/y", body: `{"a":1}`, verb: engine.VerbWrite, path: "x/y"},
		"a form": {method: "POST", target: "/v1/x/y", body: `a=1`,
			headers: []string{"Content-Type", "application/x-www-form-urlencoded"}, verb: engine.VerbWrite, path: "x/y"},
		"patch": {method: "PATCH", target: "/v1/x/y", body: `{"a":1}`,
			headers: []string{"Content-Type", "application/merge-patch+json"}, verb: engine.VerbPatch, path: "x/y"},
		"delete":             {method: "DELETE", target: "/v1/x/y", verb: engine.VerbDelete, path: "x/y"},
		"an escaped name":    {method: "GET", target: "/v1/x/a%20b", verb: engine.VerbRead, path: "x/a b"},
		"the root namespace": {method: "GET", target: "/v1/x/y", headers: []string{"X-Vault-Namespace", "root"}, verb: engine.VerbRead, path: "x/y"},
	} {
		n := &recorder{}
		w := send(n, c.method, c.target, c.body, c.headers...)
		if n.asked == nil || n.asked.Verb != c.verb || n.asked.Path != c.path {
			t.Errorf("%s: asked %+v, answered %d %s", name, n.asked, w.Code, w.Body)
			continue
		}
		if c.body != "" && strings.Trim(string(n.asked.Input.Body["a"]), `"`) != "1" {
			t.Errorf("%s: body %v", name, n.asked.Input.Body)
		}
	}
	n := &recorder{}
	send(n, "GET", "/v1/x", "", "Authorization", "Bearer t", "X-Conclave-Reason", "why", "X-Vault-Wrap-TTL", "5m", "X-Vault-Index", mark(7))
	if string(n.caller.Token.Expose()) != "t" || n.caller.Reason != "why" || n.asked.WrapTTL != 5*time.Minute || n.asked.Read.AtLeastIndex != 7 {
		t.Errorf("asked %+v by %+v", n.asked, n.caller)
	}
}

// An invalid request is rejected before it reaches the node, with a code and a message that does not quote the request.
func TestBadRequests(t *testing.T) {
	for name, c := range map[string]struct {
		method, target, body string
		headers              []string
		code                 int
	}{
		"no API":                {"GET", "/ui/", "", nil, 404},
		"no path":               {"GET", "/v1/", "", nil, 404},
		"an empty segment":      {"PUT", "/v1/a//b", "{}", nil, 400},
		"dots":                  {"GET", "/v1/a/../b", "", nil, 400},
		"escaped dots":          {"GET", "/v1/a/%2e%2e/b", "", nil, 400},
		"one dot":               {"GET", "/v1/a/./b", "", nil, 400},
		"NUL":                   {"GET", "/v1/a%00" + canary, "", nil, 400},
		"a newline":             {"GET", "/v1/a%0a" + canary, "", nil, 400},
		"invalid UTF-8":         {"GET", "/v1/a%ff" + canary, "", nil, 400},
		"a long path":           {"GET", "/v1/" + strings.Repeat("a", 5000), "", nil, 400},
		"writing to a folder":   {"PUT", "/v1/a/", `{}`, nil, 400},
		"a bad list parameter":  {"GET", "/v1/a?list=" + canary, "", nil, 400},
		"an unknown method":     {"BREW", "/v1/a", "", nil, 405},
		"HEAD of help":          {"HEAD", "/v1/a?help=1", "", nil, 405},
		"HEAD that wraps":       {"HEAD", "/v1/a", "", []string{"X-Vault-Wrap-TTL", "60"}, 405},
		"HEAD of a watch":       {"HEAD", "/v1/a", "", []string{"Accept", "text/event-stream"}, 405},
		"PATCH of no patch":     {"PATCH", "/v1/a", `{}`, []string{"Content-Type", "application/json"}, 415},
		"an unknown namespace":  {"GET", "/v1/a", "", []string{"X-Vault-Namespace", canary}, 404},
		"a bad wrap TTL":        {"GET", "/v1/a", "", []string{"X-Vault-Wrap-TTL", canary}, 400},
		"a negative wrap TTL":   {"GET", "/v1/a", "", []string{"X-Vault-Wrap-TTL", "-5"}, 400},
		"an endless wrap TTL":   {"GET", "/v1/a", "", []string{"X-Vault-Wrap-TTL", "900000h"}, 400},
		"a foreign index":       {"GET", "/v1/a", "", []string{"X-Vault-Index", canary}, 400},
		"a bad help parameter":  {"GET", "/v1/a?help=" + canary, "", nil, 400},
		"help by PUT":           {"PUT", "/v1/a?help=1", "{}", nil, 405},
		"a long reason":         {"GET", "/v1/a", "", []string{"X-Conclave-Reason", canary + strings.Repeat("x", 512)}, 400},
		"a reason in two lines": {"GET", "/v1/a", "", []string{"X-Conclave-Reason", "a\t" + canary}, 400},
		"a reason, not UTF-8":   {"GET", "/v1/a", "", []string{"X-Conclave-Reason", "\xff" + canary}, 400},
		"a token with a NUL":    {"GET", "/v1/a", "", []string{"X-Vault-Token", "a\x00" + canary}, 400},
		"a bad bearer":          {"GET", "/v1/a", "", []string{"Authorization", "Bearer a " + canary}, 400},
		"a number":              {"PUT", "/v1/a", "12345", nil, 400},
		"text":                  {"PUT", "/v1/a", `"` + canary + `"`, nil, 400},
		"no JSON":               {"PUT", "/v1/a", canary, nil, 400},
		"msgpack":               {"PUT", "/v1/a", "\x81\xa1a\xa1" + canary, []string{"Content-Type", "application/msgpack"}, 400},
		"a form of no sense":    {"PUT", "/v1/a", "a=%zz" + canary, []string{"Content-Type", "application/x-www-form-urlencoded"}, 400},
		"a trailing slash":      {"DELETE", "/v1//a", "", nil, 400},
		"escaped slashes":       {"GET", "/v1/a%2f%2fb", "", nil, 400},
		"an escaped dot":        {"GET", "/v1/a/%2e/b", "", nil, 400},
		"a bad consistency":     {"GET", "/v1/a", "", []string{"X-Conclave-Consistency", canary}, 400},
		"a token with a space":  {"GET", "/v1/a", "", []string{"X-Vault-Token", "a " + canary}, 400},
		"an array":              {"PUT", "/v1/a", `["` + canary + `"]`, nil, 400},
		"half an object":        {"PUT", "/v1/a", `{"` + canary, nil, 400},
		"two objects":           {"PUT", "/v1/a", `{} {}`, nil, 400},
		"a deep nest":           {"PUT", "/v1/a", `{"a":` + strings.Repeat("[", 1000) + strings.Repeat("]", 1000) + `}`, nil, 400},
		"a body that is large":  {"PUT", "/v1/a", `{"a":"` + strings.Repeat("x", door.MaxBody) + `"}`, nil, 413},
		"a query with bad code": {"GET", "/v1/a?x=%zz" + canary, "", nil, 400},
	} {
		n := &recorder{}
		w := send(n, c.method, c.target, c.body, c.headers...)
		if w.Code != c.code || n.asked != nil {
			t.Errorf("%s: code %d, asked %v; want %d: %s", name, w.Code, n.asked, c.code, w.Body)
		}
		if strings.Contains(w.Body.String(), canary) {
			t.Errorf("%s: the answer repeats what was sent: %s", name, w.Body)
		}
		var body struct{ Errors []string }
		if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || body.Errors == nil {
			t.Errorf("%s: the answer is no error: %s", name, w.Body)
		}
		if w.Header().Get("Content-Type") != "application/json" || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: headers %v", name, w.Header())
		}
	}
}

// Clients retry after most 5xx codes. A request with an unknown outcome gets such a code only if it has an idempotency key,
// whatever the cause.
func TestUnknownOutcomesAreNotRepeated(t *testing.T) {
	audit := core.Error{Reason: conclavev1.Reason_REASON_INTERNAL, Outcome: unknown, Message: "the log"}
	late := core.Error{Reason: conclavev1.Reason_REASON_UNKNOWN_OUTCOME, Outcome: unknown, Message: "whether", Hint: "look"}
	keyed := late
	keyed.Repeatable = true
	for name, c := range map[string]struct {
		node Node
		code int
		wait string
		text string
	}{
		"no answer in time":          {&recorder{err: &late}, 409, "", "whether; look"},
		"no answer in time, a key":   {&recorder{err: &keyed}, 503, "1", "whether; look"},
		"the audit log is broken":    {&recorder{err: &audit}, 409, "", "the log"},
		"an error nobody has a word": {&recorder{err: errors.New("secret detail")}, 409, "", "internal error"},
		"a panic":                    {&panicker{}, 409, "", "internal error"},
	} {
		for _, method := range []string{"PUT", "DELETE", "GET"} { // a read may create a database user
			r, w := newRequest(method, "/v1/a", "")
			newHandler(c.node).ServeHTTP(w, r)
			if w.Code != c.code || w.Header().Get("Retry-After") != c.wait || !strings.Contains(w.Body.String(), c.text) ||
				strings.Contains(w.Body.String(), "secret") {
				t.Errorf("%s, %s: %d after %q, %s", name, method, w.Code, w.Header().Get("Retry-After"), w.Body)
			}
		}
	}
}

// Every reason has a code.
func TestReasonsHaveCodes(t *testing.T) {
	for n, name := range conclavev1.Reason_name {
		if reason := conclavev1.Reason(n); reason != conclavev1.Reason_REASON_UNSPECIFIED && statuses[reason] == 0 {
			t.Errorf("%s has none", name)
		}
	}
}

// The idempotency key comes from one header.
func TestIdempotencyKeys(t *testing.T) {
	for name, c := range map[string]struct {
		headers []string
		key     string
		code    int
	}{
		"none":      {nil, "", 204},
		"one":       {[]string{"Idempotency-Key", "8e03978e-40d5"}, "8e03978e-40d5", 204},
		"quoted":    {[]string{"idempotency-key", `"8e03"`}, `"8e03"`, 204},
		"two":       {[]string{"Idempotency-Key", "a", "Idempotency-Key", "b"}, "", 400},
		"empty":     {[]string{"Idempotency-Key", ""}, "", 400},
		"not ASCII": {[]string{"Idempotency-Key", "schlüssel"}, "", 400},
	} {
		n := &recorder{}
		if w := send(n, "DELETE", "/v1/a", "", c.headers...); w.Code != c.code || n.asked != nil && n.asked.IdempotencyKey != c.key {
			t.Errorf("%s: %d, asked %+v", name, w.Code, n.asked)
		}
	}
}

// The codes and texts that clients match.
func TestErrorsAsClientsKnowThem(t *testing.T) {
	for name, c := range map[string]struct {
		err  error
		code int
		text string
	}{
		"sealed":   {&core.Error{Reason: conclavev1.Reason_REASON_SEALED, Message: "x"}, 503, "Vault is sealed"},
		"no token": {&core.Error{Reason: conclavev1.Reason_REASON_UNAUTHENTICATED, Message: "no token was sent"}, 403, "permission denied"},
		"an invalid token": {&core.Error{Reason: conclavev1.Reason_REASON_UNAUTHENTICATED, Message: "x", Cause: fault.ErrInvalidToken}, 403,
			"2 errors occurred:\n\t* permission denied\n\t* invalid token\n\n"},
		"not allowed": {fault.Denied("permission denied"), 403, "1 error occurred:\n\t* permission denied\n\n"},
		"not found":   {&core.Error{Reason: conclavev1.Reason_REASON_NOT_FOUND, Message: "x"}, 404, ""},
		"check-and-set": {&core.Error{Reason: conclavev1.Reason_REASON_CAS_MISMATCH, Message: "x"}, 400,
			"check-and-set parameter did not match the current version"},
		"a busy cluster": {&core.Error{Reason: conclavev1.Reason_REASON_OVERLOADED, Message: "busy", RetryAfter: 200 * time.Millisecond}, 503, "busy"},
		"a node behind":  {&core.Error{Reason: conclavev1.Reason_REASON_INDEX_NOT_REACHED, Message: "behind"}, 412, "behind"},
		"nothing done":   {&core.Error{Reason: conclavev1.Reason_REASON_INTERNAL, Outcome: notDone, Message: "no"}, 500, "no"},
		"others wrote":   {&core.Error{Reason: conclavev1.Reason_REASON_CONFLICT, Outcome: notDone, Message: "again"}, 503, "again"},
		"a foreign key":  {&core.Error{Reason: conclavev1.Reason_REASON_IDEMPOTENCY_MISMATCH, Outcome: notDone, Message: "used"}, 400, "used"},
	} {
		w := send(&recorder{err: c.err}, "GET", "/v1/a", "")
		var body struct{ Errors []string }
		if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || w.Code != c.code {
			t.Errorf("%s: %d %s", name, w.Code, w.Body)
		}
		if got := strings.Join(body.Errors, "|"); got != c.text {
			t.Errorf("%s: text %q, want %q", name, got, c.text)
		}
		if c.code == 503 && name == "a busy cluster" && w.Header().Get("Retry-After") != "1" {
			t.Errorf("%s: no hint when to retry", name)
		}
	}
}

// The envelope always has all its keys, and an empty response is a 204.
func TestEnvelope(t *testing.T) {
	w := send(&recorder{}, "PUT", "/v1/a", "{}")
	if w.Code != 204 || w.Body.Len() != 0 {
		t.Errorf("nothing: %d %q", w.Code, w.Body)
	}
	r := &core.Reply{Index: 9, Form: engine.AtTop}
	r.Data = map[string]string{"k": "<v>"}
	w = send(&recorder{reply: r}, "GET", "/v1/sys/mounts", "")
	var body map[string]any
	if err := json.Unmarshal(w.Body.Bytes(), &body); err != nil || w.Code != 200 {
		t.Fatalf("%d %s", w.Code, w.Body)
	}
	for _, key := range []string{"request_id", "lease_id", "renewable", "lease_duration", "data", "wrap_info", "warnings", "auth"} {
		if _, there := body[key]; !there {
			t.Errorf("the envelope lacks %s", key)
		}
	}
	if body["k"] != "<v>" {
		t.Error("the data is not at the top")
	}
	if got := w.Header().Get("X-Vault-Index"); got != mark(9) {
		t.Errorf("index %q", got)
	}
	r.Missing = true
	if w = send(&recorder{reply: r}, "GET", "/v1/x", ""); w.Code != 404 {
		t.Errorf("missing: %d", w.Code)
	}
}

// A load balancer reads a node's state from a configurable status code.
func TestHealth(t *testing.T) {
	for _, c := range []struct {
		initialized, sealed bool
		role, query         string
		code                int
		hindrance           conclavev1.Hindrance
	}{
		{true, false, "leader", "", 200, 0},
		{true, false, "follower", "", 429, 0},
		{true, false, "follower", "?standbyok=true", 200, 0},
		{true, false, "follower", "?standbycode=299", 299, 0},
		{true, false, "leader", "?activecode=222", 222, 0},
		{true, true, "follower", "", 503, 0},
		{true, true, "follower", "?sealedcode=299", 299, 0},
		{false, true, "uninitialized", "", 501, 0},
		{false, true, "uninitialized", "?uninitcode=200", 200, 0},
		{true, false, "leader", "?activecode=9999", 200, 0},
		// An unsealed node that is not ready is not a standby, whatever standbyok says.
		{true, false, "candidate", "?standbyok=true", 474, conclavev1.Hindrance_HINDRANCE_NO_LEADER},
		{true, false, "follower", "?standbyok=true", 530, conclavev1.Hindrance_HINDRANCE_REMOVED},
		{true, false, "leader", "", 503, conclavev1.Hindrance_HINDRANCE_AUDIT},
		{true, false, "leader", "", 503, 99},
		{true, false, "candidate", "?haunhealthycode=299", 299, conclavev1.Hindrance_HINDRANCE_NO_LEADER},
		{true, false, "follower", "?removedcode=299", 299, conclavev1.Hindrance_HINDRANCE_REMOVED},
		// A check that counts sealed nodes as alive must not restart these.
		{true, false, "candidate", "?sealedcode=204", 204, conclavev1.Hindrance_HINDRANCE_NO_LEADER},
		{true, false, "follower", "?sealedcode=204", 204, conclavev1.Hindrance_HINDRANCE_REMOVED},
		{true, false, "leader", "?sealedcode=204", 204, conclavev1.Hindrance_HINDRANCE_AUDIT},
	} {
		n := &recorder{status: &conclavev1.GetStatusResponse{Initialized: c.initialized, Sealed: c.sealed, Role: c.role,
			Hindrance: c.hindrance, ClusterId: "0123456789abcdef"}}
		for _, method := range []string{"GET", "HEAD"} {
			if w := send(n, method, "/v1/sys/live", ""); w.Code != 200 {
				t.Errorf("%s sys/live of %+v: %d", method, c, w.Code)
			}
			w := send(n, method, "/v1/sys/health"+c.query, "")
			// A code that forbids a body has none, because HTTP/2 clients would treat one as a broken connection.
			if w.Code != c.code || (method == "HEAD" || c.code == 204) != (w.Body.Len() == 0) || c.code == 204 && w.Header().Get("Content-Length") != "" {
				t.Errorf("%s %+v: %d %s", method, c, w.Code, w.Body)
			}
		}
	}
}

// A nearly full node that can still read is healthy, unless the check asks for writes.
func TestHealthOfAReadOnlyNode(t *testing.T) {
	for _, c := range []struct {
		full  bool
		query string
		code  int
	}{{true, "", 200}, {true, "?readonlycode=503", 503}, {false, "?readonlycode=503", 200}} {
		n := &recorder{status: &conclavev1.GetStatusResponse{Initialized: true, Role: "leader", DiskNearlyFull: c.full, ClusterId: "0123456789abcdef"}}
		if w := send(n, "GET", "/v1/sys/health"+c.query, ""); w.Code != c.code {
			t.Errorf("%+v: %d %s", c, w.Code, w.Body)
		}
	}
}

// An overloaded node rejects requests immediately.
func TestOverload(t *testing.T) {
	entered, leave := make(chan struct{}), make(chan struct{})
	told := 0
	h := Handler(Options{Node: &slow{recorder{}, entered, leave}, Logger: slog.New(slog.DiscardHandler),
		Door: door.New(door.Options{MaxInFlight: 1, Busy: func(netip.Addr, error) { told++ }})})
	go h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequest("GET", "/v1/a", nil))
	<-entered
	w := httptest.NewRecorder()
	h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/a", nil))
	close(leave)
	if w.Code != 503 || w.Header().Get("Retry-After") == "" || told != 1 {
		t.Errorf("%d %v; the node heard of %d", w.Code, w.Header(), told)
	}
}

// Hanging requests from one address cannot exhaust a node: they leave slots for others.
func TestOneAddressLeavesRequestsToOthers(t *testing.T) {
	for method, body := range map[string]string{"GET": "", "PUT": "{}"} {
		entered, leave := make(chan struct{}), make(chan struct{})
		h := Handler(Options{Node: &slow{recorder{}, entered, leave}, Logger: slog.New(slog.DiscardHandler), Door: door.New(door.Options{MaxInFlight: 16})})
		send := func(from string) int {
			r, w := httptest.NewRequest(method, "/v1/a", strings.NewReader(body)), httptest.NewRecorder()
			r.RemoteAddr = from
			h.ServeHTTP(w, r)
			return w.Code
		}
		var all sync.WaitGroup
		refused, other := make(chan int, 16), make(chan struct{})
		for range 16 {
			all.Go(func() {
				if code := send("192.0.2.7:1"); code >= 300 {
					refused <- code
				}
			})
		}
		for range 15 {
			<-entered
		}
		if code := <-refused; code != 503 {
			t.Errorf("%s above the bound: %d", method, code)
		}
		all.Go(func() {
			if code := send("192.0.2.8:1"); code >= 300 {
				t.Errorf("%s from another address: %d", method, code)
			}
			close(other)
		})
		select {
		case <-entered:
		case <-other:
		}
		close(leave)
		all.Wait()
	}
}

// Endless bodies block other bodies, but not requests without one, whatever length they declare: on HTTP/2, a stream may stay
// open although its length is 0.
func TestEndlessBodies(t *testing.T) {
	h := Handler(Options{Node: &recorder{status: &conclavev1.GetStatusResponse{Initialized: true, Role: "leader"}},
		Logger: slog.New(slog.DiscardHandler), Door: door.New(door.Options{MaxInFlight: 1})})
	serve := func(r *http.Request) int {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		return w.Code
	}
	for _, length := range []int64{-1, 0, 2} {
		body, more := io.Pipe()
		endless := httptest.NewRequest("PUT", "/v1/a", body)
		endless.ContentLength = length
		ended := make(chan int)
		go func() { ended <- serve(endless) }()
		if _, err := more.Write([]byte("{")); err != nil { // returns once it is being read
			t.Fatal(err)
		}
		for _, c := range []struct {
			method, path, body string
			code               int
		}{{"GET", "/v1/sys/health", "", 200}, {"GET", "/v1/a", "", 204}, {"PUT", "/v1/a", "{}", 503}} {
			if code := serve(httptest.NewRequest(c.method, c.path, strings.NewReader(c.body))); code != c.code {
				t.Errorf("%s %s beside an endless body of length %d: %d, not %d", c.method, c.path, length, code, c.code)
			}
		}
		more.Close()
		if code := <-ended; code != 400 {
			t.Errorf("half a body: %d", code)
		}
		if code := serve(httptest.NewRequest("PUT", "/v1/a", strings.NewReader("{}"))); code >= 300 {
			t.Errorf("after it: %d", code)
		}
	}
}

// slow responds when it is told to.
type slow struct {
	recorder
	entered, leave chan struct{}
}

func (n *slow) Serve(context.Context, core.Caller, core.Request) (*core.Reply, error) {
	n.entered <- struct{}{}
	<-n.leave
	return &core.Reply{}, nil
}

// No request makes the handler panic, and it passes requests on faithfully.
func FuzzRequest(f *testing.F) {
	f.Add("GET", "/v1/a/b?list=true", "", "5m")
	f.Add("PUT", "/v1/a", `{"a":{"b":[1,"\u0000"]}}`, "")
	f.Add("PATCH", "/v1/sys/health", `{`, "1d")
	f.Fuzz(func(t *testing.T, method, target, body, wrap string) {
		r, err := http.NewRequest(method, "http://x"+target, bytes.NewReader([]byte(body)))
		if err != nil {
			return
		}
		r.Header.Set("X-Vault-Wrap-TTL", wrap)
		n := &recorder{status: &conclavev1.GetStatusResponse{}}
		var logged bytes.Buffer
		w := httptest.NewRecorder()
		Handler(Options{Node: n, Version: "1", Logger: slog.New(slog.NewTextHandler(&logged, nil))}).ServeHTTP(w, r)
		if strings.Contains(logged.String(), "panic") {
			t.Fatal(logged.String())
		}
		if n.asked != nil && (strings.Contains(n.asked.Path, "//") || strings.HasPrefix(n.asked.Path, "/") || n.asked.Path == "") {
			t.Errorf("path %q", n.asked.Path)
		}
		if _, err := io.Copy(io.Discard, w.Body); err != nil {
			t.Error(err)
		}
	})
}

// A read with an extra slash is redirected. The target stays below /v1/, and is otherwise unchanged.
func TestSlashesTooMany(t *testing.T) {
	for target, want := range map[string]string{
		"/v1//cubbyhole/a":        "/v1/cubbyhole/a",
		"/v1/a///b//?list=true":   "/v1/a/b/?list=true",
		"/v1//a%2fb//c%20d?x=%2f": "/v1/a%2fb/c%20d?x=%2f",
		"/v1///example.com/a":     "/v1/example.com/a",
	} {
		for _, method := range []string{"GET", "LIST"} {
			n := &recorder{}
			if w := send(n, method, target, ""); w.Code != 307 || w.Header().Get("Location") != want || n.asked != nil {
				t.Errorf("%s %s: %d %q, want %q", method, target, w.Code, w.Header().Get("Location"), want)
			}
		}
	}
}
