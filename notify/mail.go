package notify

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"io"
	"mime"
	"mime/quotedprintable"
	"net"
	"net/mail"
	"net/smtp"
	"net/textproto"
	"slices"
	"strings"
	"time"

	sasl "github.com/wneessen/go-mail/smtp"

	"github.com/conclave-secrets/conclave/core/alerts"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/engine/reach"
)

const maxRecipients, maxApprovers = 20, 50

// isAddress reports whether s is a bare ASCII address, which needs no escaping in a header or an SMTP command.
func isAddress(s string) bool {
	a, err := mail.ParseAddress(s)
	return err == nil && a.Address == s && len(s) <= 254 && !strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' })
}

func (t *target) checkMail() error {
	switch {
	case !isAddress(t.From):
		return engine.Invalid("from must be one address, such as conclave@example.com")
	case len(t.To) == 0 || len(t.To) > maxRecipients || slices.ContainsFunc(t.To, func(s string) bool { return !isAddress(s) }):
		return engine.Invalid("to must have 1 to %d addresses, such as security@example.com", maxRecipients)
	case t.usesOAuth():
		return t.checkOAuth()
	case (t.Username == "") != (t.Password == ""):
		return engine.Invalid("username and password must be set together")
	}
	return nil
}

// maxResponses limits the total size of a mail server's responses, in bytes.
const maxResponses = 1 << 20

// A bounded connection stops reading after a fixed number of bytes.
type bounded struct {
	net.Conn
	rest io.Reader
}

func (b bounded) Read(p []byte) (int, error) { return b.rest.Read(p) }

// A login implements AUTH PLAIN, and AUTH LOGIN for servers that offer only that, such as Microsoft 365. The mechanisms of net/smtp
// would mistake a bounded connection for one without TLS.
type login struct {
	username, password string
	responses          []string // for the server's next challenges
}

func (l *login) Start(server *smtp.ServerInfo) (string, []byte, error) {
	if slices.Contains(server.Auth, "LOGIN") && !slices.Contains(server.Auth, "PLAIN") {
		l.responses = []string{l.username, l.password}
		return "LOGIN", nil, nil
	}
	return "PLAIN", []byte("\x00" + l.username + "\x00" + l.password), nil
}

func (l *login) Next(_ []byte, more bool) (response []byte, err error) {
	if more && len(l.responses) == 0 {
		return nil, &textproto.Error{Code: 334}
	} else if more {
		response, l.responses = []byte(l.responses[0]), l.responses[1:]
	}
	return response, nil
}

// Mail sends a plain text message with a new Sender.
func Mail(ctx context.Context, t alerts.Target, subject, text string) error {
	return new(Sender).Mail(ctx, t, subject, text)
}

// ErrDeferred means that a mail server has replied with a temporary failure (4xx), and has therefore not accepted the message.
var ErrDeferred = errors.New("the message was deferred")

// Mail sends a plain text message to the recipients of a mail target. Its errors are like those of Send, and quote no link of the text.
// Its callers have no queue, so it repeats a message that the server defers, if ctx has a deadline that leaves time for that.
func (s *Sender) Mail(ctx context.Context, t alerts.Target, subject, text string) error {
	to, err := parse(t)
	if err != nil {
		return err
	}
	if to.transport.kind != "mail" {
		return engine.Invalid("the channel is not a mail server")
	}
	for word := range strings.FieldsSeq(text) {
		if strings.Contains(word, "://") { // a spam filter may name the link that it rejects
			to.sent = append(to.sent, word, word[strings.LastIndexAny(word, "/#=")+1:])
		}
	}
	deadline, _ := ctx.Deadline()
	for wait := time.Second; ; wait *= 2 {
		err := s.attempt(ctx, to, func(ctx context.Context) error { return to.submit(ctx, letter{time.Now(), subject, text}) })
		wait = max(wait, RetryAfter(err))
		if !errors.Is(err, ErrDeferred) && RetryAfter(err) == 0 || time.Until(deadline) < 2*wait {
			return err
		}
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return err
		}
	}
}

// A letter is a plain text e-mail.
type letter struct {
	time          time.Time
	subject, text string
}

// mail also sends an approval notice to the people that it concerns.
func (t *target) mail(ctx context.Context, m Message) error {
	for _, n := range m.Approvals {
		for _, address := range n.Addresses {
			if isAddress(address) && !slices.Contains(t.To, address) && len(t.To) < maxRecipients+maxApprovers {
				t.To, t.optional = append(slices.Clip(t.To), address), append(t.optional, address)
			}
		}
	}
	return t.submit(ctx, t.letterOf(m))
}

// submit sends a letter by SMTP. It requires TLS, except on loopback.
func (t *target) submit(ctx context.Context, m letter) error {
	conn, err := t.dial(ctx, "tcp")
	if err != nil {
		return err
	}
	client, err := smtp.NewClient(bounded{conn, io.LimitReader(conn, maxResponses)}, t.url.Hostname())
	if err == nil {
		_, domain, _ := strings.Cut(t.From, "@")
		err = client.Hello(domain)
	}
	if err != nil {
		return t.rejected("the connection", err)
	}
	if !t.transport.tls && (t.trust().Needed() || !reach.Loopback(t.url.Hostname())) {
		if offered, _ := client.Extension("STARTTLS"); !offered {
			return t.failure(reach.NoTLS, nil)
		}
		if err := client.StartTLS(t.secure); err != nil {
			return t.rejected("STARTTLS", err)
		}
	}
	if err := t.authenticate(ctx, client); err != nil {
		return err
	}
	return t.deliver(client, m)
}

func (t *target) authenticate(ctx context.Context, client *smtp.Client) error {
	if !t.usesOAuth() {
		if t.Username == "" {
			return nil
		}
		return t.rejected("the user name or the password", client.Auth(t.watched(&login{username: t.Username, password: string(t.Password)})))
	}
	if _, offered := client.Extension("AUTH"); !slices.Contains(strings.Fields(strings.ToUpper(offered)), "XOAUTH2") {
		return t.failure("it does not offer AUTH XOAUTH2: check the url, or use a password", nil)
	}
	token, err := t.sender.accessToken(ctx, t)
	if err != nil {
		return err
	}
	t.sent = append(t.sent, token)
	if err = client.Auth(t.watched(xoauth2{sasl.XOAuth2Auth(cmp.Or(t.Username, t.From), token)})); err != nil {
		t.sender.dropToken(t)
	}
	return t.rejected("the access token for this mailbox", err)
}

// A watchedAuth notes a mechanism's responses as they are transmitted, because a server may quote a command that it rejects.
type watchedAuth struct {
	smtp.Auth
	target *target
}

func (t *target) watched(mechanism smtp.Auth) smtp.Auth { return watchedAuth{mechanism, t} }

func (w watchedAuth) Start(server *smtp.ServerInfo) (string, []byte, error) {
	name, response, err := w.Auth.Start(server)
	w.target.sent = append(w.target.sent, base64.StdEncoding.EncodeToString(response))
	return name, response, err
}

func (w watchedAuth) Next(challenge []byte, more bool) ([]byte, error) {
	response, err := w.Auth.Next(challenge, more)
	w.target.sent = append(w.target.sent, base64.StdEncoding.EncodeToString(response))
	return response, err
}

// deliver transmits the message. A permanently rejected recipient must not block delivery to the others.
func (t *target) deliver(client *smtp.Client, m letter) error {
	if err := client.Mail(t.From); err != nil {
		return t.rejected("the sender", err)
	}
	var gone []string
	for _, to := range t.To {
		var answer *textproto.Error
		if err := client.Rcpt(to); errors.As(err, &answer) && len(gone) < len(t.To)-1 && (answer.Code >= 500 || slices.Contains(t.optional, to)) {
			gone = append(gone, to+t.quote(answer.Msg))
		} else if err != nil {
			return t.rejected("the recipient "+to, err)
		}
	}
	encoded, err := t.encode(m)
	if err != nil {
		return err
	}
	w, err := client.Data()
	if err == nil {
		_, err = w.Write(encoded)
		err = errors.Join(err, w.Close())
	}
	if err != nil {
		return t.rejected(theMessage, err)
	}
	_ = client.Quit() // the server has accepted the message
	if len(gone) > 0 {
		return t.failure("it accepted the message, but rejected "+strings.Join(gone, ", "), ErrPartly)
	}
	return nil
}

const theMessage = "the message"

func (t *target) rejected(what string, err error) error {
	answer, ok := errors.AsType[*textproto.Error](err)
	if !ok {
		return err
	}
	var cause error
	if answer.Code/100 == 4 {
		cause = ErrDeferred
	} else if what == theMessage {
		cause = errContent
	}
	return t.failure(fmt.Sprintf("it rejected %s with code %d%s", what, answer.Code, t.quote(answer.Msg)), cause)
}

// encode adds the headers. It encodes the subject, so that no text can add another header.
func (t *target) encode(m letter) ([]byte, error) {
	_, domain, _ := strings.Cut(t.From, "@")
	var out bytes.Buffer
	for _, header := range [][2]string{
		{"From", t.From}, {"To", strings.Join(t.To, ",\r\n ")}, {"Subject", mime.QEncoding.Encode("utf-8", m.subject)},
		{"Date", m.time.UTC().Format(time.RFC1123Z)}, {"Message-ID", "<" + rand.Text() + "@" + domain + ">"}, {"Auto-Submitted", "auto-generated"},
		{"MIME-Version", "1.0"}, {"Content-Type", "text/plain; charset=utf-8"}, {"Content-Transfer-Encoding", "quoted-printable"},
	} {
		fmt.Fprintf(&out, "%s: %s\r\n", header[0], header[1])
	}
	out.WriteString("\r\n")
	body := quotedprintable.NewWriter(&out)
	_, err := io.WriteString(body, m.text)
	err = errors.Join(err, body.Close())
	return out.Bytes(), err
}

func (t *target) letterOf(m Message) letter {
	s, body := t.summarize(m), new(strings.Builder)
	for _, one := range s.Items {
		fmt.Fprintf(body, "%s\n  %s\n", one.Title, strings.Join(one.Lines, "\n  "))
		if one.Link != "" {
			fmt.Fprintf(body, "  %s: %s\n", openLabel, one.Link)
		}
		fmt.Fprintln(body)
	}
	fmt.Fprintf(body, "Sent by the channel %s.\n", m.Channel)
	return letter{m.Time, s.Subject, body.String()}
}
