// Package notify sends alerts and approval notices to a webhook, a syslog collector or a mail server. It keeps no connection, and makes one attempt
// for a message: the caller retries. Its errors have the receiver's own message, without the target's secrets. Start at Send, and at Capacity.
package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/oauth2"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/core/approvals"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
	"github.com/conclave-secrets/conclave/internal/format/lazyregexp"
	"github.com/conclave-secrets/conclave/internal/network/tcpdial"
	"github.com/conclave-secrets/conclave/internal/runtime/panics"
)

// A Message is one batch from a channel, and the body of the format json. It has at least one alert or notice.
type Message struct {
	Channel   string             `json:"channel"`
	Time      time.Time          `json:"time"`
	Alerts    []alerts.Alert     `json:"alerts"`
	Approvals []approvals.Notice `json:"approvals,omitempty"`
}

// Patience is the timeout of one call of Send.
const Patience = 10 * time.Second

// ErrPartly means that the message was delivered, but not to all recipients, or not with all its text. A retry would not help.
var ErrPartly = errors.New("some recipients were rejected")

// A transport is the delivery method for a URL scheme.
type transport struct {
	kind  string
	port  string // the default port
	tls   bool   // implicit TLS
	check func(*target) error
	send  func(*target, context.Context, Message) error
}

var transports = map[string]transport{
	"https":      {"webhook", "443", true, (*target).checkWebhook, (*target).post},
	"http":       {"webhook", "80", false, (*target).checkWebhook, (*target).post},
	"syslog+udp": {"syslog", "514", false, (*target).checkSyslog, (*target).log},
	"syslog+tcp": {"syslog", "514", false, (*target).checkSyslog, (*target).log},
	"syslog+tls": {"syslog", "6514", true, (*target).checkSyslog, (*target).log},
	"smtp":       {"mail", "587", false, (*target).checkMail, (*target).mail},
	"smtps":      {"mail", "465", true, (*target).checkMail, (*target).mail},
}

// A target is a parsed alerts.Target.
type target struct {
	alerts.Target
	sender    *Sender
	sent      []string // secrets besides the settings, which errors must not quote
	transport transport
	url       *url.URL
	secure    *tls.Config
	optional  []string // recipients for whom a message is not retried, so that they cannot delay the channel
}

// webAddress has no character that is markup in a chat message.
var webAddress = lazyregexp.New(`^https?://[\w.:\[\]-]{1,255}(/[\w./~%-]{0,255})?$`)

// hostname returns this node's host name in a form that syslog and PagerDuty accept.
func hostname() string {
	name, err := os.Hostname()
	if err != nil || name == "" || strings.ContainsFunc(name, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return "conclave"
	}
	return name
}

func parse(t alerts.Target) (*target, error) {
	u, err := url.Parse(string(t.URL))
	if err != nil || u.Hostname() == "" || transports[u.Scheme].kind == "" {
		return nil, engine.Invalid("url must begin with https://, syslog+udp://, syslog+tcp://, syslog+tls://, smtp:// or smtps://, and a host")
	}
	if u.User != nil {
		return nil, engine.Invalid("url must not contain a user: set username and password for a mail server, or signing_key for a webhook")
	}
	to := &target{Target: t, transport: transports[u.Scheme], url: u, secure: &tls.Config{ServerName: u.Hostname()}}
	if err := to.trust().Secure(to.secure, u.Hostname()); err != nil {
		return nil, err
	}
	switch kind := to.transport.kind; {
	case kind != "webhook" && (t.SigningKey != "" || t.Format != "" || t.RoutingKey != ""):
		return nil, engine.Invalid("signing_key, format and routing_key apply only to a webhook")
	case t.UI != "" && !webAddress.MatchString(t.UI):
		return nil, engine.Invalid("ui_url must be an address such as https://conclave.example.com, without a query")
	case kind != "mail" && (t.Username != "" || t.Password != "" || t.From != "" || len(t.To) > 0 || to.usesOAuth()):
		return nil, engine.Invalid("username, password, from, to and the oauth settings apply only to a mail server")
	case kind != "mail" && !to.transport.tls && to.trust().Needed():
		return nil, engine.Invalid("tls_ca or tls_server_name is set, but url does not use TLS")
	}
	return to, to.transport.check(to)
}

func (t *target) trust() reach.TLS {
	return reach.TLS{Authority: t.Authority, ServerName: t.ServerName}
}

// Describe validates a target, and returns its non-secret parts: its kind, and its URL without path and query. Its errors are
// engine.InvalidErrors.
func Describe(t alerts.Target) (kind, place string, err error) {
	to, err := parse(t)
	if err != nil {
		return "", "", err
	}
	return to.transport.kind, to.url.Scheme + "://" + to.url.Host, nil
}

// FormatOf returns the body format of a valid webhook target, or "".
func FormatOf(t alerts.Target) string {
	to, err := parse(t)
	if err != nil {
		return ""
	}
	return to.format()
}

// Capacity returns how many alerts a target accepts or rejects as a whole, and shows in full. A caller that puts no more into a message
// knows after a failure which alerts have arrived.
func Capacity(t alerts.Target) int {
	to, err := parse(t)
	switch {
	case err != nil, to.transport.kind == "mail", to.format() == formatJSON: // Send reports the error
		return alerts.MaxInMessage
	case to.transport.kind == "syslog", to.format() == formatPagerDuty:
		return 1
	}
	return maxChatItems
}

// A Sender sends messages, and keeps OAuth access tokens between them. The zero value is ready, and safe for concurrent use.
type Sender struct {
	// Timeout limits one attempt. 0: Patience.
	Timeout time.Duration

	mu     sync.Mutex // guards tokens, and is held while one is requested
	tokens map[grant]*oauth2.Token
}

// Send sends a message with a new Sender.
func Send(ctx context.Context, t alerts.Target, m Message) error { return new(Sender).Send(ctx, t, m) }

// Send sends a message. A failure of the remote side is an engine.OutsideError.
func (s *Sender) Send(ctx context.Context, t alerts.Target, m Message) error {
	to, err := parse(t)
	if err != nil {
		return err
	}
	send := func(ctx context.Context) error { return to.transport.send(to, ctx, m) }
	if err = s.attempt(ctx, to, send); !errors.Is(err, errContent) || len(m.Alerts) == 0 {
		return err
	}
	// Others choose parts of an alert's text, and must not be able to block the channel with it.
	m.Alerts = slices.Clone(m.Alerts)
	for n, a := range m.Alerts {
		m.Alerts[n] = alerts.Alert{ID: a.ID, Kind: a.Kind, Severity: a.Severity, State: a.State, First: a.First, Time: a.Time, Count: a.Count,
			Sentence: "This receiver has rejected the text of an alert.", Next: fmt.Sprint("conclave alert read ", a.ID)}
	}
	if s.attempt(ctx, to, send) != nil {
		return err
	}
	return to.failure("it rejected a message, and accepted it without the text of its alerts", ErrPartly)
}

// errContent means that the receiver may have rejected only this message.
var errContent = errors.New("the message was rejected")

func (s *Sender) attempt(ctx context.Context, t *target, send func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, cmp.Or(s.Timeout, Patience))
	defer cancel()
	t.sender = s
	err := panics.Catch(func() error { return send(ctx) })
	if err == nil || errors.As(err, new(*engine.OutsideError)) || errors.As(err, new(*panics.Error)) {
		return err
	}
	return t.failure(reach.Why(ctx, err), nil) // the cause may quote the URL
}

func (t *target) failure(why string, cause error) error {
	system := map[string]string{"webhook": "the webhook", "syslog": "the syslog collector", "mail": "the mail server"}[t.transport.kind]
	return &engine.OutsideError{System: system, Why: why, Cause: cause}
}

// dial returns a connection that is closed when ctx is done. Send always cancels ctx.
func (t *target) dial(ctx context.Context, network string) (net.Conn, error) {
	port, dialer := t.url.Port(), reach.Dialer()
	if port == "" {
		port = t.transport.port
	}
	if network == "udp" {
		dialer = &net.Dialer{}
	}
	conn, err := tcpdial.Connect(dialer, ctx, network, net.JoinHostPort(t.url.Hostname(), port))
	if err != nil {
		return nil, err
	}
	context.AfterFunc(ctx, func() { _ = conn.Close() }) // a close error no longer matters
	if !t.transport.tls {
		return conn, nil
	}
	secured := tls.Client(conn, t.secure)
	return secured, secured.HandshakeContext(ctx)
}
