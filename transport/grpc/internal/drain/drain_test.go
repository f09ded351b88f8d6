package drain_test

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	"github.com/conclave-secrets/conclave/transport/grpc/internal/drain"
)

type fixture struct {
	*drain.Servers
	listener net.Listener
	health   *health.Server
	served   chan error
	conn     *grpc.ClientConn
	dials    atomic.Int64
	// afterDial runs before the handshake of a connection.
	afterDial func()
}

func serve(t *testing.T) *fixture {
	f := &fixture{health: health.NewServer(), served: make(chan error, 1), afterDial: func() {}}
	f.Servers = drain.NewServers(func() *grpc.Server {
		g := grpc.NewServer()
		healthpb.RegisterHealthServer(g, f.health)
		return g
	})
	var err error
	if f.listener, err = net.Listen("tcp", "127.0.0.1:0"); err != nil {
		t.Fatal(err)
	}
	go func() { f.served <- f.Serve(f.listener) }()
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		f.dials.Add(1)
		defer f.afterDial()
		return new(net.Dialer).DialContext(ctx, "tcp", address)
	}
	f.conn, err = grpc.NewClient(f.listener.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = f.conn.Close()
		f.Close(t.Context())
	})
	return f
}

// watch starts a call that lasts, and receives its first message.
func (f *fixture) watch(t *testing.T) healthpb.Health_WatchClient {
	stream, err := healthpb.NewHealthClient(f.conn).Watch(testwait.Context(t), &healthpb.HealthCheckRequest{})
	if err != nil {
		t.Fatal(err)
	}
	if _, err := stream.Recv(); err != nil {
		t.Fatal(err)
	}
	return stream
}

// atOnce lets a drain begin without a delay.
func atOnce() <-chan time.Time {
	begin := make(chan time.Time)
	close(begin)
	return begin
}

// drainAndAwaitGoAway returns once the client has stopped using its connection. The client reports a connection as ready only after
// it has begun to use it, so this first waits for that.
func (f *fixture) drainAndAwaitGoAway(t *testing.T) {
	testwait.Equal(t, "the client's state", connectivity.Ready, f.conn.GetState)
	f.Replace(atOnce())
	if !f.conn.WaitForStateChange(testwait.Context(t), connectivity.Ready) {
		t.Fatal("the client keeps its connection")
	}
}

func TestDrainMovesNewCallsAndAbortsNone(t *testing.T) {
	f := serve(t)
	stream := f.watch(t)
	for round := range int64(3) {
		f.drainAndAwaitGoAway(t)
		if _, err := healthpb.NewHealthClient(f.conn).Check(testwait.Context(t), &healthpb.HealthCheckRequest{}); err != nil {
			t.Fatal(err)
		}
		if got := f.dials.Load(); got != round+2 {
			t.Errorf("after %d drains, the client has opened %d connections", round+1, got)
		}
	}
	f.health.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
	if got, err := stream.Recv(); got.GetStatus() != healthpb.HealthCheckResponse_NOT_SERVING {
		t.Errorf("the call on the first connection got %v, %v", got, err)
	}
}

func TestConnectionThatIsBeingOpenedSurvivesAReplacement(t *testing.T) {
	f := serve(t)
	drain := make(chan time.Time)
	f.afterDial = func() { f.Replace(drain) }
	if _, err := healthpb.NewHealthClient(f.conn).Check(testwait.Context(t), &healthpb.HealthCheckRequest{}); err != nil {
		t.Fatal(err)
	}
	if got := f.dials.Load(); got != 1 {
		t.Errorf("the client has opened %d connections", got)
	}
}

func TestStreamsCannotKeepAnyNumberOfServers(t *testing.T) {
	f := serve(t)
	var streams []healthpb.Health_WatchClient
	for range drain.MaxDraining + 1 {
		streams = append(streams, f.watch(t))
		f.drainAndAwaitGoAway(t)
	}
	if _, err := streams[0].Recv(); status.Code(err) != codes.Unavailable {
		t.Errorf("the oldest stream: got %v, want it aborted", err)
	}
	f.health.SetServingStatus("", healthpb.HealthCheckResponse_NOT_SERVING)
	if _, err := streams[1].Recv(); err != nil {
		t.Errorf("the next stream: %v", err)
	}
}

func TestCloseAbortsTheCallsOfAReplacedServer(t *testing.T) {
	f := serve(t)
	stream := f.watch(t)
	f.Replace(atOnce())
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	f.Close(ended)
	if _, err := stream.Recv(); err == nil {
		t.Error("the call continues")
	}
	if err := testwait.Receive(t, "the end of Serve", f.served); err != nil {
		t.Error(err)
	}
	if _, err := f.listener.Accept(); !errors.Is(err, net.ErrClosed) {
		t.Errorf("the listener is open: %v", err)
	}
}

func TestServeReportsAFailedListener(t *testing.T) {
	f := serve(t)
	f.Replace(atOnce())
	if err := f.listener.Close(); err != nil {
		t.Fatal(err)
	}
	if err := testwait.Receive(t, "the end of Serve", f.served); !errors.Is(err, net.ErrClosed) {
		t.Errorf("got %v, want the listener's error", err)
	}
}
