// Package tests3 serves a bucket over S3 for tests, and lets them break the service. Start at New.
package tests3

import (
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/johannesboyne/gofakes3"
	"github.com/johannesboyne/gofakes3/backend/s3mem"

	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
)

// Bucket is the name of the bucket.
const Bucket = "backups"

// A Service keeps objects in memory.
type Service struct {
	URL   string
	whole http.Handler
	fault atomic.Pointer[Fault]
}

// A Fault intercepts a request, and reports whether it responded. whole is the normal handler, which it may call.
type Fault func(w http.ResponseWriter, r *http.Request, whole http.Handler) (answered bool)

// New starts a service on this machine, until the test ends.
func New(t testing.TB) *Service {
	t.Helper()
	kept := s3mem.New()
	if err := kept.CreateBucket(Bucket); err != nil {
		t.Fatal(err)
	}
	s := &Service{whole: gofakes3.New(kept).Server()}
	server := testnet.Serve(t, s)
	s.URL = server.URL
	return s
}

// ServeHTTP implements http.Handler, for tests that need another listener.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if f := s.fault.Load(); f == nil || !(*f)(w, r, s.whole) {
		s.whole.ServeHTTP(w, r)
	}
}

// Break sends all further requests through a fault. Nil removes it.
func (s *Service) Break(f Fault) {
	if f == nil {
		s.fault.Store(nil)
		return
	}
	s.fault.Store(&f)
}

// Hang reads the request and never responds.
func Hang(_ http.ResponseWriter, r *http.Request, _ http.Handler) bool {
	_, _ = io.Copy(io.Discard, r.Body) // the client eventually gives up
	<-r.Context().Done()
	return true
}

// Refuse responds with an S3 error.
func Refuse(status int, code string) Fault {
	return func(w http.ResponseWriter, _ *http.Request, _ http.Handler) bool {
		w.Header().Set("Content-Type", "application/xml")
		w.WriteHeader(status)
		fmt.Fprintf(w, "<Error><Code>%s</Code><Message>cAnArY-message</Message></Error>", code)
		return true
	}
}
