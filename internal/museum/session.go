package museum

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/internal/plain"
	"github.com/conclave-secrets/conclave/internal/testprocess"
)

// Object is a JSON object.
type Object = map[string]any

// A Session sends requests to one node with a fixture's credentials. After the first error, requests do nothing and
// Close returns that error, so that a sequence of requests needs one check.
type Session struct {
	*Contents
	ctx     context.Context
	config  client.Config
	clients map[string]*client.Client // by token
	err     error
}

// NewSession connects to a node. A nil clock is the machine's.
func NewSession(ctx context.Context, contents *Contents, c *testprocess.Cluster, n *testprocess.Node, clock client.Clock) *Session {
	ca, err := os.ReadFile(c.CAFile())
	config := client.Config{Addresses: []string{n.API}, Clock: clock, TLS: &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: plain.Authorities(ca)}}
	if clock != nil {
		config.TLS.Time = clock.Now
	}
	return &Session{contents, ctx, config, map[string]*client.Client{}, err}
}

// Now is the time by the nodes' wall clocks, against which they check JWTs and TOTP codes.
func (s *Session) Now() time.Time {
	if s.config.Clock == nil {
		return time.Now()
	}
	return s.config.Clock.Now()
}

// Fail records err, unless it is nil or there is an earlier error.
func (s *Session) Fail(err error) {
	if s.err == nil {
		s.err = err
	}
}

// Err returns the first error.
func (s *Session) Err() error { return s.err }

// Close closes the connections and returns the first error.
func (s *Session) Close() error {
	for _, c := range s.clients {
		s.Fail(c.Close())
	}
	return s.err
}

// Do calls f with a client that has the named token; "": none.
func (s *Session) Do(as string, f func(context.Context, *client.Client) error) {
	if s.err != nil {
		return
	}
	token := s.Tokens[as]
	if s.clients[token] == nil {
		config := s.config
		config.Token = client.NewToken(token)
		c, err := client.New(config)
		if s.Fail(err); err != nil {
			return
		}
		s.clients[token] = c
	}
	s.Fail(f(s.ctx, s.clients[token]))
}

// Send sends a request that must succeed. The result is never nil.
func (s *Session) Send(e Exhibit) *client.Answer {
	response := &client.Answer{}
	s.Do(e.As, func(ctx context.Context, c *client.Client) error {
		got, err := e.send(ctx, c)
		if err != nil {
			return fmt.Errorf("%s as %q: %w", e.Path, e.As, err)
		}
		response = got
		return nil
	})
	return response
}

// Read is Send for a read.
func (s *Session) Read(as, path string) *client.Answer { return s.Send(Exhibit{As: as, Path: path}) }

// Write is Send for a write.
func (s *Session) Write(as, path string, body Object) *client.Answer {
	return s.Send(Exhibit{As: as, Path: path, Body: body})
}

// Field returns the string at a path such as "keys.0" in a response's data.
func (s *Session) Field(response *client.Answer, path string) string {
	var value any
	s.Fail(response.Decode(&value))
	for name := range strings.SplitSeq(path, ".") {
		list, _ := value.([]any)
		fields, _ := value.(Object)
		value = fields[name]
		if i, err := strconv.Atoi(name); err == nil && i < len(list) {
			value = list[i]
		}
	}
	text, ok := value.(string)
	if !ok {
		s.Fail(fmt.Errorf("no string at %s in %s", path, response.Data.Reveal()))
	}
	return text
}

// KeepToken stores the token of a response under a name.
func (s *Session) KeepToken(name string, response *client.Answer) {
	if response.Auth == nil {
		s.Fail(fmt.Errorf("the response has no token for %s", name))
		return
	}
	s.Tokens[name] = response.Auth.Token.Reveal()
}

// Compare sends a request and returns how the response differs from the recorded one. That is not an error of s.
func (s *Session) Compare(e Exhibit) (difference error) {
	s.Do(e.As, func(ctx context.Context, c *client.Client) error {
		got, refused, err := e.Ask(ctx, c)
		if difference = err; err == nil {
			difference = e.Check(got, refused)
		}
		return nil
	})
	return difference
}

// Await polls until check returns nil.
func (s *Session) Await(check func() error) {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for err := check(); err != nil && s.err == nil; err = check() {
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			s.Fail(errors.Join(err, s.ctx.Err()))
		}
	}
}
