package client

import (
	"context"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// Zero values mean the documented defaults, and explicit values are kept.
func TestDefaults(t *testing.T) {
	c := Config{}.withDefaults()
	if c.Timeout != 30*time.Second || c.AttemptTimeout != 5*time.Second || c.DialTimeout != 2*time.Second || c.RetryFor != 10*time.Second {
		t.Errorf("the times are %v, %v, %v and %v", c.Timeout, c.AttemptTimeout, c.DialTimeout, c.RetryFor)
	}
	if c.Logger != slog.Default() || c.Jitter() < 0 || c.Jitter() >= 1 {
		t.Error("it has another log than the program, or no dice")
	}
	if c := (Config{Timeout: -1, RetryFor: time.Hour}).withDefaults(); c.Timeout != -1 || c.RetryFor != time.Hour {
		t.Errorf("what was set became %v and %v", c.Timeout, c.RetryFor)
	}
}

// A node that keeps failing is deprioritized for longer each time, up to 15 s. A success resets this.
func TestNodesThatFail(t *testing.T) {
	a, b := &node{address: "a"}, &node{address: "b"}
	p, now := &pool{nodes: []*node{a, b}}, time.Unix(1e9, 0)
	fails := func(pause time.Duration) {
		t.Helper()
		a.missed(now)
		before, after := p.order(now.Add(pause-1)), p.order(now.Add(pause))
		if len(before) != 2 || before[0] != b || len(after) != 2 || after[0] != a {
			t.Errorf("it is not left alone for %v", pause)
		}
	}
	for range 2 {
		for i := range 70 {
			fails(min(15*time.Second, 250*time.Millisecond<<min(i, 6)))
		}
		p.served(a)
		if p.order(now)[0] != a {
			t.Error("it has served, and is asked last")
		}
	}
}

// Connection errors are reported accurately: an old failure is not blamed for a call that was sent.
func TestUnreachableIsSaidAsItIs(t *testing.T) {
	refused, late := errors.New("refused"), context.DeadlineExceeded
	for _, c := range []struct {
		sent          bool
		failure, over error
		want          string
	}{
		{false, refused, nil, "no connection to a: refused"}, {false, refused, late, "no connection to a: refused"},
		{true, refused, nil, "the connection to a broke"}, {true, refused, late, "a did not respond in time"},
		{false, nil, late, "a did not respond in time"}, {false, nil, nil, "the connection to a broke"},
	} {
		n, e := &node{address: "a"}, &Error{}
		n.noteFailure(refused)
		n.noteFailure(c.failure)
		explainUnreachable(e, n, c.sent, c.over)
		if e.Message != c.want || e.Hint == "" {
			t.Errorf("%+v: got %s", c, e.Message)
		}
	}
}

// A stream that opens just as its attempt times out counts as not opened.
func TestStreamThatOpensTooLate(t *testing.T) {
	attempt, cancel := context.WithCancel(t.Context())
	stream, end := lasting(t.Context(), attempt)
	cancel()
	if err := end(nil); status.Code(err) != codes.Canceled || stream.Err() == nil {
		t.Errorf("got %v, and the stream: %v", err, stream.Err())
	}
}

// The longest allowed reason and the highest allowed token character are accepted.
func TestBoundsOfCredentials(t *testing.T) {
	for n, good := range map[int]bool{maxReason: true, maxReason + 1: false} {
		if err := checkReason(strings.Repeat("x", n)); (err == nil) != good {
			t.Errorf("a reason of %d bytes: %v", n, err)
		}
	}
	for text, good := range map[string]bool{"!~": true, " ": false, "\x7f": false} {
		if err := NewToken(text).check(); (err == nil) != good {
			t.Errorf("the token %q: %v", text, err)
		}
	}
}
