package http

import (
	"bufio"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/conclave-secrets/conclave/transport/door"
)

// Connections whose bodies never arrive do not block writes: the oldest ones are evicted.
func TestBodiesThatNeverCome(t *testing.T) {
	const room, idle = 4, 10
	s := httptest.NewUnstartedServer(
		Handler(Options{Node: &recorder{}, Logger: slog.New(slog.DiscardHandler), Door: door.New(door.Options{MaxInFlight: room})}))
	door.Harden(s.Config)
	s.Start()
	defer s.Close()
	codes := make(chan int, idle)
	for range idle {
		conn, err := net.Dial("tcp", s.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer conn.Close()
		if _, err := conn.Write([]byte("PUT /v1/a HTTP/1.1\r\nHost: x\r\nContent-Length: 100\r\n\r\n{")); err != nil {
			t.Fatal(err)
		}
		go func() {
			if r, err := http.ReadResponse(bufio.NewReader(conn), nil); err == nil {
				r.Body.Close()
				codes <- r.StatusCode
			}
		}()
	}
	for range idle - room {
		if code := <-codes; code != http.StatusServiceUnavailable {
			t.Errorf("a body that never comes: %d", code)
		}
	}
	for range 2 * room {
		r, err := http.Post(s.URL+"/v1/a", "application/json", strings.NewReader("{}"))
		if err != nil {
			t.Fatal(err)
		}
		r.Body.Close()
		if r.StatusCode != http.StatusNoContent {
			t.Errorf("a write beside them: %d", r.StatusCode)
		}
	}
}
