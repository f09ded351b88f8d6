// Package drain lets a gRPC server end its connections gracefully, and keep accepting new ones.
//
// grpc-go sends GOAWAY to established connections only when a server stops. So Servers replaces the server, and stops the old one.
//
// Invariant: Drain aborts no call, and the port stays open. Close ends the calls of all servers, including replaced ones.
package drain

import (
	"context"
	"errors"
	"net"
	"sync"

	"google.golang.org/grpc"
)

// Servers is a gRPC server, and those that it has replaced and that still have calls in progress. It is safe for concurrent use.
type Servers struct {
	build    func() *grpc.Server
	stopping sync.WaitGroup // the graceful stops in progress

	mu       sync.Mutex
	current  *grpc.Server
	stoppers map[*grpc.Server]bool // the servers whose graceful stop has not ended
	closed   bool
}

// NewServers returns Servers that calls build for each server.
func NewServers(build func() *grpc.Server) *Servers {
	return &Servers{build: build, current: build(), stoppers: map[*grpc.Server]bool{}}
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
}

// stopGracefully stops a server in the background. The caller holds mu.
func (s *Servers) stopGracefully(server *grpc.Server) {
	s.stoppers[server] = true
	s.stopping.Go(func() {
		server.GracefulStop()
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.stoppers, server)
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
	defer context.AfterFunc(ctx, s.abort)()
	s.stopping.Wait()
}

func (s *Servers) abort() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for server := range s.stoppers {
		go server.Stop() // it may wait for a handler, as the graceful stop does
	}
}
