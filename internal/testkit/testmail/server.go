// Package testmail is an SMTP server on loopback that keeps what it receives.
package testmail

import (
	"errors"
	"io"
	"mime/quotedprintable"
	"net/mail"
	"net/textproto"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// Spam is a text for which the server rejects a message.
const Spam = "unwelcome-text"

var errSpam = errors.New("554 the message looks like spam")
var errRate = errors.New("421 4.4.2 the submission rate is exceeded")

// A Message is one e-mail for one recipient.
type Message struct{ To, Text string }

// A Server accepts every password, and every message without Spam.
type Server struct {
	Address string
	// Pause keeps the server from greeting its clients while a test holds it.
	Pause sync.RWMutex
	// PerMinute, if set, is how many messages it accepts in any minute, as Microsoft 365 does. It defers the others.
	PerMinute atomic.Int64

	mu       sync.Mutex // guards what follows
	messages []Message
	accepted []time.Time
}

// Start runs a server until the end of the test.
func Start(t *testing.T) *Server {
	port := testnet.Listen(t)
	s := &Server{Address: port.Addr().String()}
	go func() {
		for conn, err := port.Accept(); err == nil; conn, err = port.Accept() {
			go s.serve(textproto.NewConn(conn))
		}
	}()
	return s
}

// Messages returns the messages that were accepted so far.
func (s *Server) Messages() []Message {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.messages)
}

// serve ends at the first error, which the client then reports.
func (s *Server) serve(conn *textproto.Conn) {
	defer conn.Close()
	s.Pause.RLock()
	err := conn.PrintfLine("220 ready")
	s.Pause.RUnlock()
	for to := []string(nil); err == nil; {
		var line string
		reply := "250 ok"
		if line, err = conn.ReadLine(); err == nil && line == "DATA" {
			if err = s.receive(conn, to); errors.Is(err, errSpam) || errors.Is(err, errRate) {
				reply, err = err.Error(), nil
			}
		} else if address, ok := strings.CutPrefix(line, "RCPT TO:"); ok {
			to = append(to, strings.Trim(address, "<>"))
		} else if strings.HasPrefix(line, "AUTH PLAIN ") {
			reply = "235 ok"
		}
		if err == nil {
			err = conn.PrintfLine("%s", reply)
		}
	}
}

func (s *Server) receive(conn *textproto.Conn, to []string) error {
	if err := conn.PrintfLine("354 go on"); err != nil {
		return err
	}
	message, err := mail.ReadMessage(conn.DotReader())
	if err != nil {
		return err
	}
	text, err := io.ReadAll(quotedprintable.NewReader(message.Body))
	if strings.Contains(string(text), Spam) {
		return errSpam
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if n := int(s.PerMinute.Load()); n > 0 && len(s.accepted) >= n && time.Since(s.accepted[len(s.accepted)-n]) < time.Minute {
		return errRate
	}
	s.accepted = append(s.accepted, time.Now())
	for _, address := range to {
		s.messages = append(s.messages, Message{address, string(text)})
	}
	return err
}
