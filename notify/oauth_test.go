package notify

import (
	"context"
	"crypto/tls"
	"encoding/base64"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"strings"
	"sync"
	"testing"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
)

// An office is a token endpoint and a mail server that follow Microsoft's documents. Its rejections quote what they reject.
type office struct {
	target alerts.Target

	mu       sync.Mutex
	lifetime int // of a token, in seconds
	issued   int
	valid    string   // the only token that the mail server accepts
	replies  []string // to the next messages, instead of accepting them
	accepted int
}

func newOffice(t *testing.T) *office {
	o := &office{lifetime: 3599}
	endpoint := httptest.NewTLSServer(http.HandlerFunc(o.token))
	t.Cleanup(endpoint.Close)
	secure, authority := certificate()
	l, err := tls.Listen("tcp", "127.0.0.1:0", secure)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
			go o.talk(conn)
		}
	}()
	o.target = alerts.Target{URL: engine.Secret("smtps://" + l.Addr().String()), Authority: authority, From: "conclave@example.com", To: []string{"a@example.com"},
		TokenURL: endpoint.URL + "/tenant/oauth2/v2.0/token", ClientID: "app", ClientSecret: "cAnArY~secret"}
	return o
}

func (o *office) token(w http.ResponseWriter, r *http.Request) {
	o.mu.Lock()
	defer o.mu.Unlock()
	w.Header().Set("Content-Type", "application/json")
	if r.PostFormValue("grant_type") != "client_credentials" || r.PostFormValue("client_id") != "app" || r.PostFormValue("client_secret") != "cAnArY~secret" ||
		r.PostFormValue("scope") != "https://outlook.office365.com/.default" {
		w.WriteHeader(http.StatusUnauthorized)
		fmt.Fprintf(w, `{"error": "invalid_client", "error_description": "AADSTS7000215: Invalid client secret %s."}`, r.PostFormValue("client_secret"))
		return
	}
	o.issued++
	o.valid = fmt.Sprint("cAnArY-token-", o.issued)
	fmt.Fprintf(w, `{"token_type": "Bearer", "expires_in": %d, "access_token": %q}`, o.lifetime, o.valid)
}

func (o *office) talk(conn net.Conn) {
	defer conn.Close()
	text, loggedIn := textproto.NewConn(conn), false
	text.PrintfLine("220 ready")
	for line, err := text.ReadLine(); err == nil; line, err = text.ReadLine() {
		o.mu.Lock()
		reply := "250 good"
		switch {
		case strings.HasPrefix(line, "EHLO"):
			reply = "250-hello\r\n250 AUTH LOGIN XOAUTH2"
		case line == "AUTH XOAUTH2 "+base64.StdEncoding.EncodeToString([]byte("user=conclave@example.com\x01auth=Bearer "+o.valid+"\x01\x01")):
			reply, loggedIn = "235 2.7.0 Authentication successful", true
		case !loggedIn:
			reply = "535 5.7.3 Authentication unsuccessful: " + line
		case line == "DATA":
			text.PrintfLine("354 go on")
			text.ReadDotBytes()
			if len(o.replies) > 0 {
				reply, o.replies = o.replies[0], o.replies[1:]
			} else {
				o.accepted++
			}
		}
		o.mu.Unlock()
		text.PrintfLine("%s", reply)
	}
}

func (o *office) change(do func()) {
	o.mu.Lock()
	defer o.mu.Unlock()
	do()
}

func (o *office) want(t *testing.T, err error, tokens, messages int) {
	t.Helper()
	o.change(func() {
		if err != nil || o.issued != tokens || o.accepted != messages {
			t.Errorf("got %v, %d tokens and %d messages, want %d and %d", err, o.issued, o.accepted, tokens, messages)
		}
	})
}

// A token serves many messages, until it expires or the mail server rejects it. No error has the client secret or a token.
func TestMailWithOAuth(t *testing.T) {
	o, s := newOffice(t), new(Sender)
	o.want(t, s.Send(t.Context(), o.target, message), 1, 1)
	o.want(t, s.Mail(t.Context(), o.target, "Hello", "text"), 1, 2)

	o.change(func() { o.valid, o.lifetime = "revoked", 1 })
	err := s.Send(t.Context(), o.target, message)
	wantFailure(t, err, "code 535: 5.7.3 Authentication unsuccessful")
	if strings.Contains(err.Error(), "dXNlcj1") {
		t.Errorf("the error has the encoded token: %v", err)
	}
	o.want(t, s.Send(t.Context(), o.target, message), 2, 3)
	o.want(t, s.Send(t.Context(), o.target, message), 3, 4) // the second token was about to expire

	o.target.ClientSecret = "cAnArY~wrong"
	wantFailure(t, s.Send(t.Context(), o.target, message), "401 AADSTS7000215: invalid_client Invalid client secret")
}

// A deferred invitation is repeated while there is time, and a rejection does not reveal its link.
func TestMailRepeatsADeferredMessage(t *testing.T) {
	o := newOffice(t)
	const text = "Open https://conclave.example.com/ui/invite#cAnArY-code now."
	ctx, cancel := context.WithTimeout(t.Context(), testwait.Timeout)
	defer cancel()
	o.change(func() { o.replies = []string{"451 4.7.500 Server busy"} })
	o.want(t, Mail(ctx, o.target, "Hello", text), 1, 1)
	o.change(func() { o.replies = []string{"451 4.7.500 Server busy", "550 5.7.1 Spam: " + text} })
	wantFailure(t, Mail(t.Context(), o.target, "Hello", text), "Server busy")
	wantFailure(t, Mail(ctx, o.target, "Hello", text), "5.7.1 Spam")
}

func TestBadOAuthSettings(t *testing.T) {
	for words, change := range map[string]func(*alerts.Target){
		"must be set together":   func(t *alerts.Target) { t.ClientID = "" },
		"either password":        func(t *alerts.Target) { t.Password = "cAnArY" },
		"must have the form":     func(t *alerts.Target) { t.TokenURL = "http://example.com/token" },
		"address of the mailbox": func(t *alerts.Target) { t.Username = "a\x01b" },
		"only to a mail":         func(t *alerts.Target) { t.URL, t.From, t.To = "syslog+tcp://example.com", "", nil },
	} {
		target := alerts.Target{URL: "smtp://example.com", From: "a@example.com", To: []string{"b@example.com"},
			TokenURL: "https://example.com/token", ClientID: "app", ClientSecret: "cAnArY"}
		change(&target)
		_, _, err := Describe(target)
		wantFailure(t, err, words)
	}
}

func TestABusyTokenEndpoint(t *testing.T) {
	o := newOffice(t)
	busy := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusTooManyRequests) }))
	defer busy.Close()
	o.target.TokenURL = busy.URL
	wantFailure(t, new(Sender).Send(t.Context(), o.target, message), "so try again later")
}
