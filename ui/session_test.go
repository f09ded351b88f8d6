package ui

import (
	"context"
	"crypto/sha256"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/transport/door"
)

// agreeing is a node that allows everything, so that only the UI can end a session. Package flows has real nodes, but no manual
// clock.
type agreeing struct {
	Node
	key string
}

func (agreeing) ClusterID() string { return "c1" }

func (n agreeing) Vouch(text string) ([]byte, error) {
	sum := sha256.Sum256([]byte(n.key + text))
	return sum[:], nil
}

func (agreeing) Serve(context.Context, core.Caller, core.Request) (*core.Reply, error) {
	return &core.Reply{Data: map[string]string{"display_name": "ann"}, Wrap: &wrapped.WrapInfo{Token: redact.New([]byte("handle"))}}, nil
}

// A visitor is a browser with one cookie, in front of a node with a manual clock.
type visitor struct {
	now    time.Time
	cookie *http.Cookie
	node   agreeing
}

var plainSite = NewSite(&View{Pages: []Page{{Path: "/ui/plain", Get: func(v *Visit) error { return v.Send([]byte("in"), "") }}}})

func (b *visitor) ask(method, address, body string, header ...string) *http.Response {
	r := httptest.NewRequest(method, address, strings.NewReader(body))
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	if b.cookie != nil {
		r.AddCookie(b.cookie)
	}
	w := httptest.NewRecorder()
	o := Options{Node: b.node, Door: door.New(door.Options{}), Logger: slog.New(slog.DiscardHandler), Now: func() time.Time { return b.now }}
	plainSite.Before(http.NotFoundHandler(), o).ServeHTTP(w, r)
	if cookies := w.Result().Cookies(); len(cookies) > 0 {
		b.cookie = cookies[0]
	}
	return w.Result()
}

func (b *visitor) signIn(next string) *http.Response {
	return b.ask(http.MethodPost, "/ui/sign-in", url.Values{"by": {"token"}, "token": {"hvs.canary"}, "next": {next}}.Encode())
}

func (b *visitor) isIn(header ...string) bool {
	return b.ask(http.MethodGet, "/ui/plain", "", header...).StatusCode == http.StatusOK
}

// A session lasts while the user is active. An automatic refresh does not extend it.
func TestIdleSessionsEnd(t *testing.T) {
	b := &visitor{now: time.Unix(1e9, 0)}
	b.signIn("")
	for range 3 {
		b.now = b.now.Add(idleTimeout)
		if !b.isIn() {
			t.Fatal("the session has ended although the person was there")
		}
	}
	b.now = b.now.Add(idleTimeout)
	if !b.isIn("X-Page", "refresh") {
		t.Fatal("the session has ended early")
	}
	b.now = b.now.Add(time.Second)
	if b.isIn() {
		t.Error("the session lasts")
	}
}

// A cookie is accepted only by the cluster that issued it, and only unmodified.
func TestCookiesCannotBeMade(t *testing.T) {
	b := &visitor{}
	b.signIn("")
	good := *b.cookie
	for i := range len(good.Value) - 1 { // the last character has unused bits
		bad := good
		bad.Value = good.Value[:i] + map[bool]string{true: "B", false: "A"}[good.Value[i] == 'A'] + good.Value[i+1:]
		b.cookie = &bad
		if b.isIn() {
			t.Fatalf("a cookie is taken with another letter at %d", i)
		}
	}
	b.cookie = &good
	if !b.isIn() {
		t.Error("the cookie itself is refused")
	}
	b.node.key = "of another cluster"
	if b.isIn() {
		t.Error("another cluster takes the cookie")
	}
}

// The sign-in redirects only within the UI.
func TestSignInLeadsNowhereElse(t *testing.T) {
	for next, want := range map[string]string{"/ui/plain?a=b": "/ui/plain?a=b", "//evil.example/ui/": "/ui/", "https://evil.example/ui/": "/ui/",
		"/v1/sys/seal": "/ui/", "/ui/../v1/sys/seal": "/ui/", "/ui/%2e%2E/v1/x": "/ui/", "/ui/..//evil.example": "/ui/",
		`/ui/\evil`: "/ui/", "/ui/\n": "/ui/", "": "/ui/"} {
		if got := new(visitor).signIn(next).Header.Get("Location"); got != want {
			t.Errorf("%q leads to %q", next, got)
		}
	}
}

// Every response, including errors, forbids framing, third-party scripts and caching.
func TestHeaders(t *testing.T) {
	b := &visitor{}
	for want, answer := range map[int]*http.Response{
		http.StatusUnauthorized:     b.ask(http.MethodGet, "/ui/plain", ""),
		http.StatusMethodNotAllowed: b.ask(http.MethodDelete, "/ui/plain", ""),
		http.StatusBadRequest:       b.ask(http.MethodPost, "/ui/sign-in", "%"),
		http.StatusForbidden:        b.ask(http.MethodPost, "/ui/sign-in", "", "Sec-Fetch-Site", "same-site"),
	} {
		if answer.StatusCode != want || answer.Header.Get("Content-Security-Policy") != policy || answer.Header.Get("Cache-Control") != "no-store" {
			t.Errorf("got %d, want %d, with %v", answer.StatusCode, want, answer.Header)
		}
	}
}
