// Package drain lets a gRPC server end its connections gracefully, and keep accepting new ones.
//
// grpc-go sends GOAWAY to established connections only when a server stops. So Servers replaces the server, and stops the old one.
//
// Invariant: the port stays open, and Replace aborts no call unless MaxDraining later servers also have calls in progress.
// Close ends the calls of all servers, including replaced ones.
package drain

import (
	"context"
	"net"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
)

// MaxDraining limits the replaced servers that still have calls in progress. Otherwise a client could keep one stream open on each,
// and so exhaust the node's memory.
const MaxDraining = 16

// Servers is a gRPC server, and those that it has replaced and that still have calls in progress. It is safe for concurrent use.
type Servers struct {
	build    func() *grpc.Server
	stopping sync.WaitGroup // the graceful stops that have not ended
	closed   chan struct{}

	mu       sync.Mutex
	current  *grpc.Server
	replaced chan struct{}  // closed when current is replaced
	draining []*grpc.Server // the servers whose graceful stop has not ended, the oldest first
}

// NewServers returns Servers that calls build for each server.
func NewServers(build func() *grpc.Server) *Servers {
	return &Servers{build: build, current: build(), replaced: make(chan struct{}), closed: make(chan struct{})}
}

func (s *Servers) state() (current *grpc.Server, replaced <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current, s.replaced
}

func (s *Servers) isClosed() bool {
	select {
	case <-s.closed:
		return true
	default:
		return false
	}
}

// GetServiceInfo returns the registered services.
func (s *Servers) GetServiceInfo() map[string]grpc.ServiceInfo {
	current, _ := s.state()
	return current.GetServiceInfo()
}

// Serve serves on l until Close, and then returns nil. It closes l.
func (s *Servers) Serve(l net.Listener) error {
	shared := share(l)
	defer shared.close()
	for {
		current, replaced := s.state()
		view := shared.view(replaced)
		served := make(chan error, 1)
		go func() { served <- current.Serve(view) }()
		select {
		case <-replaced:
		case <-s.closed:
			return nil
		case <-view.closed: // Serve returns only after the last call of a stopped server, but it closes its listener at once
			if next, _ := s.state(); next == current && !s.isClosed() { // the listener has failed
				return <-served
			}
		}
	}
}

// Replace passes new connections to a new server. Once drain is closed or has a value, the earlier connections get GOAWAY, and each
// closes when its calls have ended.
//
// Callers should delay drain. A client that gets GOAWAY while it is still opening its connection fails its first call.
func (s *Servers) Replace(drain <-chan time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClosed() {
		return
	}
	s.stopGracefully(s.current, drain)
	close(s.replaced)
	s.current = s.build()
	s.replaced = make(chan struct{})
	abort(s.draining[:max(0, len(s.draining)-MaxDraining)])
}

// stopGracefully stops a server in the background, after begin or Close. The caller holds mu.
func (s *Servers) stopGracefully(server *grpc.Server, begin <-chan time.Time) {
	s.draining = append(s.draining, server)
	s.stopping.Go(func() {
		select {
		case <-begin:
		case <-s.closed:
		}
		server.GracefulStop()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.draining = slices.DeleteFunc(s.draining, func(other *grpc.Server) bool { return other == server })
	})
}

// Close stops accepting calls, lets those in progress finish until ctx is done, and then aborts them.
func (s *Servers) Close(ctx context.Context) {
	s.mu.Lock()
	if !s.isClosed() {
		close(s.closed)
		s.stopGracefully(s.current, nil)
	}
	s.mu.Unlock()
	defer context.AfterFunc(ctx, s.abortAll)()
	s.stopping.Wait()
}

func (s *Servers) abortAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	abort(s.draining)
}

func abort(servers []*grpc.Server) {
	for _, server := range servers {
		go server.Stop() // it may wait for a handler, as the graceful stop does
	}
}
