// Package drain lets a gRPC server end its connections gracefully, and keep accepting new ones.
//
// grpc-go sends GOAWAY to established connections only when a server stops. So Servers replaces the server, and stops the old one.
//
// Invariant: the port stays open, and Drain aborts no call unless MaxDraining later servers also have calls in progress.
// Close ends the calls of all servers, including replaced ones.
package drain

import (
	"context"
	"errors"
	"net"
	"slices"
	"sync"

	"google.golang.org/grpc"
)

// MaxDraining limits the replaced servers that still have calls in progress. Otherwise a client could keep one stream open on each,
// and so exhaust the node's memory.
const MaxDraining = 16

// Servers is a gRPC server, and those that it has replaced and that still have calls in progress. It is safe for concurrent use.
type Servers struct {
	build    func() *grpc.Server
	stopping sync.WaitGroup // the graceful stops in progress

	mu       sync.Mutex
	current  *grpc.Server
	draining []*grpc.Server // the servers whose graceful stop has not ended, the oldest first
	closed   bool
}

// NewServers returns Servers that calls build for each server.
func NewServers(build func() *grpc.Server) *Servers {
	return &Servers{build: build, current: build()}
}

func (s *Servers) state() (current *grpc.Server, closed bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.current, s.closed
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
		current, closed := s.state()
		if closed {
			return nil
		}
		view := shared.view()
		served := make(chan error, 1)
		go func() { served <- current.Serve(view) }()
		// Serve returns only after the last call of a stopped server, but it closes its listener at once.
		<-view.closed
		if next, closed := s.state(); next == current && !closed { // the listener has failed
			if err := <-served; !errors.Is(err, grpc.ErrServerStopped) {
				return err
			}
		}
	}
}

// Drain sends GOAWAY to all connections. Each closes when its calls have ended. New connections are served as before.
func (s *Servers) Drain() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	s.stopGracefully(s.current)
	s.current = s.build()
	abort(s.draining[:max(0, len(s.draining)-MaxDraining)])
}

// stopGracefully stops a server in the background. The caller holds mu.
func (s *Servers) stopGracefully(server *grpc.Server) {
	s.draining = append(s.draining, server)
	s.stopping.Go(func() {
		server.GracefulStop()
		s.mu.Lock()
		defer s.mu.Unlock()
		s.draining = slices.DeleteFunc(s.draining, func(other *grpc.Server) bool { return other == server })
	})
}

// Close stops accepting calls, lets those in progress finish until ctx is done, and then aborts them.
func (s *Servers) Close(ctx context.Context) {
	s.mu.Lock()
	if !s.closed {
		s.closed = true
		s.stopGracefully(s.current)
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
