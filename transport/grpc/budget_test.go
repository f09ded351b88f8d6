package grpc

import (
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"
	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/internal/testkit/testwait"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// frameOf encodes an HTTP/2 frame.
func frameOf(kind, flags byte, stream uint32, payload []byte) []byte {
	n := len(payload)
	return slices.Concat([]byte{byte(n >> 16), byte(n >> 8), byte(n), kind, flags}, binary.BigEndian.AppendUint32(nil, stream), payload)
}

// headersOf encodes the headers of a call in HPACK (RFC 7541): POST, https, an authority, the path and the content type.
func headersOf(path string) []byte {
	const kind = "application/grpc"
	return slices.Concat([]byte{0x83, 0x87, 0x01, 1, 'n', 0x04, byte(len(path))}, []byte(path), []byte{0x0f, 0x10, byte(len(kind))}, []byte(kind))
}

// The memory held for calls is bounded: a client that exceeds it loses its connection, and others are unaffected.
func TestHeldIsBounded(t *testing.T) {
	part := make([]byte, 16000)
	binary.BigEndian.PutUint32(part[1:], 1<<20) // the declared message is longer than what is sent
	const status, reflection = "/conclave.v1.Status/Get", "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo"
	const asked = "conclave.v1.Operator" // file_containing_symbol
	question := append([]byte{0, 0, 0, 0, byte(2 + len(asked)), 0x22, byte(len(asked))}, asked...)
	for name, c := range map[string]struct {
		calls uint32 // enough to exceed the limit, with their overhead
		call  func(id uint32) []byte
	}{
		"messages without their ends": {150, func(id uint32) []byte {
			return slices.Concat(frameOf(typeHeader, 4, id, headersOf(status)), frameOf(typeData, 0, id, part), frameOf(typeData, 0, id, part))
		}},
		"calls without messages": {300, func(id uint32) []byte { return frameOf(typeHeader, 4, id, headersOf(status)) }},
		"answers that nobody takes": {150, func(id uint32) []byte {
			return slices.Concat(frameOf(typeHeader, 4, id, headersOf(reflection)), frameOf(typeData, endStream, id, question))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			cut := make(chan netip.Addr, 1)
			_, conn := serve(t, Options{MaxHeld: 4 << 20, Cut: func(from netip.Addr) { cut <- from },
				Node: fakeNode{status: func(context.Context) (*conclavev1.GetStatusResponse, error) {
					return &conclavev1.GetStatusResponse{NodeId: "n1"}, nil
				}}})
			ask := func() {
				t.Helper()
				if r, err := conclavev1.NewStatusClient(conn).Get(t.Context(), &conclavev1.GetStatusRequest{}); err != nil || r.NodeId != "n1" {
					t.Errorf("another client: %v %v", r, err)
				}
			}
			ask()
			raw, err := tls.Dial("tcp", conn.Target(), &tls.Config{InsecureSkipVerify: true, NextProtos: []string{"h2"}})
			if err != nil {
				t.Fatal(err)
			}
			defer raw.Close()
			if err := raw.SetDeadline(time.Now().Add(testwait.Timeout)); err != nil {
				t.Fatal(err)
			}
			ended := make(chan error, 1)
			go func() {
				_, err := io.Copy(io.Discard, raw)
				ended <- err
			}()
			noWindow := []byte{0, 4, 0, 0, 0, 0} // the client accepts no response bytes
			all := bytes.NewBuffer(append([]byte(preface), frameOf(4, 0, 0, noWindow)...))
			for i := range c.calls {
				all.Write(c.call(2*i + 1))
			}
			_, _ = raw.Write(all.Bytes()) // it fails when the server closes the connection, as it should
			if err := <-ended; errors.Is(err, os.ErrDeadlineExceeded) {
				t.Fatal("the server keeps it all")
			}
			select {
			case from := <-cut:
				if !from.IsLoopback() {
					t.Errorf("the connection came from %v", from)
				}
			case <-time.After(testwait.Timeout):
				t.Error("nobody is told")
			}
			ask()
		})
	}
}

// However calls end, nothing stays charged afterwards; otherwise an innocent connection would eventually be closed.
func TestNothingIsHeldInTheEnd(t *testing.T) {
	large := &conclavev1.GetStatusResponse{NodeId: string(bytes.Repeat([]byte{'n'}, 100_000))}
	s, conn := serve(t,
		Options{MaxMessageBytes: 1000, Node: fakeNode{status: func(context.Context) (*conclavev1.GetStatusResponse, error) { return large, nil }}})
	ask := func(ctx context.Context, path string, request proto.Message) error {
		return conn.Invoke(ctx, path, request, &conclavev1.GetStatusResponse{})
	}
	const get = "/conclave.v1.Status/Get"
	tooLarge := &conclavev1.UnsealRequest{Share: string(make([]byte, 50_000))}
	var all sync.WaitGroup
	for worker := range 8 {
		all.Go(func() {
			for i := range 40 {
				if err := ask(t.Context(), get, &conclavev1.GetStatusRequest{}); err != nil {
					t.Error(err)
				}
				for path, request := range map[string]proto.Message{"/conclave.v1.Status/None": &conclavev1.GetStatusRequest{},
					"/conclave.v1.Operator/Unseal": tooLarge} {
					if ask(t.Context(), path, request) == nil {
						t.Errorf("%s is answered", path)
					}
				}
				gone, leave := context.WithTimeout(t.Context(), time.Duration(worker*i)*10*time.Microsecond)
				_ = ask(gone, get, &conclavev1.GetStatusRequest{}) // it may or may not be answered in time
				leave()
				watch, stop := context.WithCancel(t.Context())
				if stream, err := healthpb.NewHealthClient(conn).Watch(watch, &healthpb.HealthCheckRequest{}); err != nil {
					t.Error(err)
				} else if _, err := stream.Recv(); err != nil {
					t.Error(err)
				}
				stop()
			}
		})
	}
	all.Wait()
	testwait.Equal(t, "the bytes held for calls that have ended", 0, func() int64 {
		runtime.GC() // see keep
		return s.Held()
	})
	// Amounts below the counting step must not grow either.
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	if len(s.budget.by) != 0 {
		t.Errorf("%d connections hold something", len(s.budget.by))
	}
}

// Held memory is counted however the frames are split, and released when either side ends a call.
func TestHeldIsCounted(t *testing.T) {
	sent := slices.Concat([]byte(preface), frameOf(typeHeader, 4, 1, make([]byte, 40)), frameOf(typeData, endStream, 1, make([]byte, 100)), // complete
		frameOf(typeHeader, 4, 3, make([]byte, 40)), frameOf(typeData, 0, 3, make([]byte, 1000)), frameOf(typeData, 0, 3, make([]byte, 500)), // incomplete
		frameOf(typeHeader, 4, 5, make([]byte, 40)), frameOf(typeData, 0, 5, make([]byte, 1000)), frameOf(typeReset, 0, 5, make([]byte, 4)),
		frameOf(typeData, 0, 7, make([]byte, 1000))) // of a call that has ended
	for size := 1; size < 40; size += 3 {
		c := &watchedConn{received: frames{skip: len(preface)}, calls: map[uint32]int64{}}
		for part := range slices.Chunk(sent, size) {
			c.received.follow(part, c.receive)
		}
		if want := int64(2*callCost + 1500 + 2*frameCost); c.holds != want || len(c.calls) != 2 {
			t.Errorf("in pieces of %d: %d bytes of %d calls, not %d of 2", size, c.holds, len(c.calls), want)
		}
		answers := slices.Concat(frameOf(typeHeader, 4, 1, make([]byte, 10)), frameOf(typeData, 0, 1, make([]byte, 30)),
			frameOf(typeHeader, 4|endStream, 1, nil),
			frameOf(typeReset, 0, 3, make([]byte, 4)))
		for part := range slices.Chunk(answers, size) {
			c.sent.follow(part, c.send)
		}
		if c.holds != 0 || len(c.calls) != 0 {
			t.Errorf("in pieces of %d: %d bytes are left", size, c.holds)
		}
	}
}

// A response counts until grpc-go releases it, and is sent unchanged.
func TestAnswersAreCounted(t *testing.T) {
	c := &watchedConn{}
	ctx := peer.NewContext(t.Context(), &peer.Peer{AuthInfo: watchedInfo{conn: c}})
	message := &conclavev1.GetStatusResponse{NodeId: string(bytes.Repeat([]byte{'n'}, 5000))}
	want, err := newCodec().Marshal(message)
	if err != nil {
		t.Fatal(err)
	}
	data, err := newCodec().Marshal(addressed(ctx, message))
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(data.Materialize(), want.Materialize()) || c.holds != int64(want.Len()) {
		t.Errorf("%d bytes are counted of %d", c.holds, want.Len())
	}
	whole := data.MaterializeToBuffer(mem.DefaultBufferPool())
	data.Free()
	if c.holds == 0 {
		t.Error("somebody still has it")
	}
	whole.Free()
	if c.holds != 0 {
		t.Errorf("%d bytes are left", c.holds)
	}
}

// The address that holds the most loses its largest connection.
func TestTheGreediestGoes(t *testing.T) {
	h := &memoryBudget{limit: 1000, cut: func(netip.Addr) {}, by: map[*watchedConn]int64{}}
	var all []*watchedConn
	for _, c := range []struct {
		host string
		held int64
	}{{"a", 300}, {"b", 200}, {"b", 250}, {"c", 200}} {
		_, raw := net.Pipe()
		all = append(all, &watchedConn{host: c.host, of: h, raw: raw})
		h.change(all[len(all)-1], c.held)
	}
	if h.all != 950 {
		t.Fatalf("%d are held", h.all)
	}
	h.change(all[3], 300)
	if !all[2].gone || all[0].gone || all[1].gone || all[3].gone || h.all != 800 {
		t.Errorf("cut: %v %v %v %v; %d are held", all[0].gone, all[1].gone, all[2].gone, all[3].gone, h.all)
	}
}
