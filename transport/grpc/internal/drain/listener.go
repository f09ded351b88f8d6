package drain

import (
	"net"
	"sync"
)

// A sharedListener passes each connection of a listener to one of its views, which a server may close without closing the listener.
type sharedListener struct {
	net.Listener
	results chan acceptResult
	closed  chan struct{}
}

type acceptResult struct {
	conn net.Conn
	err  error
}

func share(l net.Listener) *sharedListener {
	s := &sharedListener{Listener: l, results: make(chan acceptResult), closed: make(chan struct{})}
	go s.accept()
	return s
}

// accept passes errors on too. The server then waits after a temporary one, and ends after any other.
func (s *sharedListener) accept() {
	for {
		conn, err := s.Accept()
		select {
		case s.results <- acceptResult{conn, err}:
		case <-s.closed:
			if err == nil {
				_ = conn.Close() // nothing was sent on it
			}
			return
		}
	}
}

func (s *sharedListener) close() {
	close(s.closed)
	_ = s.Listener.Close() // its owner may have closed it already
}

// view returns a listener that gets connections until replaced is closed.
func (s *sharedListener) view(replaced <-chan struct{}) *listenerView {
	return &listenerView{shared: s, replaced: replaced, closed: make(chan struct{})}
}

// A listenerView is the net.Listener of one server.
type listenerView struct {
	shared   *sharedListener
	replaced <-chan struct{}
	closing  sync.Once
	closed   chan struct{}
}

func (v *listenerView) Accept() (net.Conn, error) {
	select {
	case r := <-v.shared.results:
		return r.conn, r.err
	case <-v.replaced:
		<-v.closed // an error would end the server's Serve
	case <-v.closed:
	}
	return nil, net.ErrClosed
}

func (v *listenerView) Close() error {
	v.closing.Do(func() { close(v.closed) })
	return nil
}

func (v *listenerView) Addr() net.Addr { return v.shared.Addr() }
