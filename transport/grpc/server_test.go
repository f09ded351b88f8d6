package grpc

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"log/slog"
	"math/big"
	"net"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	ggrpc "google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	gstatus "google.golang.org/grpc/status"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/transport/places"
)

// fakeNode returns a scripted Status.
type fakeNode struct {
	Node
	status func(context.Context) (*conclavev1.GetStatusResponse, error)
}

func (f fakeNode) Status(ctx context.Context) (*conclavev1.GetStatusResponse, error) {
	return f.status(ctx)
}

func certificate(t *testing.T) tls.Certificate {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{SerialNumber: big.NewInt(1), NotAfter: time.Now().Add(time.Hour), IsCA: true,
		BasicConstraintsValid: true, DNSNames: []string{"localhost"}}
	der, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	if err != nil {
		t.Fatal(err)
	}
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
}

// serve runs a server over node and returns a connection to it.
func serve(t *testing.T, o Options) (*Server, *ggrpc.ClientConn) {
	t.Helper()
	cert := certificate(t)
	o.TLS = &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS13}
	s := New(o)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	var served sync.WaitGroup
	served.Go(func() {
		if err := s.Serve(l); err != nil {
			t.Error(err)
		}
	})
	roots := x509.NewCertPool()
	leaf, err := x509.ParseCertificate(cert.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}
	roots.AddCert(leaf)
	conn, err := ggrpc.NewClient(l.Addr().String(), ggrpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{RootCAs: roots, ServerName: "localhost"})))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := conn.Close(); err != nil {
			t.Error(err)
		}
		ctx, cancel := context.WithTimeout(context.Background(), testwait.Timeout)
		defer cancel()
		s.Close(ctx)
		served.Wait()
	})
	return s, conn
}

// Every reason has a code, and none is OK or Unknown.
func TestEveryReasonIsSpelled(t *testing.T) {
	for number := range conclavev1.Reason_name {
		r := conclavev1.Reason(number)
		if r == conclavev1.Reason_REASON_UNSPECIFIED {
			continue
		}
		c, ok := code[r]
		if !ok || c == codes.OK || c == codes.Unknown {
			t.Errorf("%v is spelled %v", r, c)
		}
		var detail *conclavev1.ErrorDetail
		for _, d := range gstatus.Convert(toStatus(&core.Error{Reason: r, Hint: "h"})).Details() {
			detail, _ = d.(*conclavev1.ErrorDetail)
		}
		if detail.GetReason() != r || detail.GetHint() != "h" {
			t.Errorf("%v: detail is %v", r, detail)
		}
	}
}

// A panic in one call fails only that call, and does not reveal its cause to the caller.
func TestPanicStaysInItsCall(t *testing.T) {
	var logged bytes.Buffer
	broken := true
	_, conn := serve(t,
		Options{Logger: slog.New(slog.NewTextHandler(&logged, nil)), Node: fakeNode{status: func(context.Context) (*conclavev1.GetStatusResponse, error) {
			if broken {
				panic("canary-7f3a")
			}
			return &conclavev1.GetStatusResponse{NodeId: "n1"}, nil
		}}})
	c := conclavev1.NewStatusClient(conn)
	_, err := c.Get(t.Context(), &conclavev1.GetStatusRequest{})
	if gstatus.Code(err) != codes.Internal || strings.Contains(err.Error(), "canary") {
		t.Errorf("got %v, want an internal error that tells nothing", err)
	}
	if strings.Contains(logged.String(), "canary") || !strings.Contains(logged.String(), "stack") {
		t.Errorf("the log shows the panic's value or lacks the stack: %s", logged.String())
	}
	broken = false
	if r, err := c.Get(t.Context(), &conclavev1.GetStatusRequest{}); err != nil || r.NodeId != "n1" {
		t.Errorf("after the panic: %v %v", r, err)
	}
}

// An unclassified error does not reach the caller.
func TestForeignErrorIsHidden(t *testing.T) {
	_, conn := serve(t, Options{Node: fakeNode{status: func(context.Context) (*conclavev1.GetStatusResponse, error) {
		return nil, errors.New("canary-91bc")
	}}})
	_, err := conclavev1.NewStatusClient(conn).Get(t.Context(), &conclavev1.GetStatusRequest{})
	if gstatus.Code(err) != codes.Internal || strings.Contains(err.Error(), "canary") {
		t.Errorf("got %v", err)
	}
}

// Calls above the limit are rejected immediately, with a retry delay.
func TestTooManyCallsAreRefused(t *testing.T) {
	entered, release := make(chan struct{}, 8), make(chan struct{})
	var told atomic.Int64
	_, conn := serve(t, Options{MaxInFlight: 2, Busy: func(netip.Addr, error) { told.Add(1) },
		Node: fakeNode{status: func(context.Context) (*conclavev1.GetStatusResponse, error) {
			entered <- struct{}{}
			<-release
			return &conclavev1.GetStatusResponse{}, nil
		}}})
	c := conclavev1.NewStatusClient(conn)
	var group sync.WaitGroup
	for range 2 {
		group.Go(func() {
			if _, err := c.Get(context.Background(), &conclavev1.GetStatusRequest{}); err != nil {
				t.Error(err)
			}
		})
		<-entered
	}
	_, err := c.Get(t.Context(), &conclavev1.GetStatusRequest{})
	if gstatus.Code(err) != codes.ResourceExhausted || told.Load() != 1 {
		t.Errorf("got %v, want a refusal; the node heard of %d", err, told.Load())
	}
	close(release)
	group.Wait()
}

// Hanging calls from one address cannot exhaust a node: they leave slots for others.
func TestOneAddressLeavesCallsToOthers(t *testing.T) {
	limit := limitCalls(places.New(80, 80, nil), nil)
	from := func(address string) context.Context {
		return peer.NewContext(t.Context(), &peer.Peer{Addr: net.TCPAddrFromAddrPort(netip.MustParseAddrPort(address))})
	}
	deep := 0
	var hang func(context.Context, any) (any, error) // each call starts the next one
	hang = func(ctx context.Context, _ any) (any, error) {
		deep++
		if _, err := limit(ctx, nil, &ggrpc.UnaryServerInfo{}, hang); err == nil {
			t.Error("there is no end of places")
		}
		if _, err := limit(from("192.0.2.8:1"), nil, &ggrpc.UnaryServerInfo{}, func(context.Context, any) (any, error) { return nil, nil }); err != nil {
			t.Errorf("beside %d calls of one address: %v", deep, err)
		}
		return nil, errors.New("refused")
	}
	if _, err := limit(from("192.0.2.7:1"), nil, &ggrpc.UnaryServerInfo{}, hang); err == nil || deep < 70 {
		t.Errorf("one address had %d calls of 80: %v", deep, err)
	}
}

// Health follows the seal status.
func TestHealthFollowsTheSeal(t *testing.T) {
	s, conn := serve(t, Options{Node: fakeNode{}})
	c := healthpb.NewHealthClient(conn)
	for _, serving := range []bool{false, true, false} {
		s.SetServing(serving)
		r, err := c.Check(t.Context(), &healthpb.HealthCheckRequest{Service: conclavev1.Secrets_ServiceDesc.ServiceName})
		if err != nil || (r.Status == healthpb.HealthCheckResponse_SERVING) != serving {
			t.Errorf("serving %v: got %v %v", serving, r, err)
		}
	}
}
