package cutover_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/internal/plugin/cutover"
)

// A batch waits for the source's rate limit as long as the source asks, but not beyond its own time limit.
func TestForwardBacksOff(t *testing.T) {
	for _, c := range []struct {
		retryAfter  string
		rejections  int32 // after the first item
		least, most time.Duration
		fails       bool
	}{
		{"", 3, 350 * time.Millisecond, 700 * time.Millisecond, false},
		{"7", 2, 14 * time.Second, 14 * time.Second, false},
		{"Sat, 01 Jan 2000 00:00:09 GMT", 1, 9 * time.Second, 9 * time.Second, false}, // virtual time begins at that midnight
		{"31", 1, 0, 0, true},
		{"", 1000, 29 * time.Second, 30 * time.Second, true},
	} {
		var requests atomic.Int32
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Connection", "close") // virtual time stands still while a connection is open
			w.Header().Set("Retry-After", c.retryAfter)
			if n := requests.Add(1); n > 1 && n <= 1+c.rejections {
				w.WriteHeader(http.StatusTooManyRequests)
			}
			fmt.Fprint(w, `{"data":{}}`)
		}))
		t.Cleanup(server.Close)
		synctest.Test(t, func(t *testing.T) {
			source, call := &cutover.Source{Address: server.URL, Mount: "transit"}, &engine.Call{Answers: new(engine.Answers)}
			var question *engine.Question
			if _, err := source.Forward(call, "encrypt/k", []engine.Secret{"{}", "{}"}); !errors.As(err, &question) {
				t.Fatal(err)
			}
			began := time.Now()
			err := question.Put(t.Context())
			if took := time.Since(began); took < c.least || took > c.most {
				t.Errorf("%+v: it took %v", c, took)
			}
			limited := errors.As(err, new(*auth.UnavailableError)) && strings.Contains(err.Error(), "raise its quota")
			if limited != c.fails || !c.fails && (err != nil || requests.Load() != 2+c.rejections) {
				t.Errorf("%+v: %v after %d requests", c, err, requests.Load())
			}
		})
	}
}
