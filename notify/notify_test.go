package notify

import (
	"bufio"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"mime/quotedprintable"
	"net"
	"net/http"
	"net/http/httptest"
	"net/mail"
	"net/textproto"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
	"github.com/conclave-secrets/conclave/internal/testkit/testmail"
)

const hostile = "oidc/eve\r\nBcc: eve@example.com\r\n.\r\n<82>1 \x1b[2J"

var message = Message{Channel: "pager", Time: time.Unix(1_767_225_600, 0), Alerts: []alerts.Alert{
	{ID: 7, Kind: "honey", Severity: alerts.Critical, Identity: hostile, Sentence: hostile + " read it.", Next: "conclave incident open"},
	{ID: 8, Kind: "paths", Severity: alerts.Medium, Sentence: "Zoë read much.", Paths: slices.Repeat([]string{strings.Repeat("p", 250)}, 10)},
}}

// certificate returns a certificate for 127.0.0.1, and its CA.
func certificate() (*tls.Config, string) {
	s := httptest.NewTLSServer(nil)
	defer s.Close()
	return &tls.Config{Certificates: s.TLS.Certificates}, string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw}))
}

// serve accepts one connection. The channel receives the result of talk.
func serve(t *testing.T, talk func(net.Conn) []string) (address string, heard chan []string) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	heard = make(chan []string, 1)
	go func() {
		if conn, err := l.Accept(); err == nil {
			defer conn.Close()
			heard <- talk(conn)
		}
	}()
	return l.Addr().String(), heard
}

func wantFailure(t *testing.T, err error, words string) {
	t.Helper()
	if err == nil || !strings.Contains(err.Error(), words) || strings.Contains(err.Error(), "cAnArY") {
		t.Errorf("got %v, want %q", err, words)
	}
}

func TestWebhook(t *testing.T) {
	const key = "cAnArY-0123456789"
	gone := make(chan struct{})
	s := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		switch r.URL.Path {
		case "/cAnArY/moved":
			http.Redirect(w, r, "/good", http.StatusTemporaryRedirect)
		case "/cAnArY/hangs":
			close(gone)
			<-r.Context().Done()
			// A handler that returns sends status 200. The client can still read it, because it sends TLS's close_notify before it closes the socket.
			panic(http.ErrAbortHandler)
		case "/good":
			mac := hmac.New(sha256.New, []byte(key))
			fmt.Fprintf(mac, "1767225600.%s", body)
			var got Message
			if r.Header.Get("Conclave-Timestamp") != "1767225600" || r.Header.Get("Conclave-Signature") != fmt.Sprintf("sha256=%x", mac.Sum(nil)) ||
				json.Unmarshal(body, &got) != nil || got.Alerts[0].Identity != hostile {
				t.Errorf("got %v %s", r.Header, body)
			}
		default:
			http.Error(w, "cAnArY", http.StatusForbidden)
		}
	}))
	defer s.Close()
	_, authority := certificate()
	at := func(path string) alerts.Target {
		return alerts.Target{URL: engine.Secret(s.URL + path), SigningKey: key, Authority: authority}
	}
	if err := Send(t.Context(), at("/good"), message); err != nil {
		t.Error(err)
	}
	wantFailure(t, Send(t.Context(), at("/cAnArY/moved"), message), "redirects are not followed")
	wantFailure(t, Send(t.Context(), at("/cAnArY"), message), "status 403")
	ctx, cancel := context.WithCancel(t.Context())
	go func() { <-gone; cancel() }()
	wantFailure(t, Send(ctx, at("/cAnArY/hangs"), message), "in time")
	authority = ""
	wantFailure(t, Send(t.Context(), at("/good"), message), "certificate")
}

func checkLines(t *testing.T, scheme string, lines []string) {
	form := regexp.MustCompile(`^<(82|84)>1 2026-01-01T00:00:00.000000Z ` + regexp.QuoteMeta(hostname()) + ` conclave - (honey|paths) - (\{[^\x00-\x1f]*\})$`)
	if len(lines) != len(message.Alerts) {
		t.Fatalf("%s: got %q", scheme, lines)
	}
	for i, line := range lines {
		var a alerts.Alert
		if m := form.FindStringSubmatch(line); m == nil || len(line) > maxLine || json.Unmarshal([]byte(m[3]), &a) != nil ||
			a.Sentence != message.Alerts[i].Sentence {
			t.Errorf("%s: got %q", scheme, line)
		}
	}
}

func TestSyslog(t *testing.T) {
	secure, authority := certificate()
	for scheme, authority := range map[string]string{"syslog+tcp": "", "syslog+tls": authority} {
		address, heard := serve(t, func(conn net.Conn) (lines []string) {
			if authority != "" {
				conn = tls.Server(conn, secure)
			}
			for r := bufio.NewReader(conn); ; {
				var n int
				if _, err := fmt.Fscanf(r, "%d ", &n); err != nil {
					return lines
				}
				line, _ := io.ReadAll(io.LimitReader(r, int64(n)))
				lines = append(lines, string(line))
			}
		})
		if err := Send(t.Context(), alerts.Target{URL: engine.Secret(scheme + "://" + address), Authority: authority}, message); err != nil {
			t.Fatal(err)
		}
		checkLines(t, scheme, <-heard)
	}

	socket, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer socket.Close()
	if err := Send(t.Context(), alerts.Target{URL: engine.Secret("syslog+udp://" + socket.LocalAddr().String())}, message); err != nil {
		t.Fatal(err)
	}
	var lines []string
	for range message.Alerts {
		p := make([]byte, 1<<16)
		n, _, _ := socket.ReadFrom(p)
		lines = append(lines, string(p[:n]))
	}
	checkLines(t, "udp", lines)

	address, _ := serve(t, func(conn net.Conn) []string { // hangs up with data unread
		conn.Read(make([]byte, 1))
		conn.(*net.TCPConn).SetLinger(0)
		return nil
	})
	wantFailure(t, Send(t.Context(), alerts.Target{URL: engine.Secret("syslog+tcp://" + address)}, message), "syslog collector")
}

// postOffice is an SMTP server, with STARTTLS if it has a certificate. It returns the commands, with the message in place of
// DATA.
func postOffice(secure *tls.Config) func(net.Conn) []string {
	return func(conn net.Conn) (heard []string) {
		text := textproto.NewConn(conn)
		text.PrintfLine("220 ready")
		for {
			line, err := text.ReadLine()
			switch {
			case err != nil:
				return heard
			case strings.HasPrefix(line, "EHLO") && secure != nil:
				text.PrintfLine("250-hello\r\n250 STARTTLS")
			case line == "STARTTLS":
				text.PrintfLine("220 go on")
				text = textproto.NewConn(tls.Server(conn, secure))
			case strings.HasPrefix(line, "EHLO"):
				text.PrintfLine("250-hello\r\n250 AUTH LOGIN XOAUTH2") // as Microsoft 365 does
			case line == "AUTH LOGIN":
				for _, prompt := range []string{"VXNlcm5hbWU6", "UGFzc3dvcmQ6"} {
					text.PrintfLine("334 %s", prompt)
					response, _ := text.ReadLine()
					line += " " + response
				}
				text.PrintfLine("235 welcome")
			case strings.HasPrefix(line, "AUTH") && secure == nil:
				text.PrintfLine("504 5.7.4 Unrecognized authentication type")
			case strings.HasPrefix(line, "AUTH"):
				text.PrintfLine("235 welcome")
			case strings.Contains(line, "gone@"):
				text.PrintfLine("550 5.1.1 unknown, says cAnArY")
			case line == "DATA":
				text.PrintfLine("354 go on")
				letter, _ := text.ReadDotBytes()
				line = string(letter)
				fallthrough
			default:
				text.PrintfLine("250 good")
			}
			heard = append(heard, line)
		}
	}
}

func TestMail(t *testing.T) {
	secure, authority := certificate()
	send := func(secure *tls.Config, to ...string) ([]string, error) {
		address, heard := serve(t, postOffice(secure))
		err := Send(t.Context(), alerts.Target{URL: engine.Secret("smtp://" + address), Authority: authority, Username: "u", Password: "cAnArY",
			From: "conclave@example.com", To: to}, message)
		return <-heard, err
	}
	heard, err := send(secure, "a@example.com", "b@example.com")
	if err != nil || len(heard) != 9 || heard[1] != "STARTTLS" || heard[3] != "AUTH PLAIN "+base64.StdEncoding.EncodeToString([]byte("\x00u\x00cAnArY")) {
		t.Fatalf("%v: %q", err, heard)
	}
	letter, err := mail.ReadMessage(strings.NewReader(heard[7]))
	if err != nil {
		t.Fatal(err)
	}
	body, _ := io.ReadAll(quotedprintable.NewReader(letter.Body))
	if to, _ := letter.Header.AddressList("To"); len(to) != 2 || letter.Header.Get("Bcc") != "" ||
		letter.Header.Get("Subject") != "[Conclave] critical: alert 7, honey, and 1 more" ||
		!strings.Contains(string(body), "Zoë read much.") || strings.Contains(string(body), "\nBcc") || strings.Contains(string(body), "\x1b") {
		t.Errorf("got %v\n%s", letter.Header, body)
	}

	heard, err = send(nil, "a@example.com")
	wantFailure(t, err, "no TLS")
	if len(heard) != 1 {
		t.Errorf("a server without TLS has heard %q", heard)
	}
	if _, err := send(secure, "gone@example.com", "a@example.com"); !errors.Is(err, ErrPartly) {
		t.Errorf("with one recipient gone: %v", err)
	}
	_, err = send(secure, "gone@example.com")
	wantFailure(t, err, "code 550: 5.1.1 unknown")
	if errors.Is(err, ErrPartly) {
		t.Error("a letter to nobody counts as sent")
	}
}

// A server that offers only AUTH LOGIN gets that, and an approval notice also goes to the approvers.
func TestMailWithLogin(t *testing.T) {
	address, talk := serve(t, postOffice(nil))
	err := Send(t.Context(), alerts.Target{URL: engine.Secret("smtp://" + address), Username: "u", Password: "p", From: "conclave@example.com",
		To: []string{"a@example.com"}, UI: "https://conclave.example.com"}, notice)
	heard := <-talk
	if err != nil || len(heard) != 7 || heard[1] != "AUTH LOGIN dQ== cA==" || heard[4] != "RCPT TO:<lead@example.com>" ||
		!strings.Contains(strings.ReplaceAll(heard[5], "=\n", ""), "https://conclave.example.com/ui/approvals#request-4fKq9ZxB2mWc") {
		t.Errorf("%v: %q", err, heard)
	}
}

// Describe only reads the settings, and connects to nothing.
func TestBadTargets(t *testing.T) {
	const key = "cAnArY-0123456789"
	for words, target := range map[string]alerts.Target{
		"url must begin":          {URL: "ftp://example.com/cAnArY"},
		"use https://":            {URL: "http://example.com/cAnArY", SigningKey: key},
		"must not contain a user": {URL: "https://u:cAnArY@example.com", SigningKey: key},
		"at least 16":             {URL: "https://example.com", SigningKey: "cAnArY"},
		"only to a webhook":       {URL: "syslog+tcp://example.com", SigningKey: key},
		"format must be":          {URL: "https://example.com", Format: "xml"},
		"needs a routing_key":     {URL: "https://example.com", Format: "pagerduty"},
		"ui_url must be":          {URL: "https://example.com", Format: "slack", UI: "https://a.example|<!channel>"},
		"only to a mail":          {URL: "syslog+tcp://example.com", Password: "cAnArY"},
		"does not use TLS":        {URL: "syslog+udp://example.com", ServerName: "x"},
		"from must be one":        {URL: "smtp://example.com", From: "a@example.com\r\nBcc: b@example.com", To: []string{"b@example.com"}},
		"to must have":            {URL: "smtp://example.com", From: "a@example.com", To: []string{"Bob <b@example.com>"}},
		"must be set together":    {URL: "smtp://example.com", From: "a@example.com", To: []string{"b@example.com"}, Password: "cAnArY"},
	} {
		_, _, err := Describe(target)
		wantFailure(t, err, words)
	}
}

// A panic fails one delivery, and is not reported as a fault of the receiver.
func TestPanicInADelivery(t *testing.T) {
	if err := new(Sender).attempt(t.Context(), new(target), func(context.Context) error { panic("a bug") }); !errors.As(err, new(*panics.Error)) {
		t.Errorf("got %v", err)
	}
}

// An error has the receiver's message without the target's secrets, and the pause that it asks for.
func TestRejections(t *testing.T) {
	for _, c := range []struct {
		status           int
		retryAfter, body string
		want             string
		pause            time.Duration
	}{
		{400, "", `{"message": "Event object is invalid", "errors": ["no such key cAnArY-key"]}`, "400: Event object is invalid; no such key [redacted]", 0},
		{401, "", `{"error": {"code": "Denied", "message": "bad signature for /cAnArY-path"}}`, "401: bad signature for [redacted]", 0},
		{404, "60", "channel_not_found", "404: channel_not_found", 0},
		{429, "60", "<html>a private page</html>", "429: check its log", time.Minute},
		{503, "30", `{"error": "maintenance"}`, "503: maintenance", 30 * time.Second},
	} {
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", c.retryAfter)
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		err := Send(t.Context(), alerts.Target{URL: engine.Secret(s.URL + "/cAnArY-path"), RoutingKey: "cAnArY-key"}, message)
		s.Close()
		wantFailure(t, err, c.want)
		if RetryAfter(err) > c.pause || RetryAfter(err) < c.pause/2 {
			t.Errorf("status %d: got a pause of %v, want %v", c.status, RetryAfter(err), c.pause)
		}
	}
}

func TestRejectedTextDoesNotBlockAChannel(t *testing.T) {
	accepted := make(chan string, 2)
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if body, err := io.ReadAll(r.Body); err != nil || strings.Contains(string(body), "unwelcome") {
			w.WriteHeader(http.StatusBadRequest)
		} else {
			accepted <- string(body)
		}
	}))
	defer s.Close()
	m := Message{Alerts: []alerts.Alert{{ID: 7, Kind: "k", Severity: alerts.Critical, Identity: "unwelcome", Sentence: "unwelcome", Paths: []string{"unwelcome"}}}}
	if err := Send(t.Context(), alerts.Target{URL: engine.Secret(s.URL), SigningKey: "cAnArY-signing-key"}, m); !errors.Is(err, ErrPartly) ||
		!strings.Contains(<-accepted, "alert read 7") {
		t.Errorf("got %v, want the alert without its text", err)
	}
}

func TestRejectedMailDoesNotBlockAChannel(t *testing.T) {
	s := testmail.Start(t)
	m := Message{Alerts: []alerts.Alert{{ID: 7, Kind: "k", Severity: alerts.Critical, Sentence: testmail.Spam}}}
	err := Send(t.Context(), alerts.Target{URL: engine.Secret("smtp://" + s.Address), From: "conclave@example.com", To: []string{"a@example.com"}}, m)
	if got := s.Messages(); !errors.Is(err, ErrPartly) || len(got) != 1 || !strings.Contains(got[0].Text, "alert read 7") {
		t.Errorf("got %v and %v, want the alert without its text", got, err)
	}
}
