package peer_test

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/testkit/testnet"
	"github.com/conclave-secrets/conclave/transport/peer"
)

// slowLink is a link to other nodes with limited bandwidth, which can be stopped. Its hosts have small buffers.
type slowLink struct {
	rate    int
	stopped atomic.Bool
}

const lineTick = 10 * time.Millisecond

// soon allows for the five seconds that crypto/tls waits to send its closing alert. TCP takes minutes to detect a dead host.
const soon = 6 * time.Second

func (l *slowLink) dial(t *testing.T) func(context.Context, string, string) (net.Conn, error) {
	var carrying sync.WaitGroup
	t.Cleanup(func() {
		l.stopped.Store(false)
		carrying.Wait()
	})
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		far, err := testnet.Dial(ctx, network, address)
		if err != nil {
			return nil, err
		}
		near, middle := net.Pipe()
		carrying.Go(func() { l.carry(far, middle) })
		carrying.Go(func() {
			_, _ = io.Copy(middle, far) // responses are small; closing one side closes both
			_ = middle.Close()
		})
		return near, nil
	}
}

func (l *slowLink) carry(to, from net.Conn) {
	defer to.Close()
	for part := make([]byte, 32<<10); ; {
		n, err := from.Read(part)
		time.Sleep(time.Duration(n) * time.Second / time.Duration(l.rate))
		for l.stopped.Load() {
			time.Sleep(lineTick)
		}
		if err != nil {
			return
		}
		if _, err := to.Write(part[:n]); err != nil {
			return
		}
	}
}

// answering makes b accept what Raft sends it.
func answering(t *testing.T, b *peer.Transport) {
	done := make(chan struct{})
	t.Cleanup(func() { close(done) })
	go func() {
		for {
			select {
			case rpc := <-b.Consumer():
				switch m := rpc.Command.(type) {
				case *raft.AppendEntriesRequest:
					rpc.Respond(&raft.AppendEntriesResponse{Success: true, Term: m.Term}, nil)
				case *raft.InstallSnapshotRequest:
					n, err := io.Copy(io.Discard, rpc.Reader)
					rpc.Respond(&raft.InstallSnapshotResponse{Success: n == m.Size, Term: m.Term}, err)
				}
			case <-done:
				return
			}
		}
	}()
}

func entryOf(size int) *raft.AppendEntriesRequest {
	return &raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1, Data: make([]byte, size)}}}
}

// A message arrives over a slow link however long it takes: it times out only when it stops making progress.
func TestLargeMessagesCrossSlowLines(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 300 * time.Millisecond
		ca, line := newAuthority(t), &slowLink{rate: 2 << 20}
		a := open(t, peer.Config{TLS: ca.config(t, "a"), Timeout: timeout, Dial: line.dial(t)})
		b := open(t, peer.Config{TLS: ca.config(t, "b"), Timeout: timeout})
		answering(t, b)

		var answer raft.AppendEntriesResponse
		began := time.Now()
		if err := a.AppendEntries("b", b.LocalAddr(), entryOf(4<<20), &answer); err != nil || !answer.Success {
			t.Errorf("an entry of 4 MiB at 2 MiB a second, after %v: %v", time.Since(began), err)
		}
		if took := time.Since(began); took < 2*timeout {
			t.Errorf("the line was not slow: %v", took)
		}

		image := strings.NewReader(strings.Repeat("x", 2<<20))
		req := &raft.InstallSnapshotRequest{Term: 1, Size: image.Size()}
		var installed raft.InstallSnapshotResponse
		if err := a.InstallSnapshot("b", b.LocalAddr(), req, &installed, image); err != nil || !installed.Success {
			t.Errorf("a snapshot of 2 MiB: %v", err)
		}
	})
}

// Without progress, a large message fails as quickly as a small one.
func TestMessagesOnDeadLinesFailEarly(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 300 * time.Millisecond
		ca, line := newAuthority(t), &slowLink{rate: 100 << 20}
		a := open(t, peer.Config{TLS: ca.config(t, "a"), Timeout: timeout, Dial: line.dial(t)})
		b := open(t, peer.Config{TLS: ca.config(t, "b"), Timeout: timeout})
		answering(t, b)
		var answer raft.AppendEntriesResponse
		if err := a.AppendEntries("b", b.LocalAddr(), entryOf(1), &answer); err != nil {
			t.Fatal(err)
		}
		for _, size := range []int{1, 16 << 20} {
			line.stopped.Store(true)
			began := time.Now()
			err := a.AppendEntries("b", b.LocalAddr(), entryOf(size), &answer)
			if took := time.Since(began); err == nil || took > soon {
				t.Errorf("%d bytes on a line that carries nothing: %v after %v", size, err, took)
			}
			line.stopped.Store(false)
		}
	})
}

// A node that is receiving a snapshot neither votes nor follows a leader. If the sender's host dies, that ends quickly, not when
// TCP notices.
func TestSnapshotsThatStopComingAreGivenUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const timeout = 100 * time.Millisecond
		ca, line := newAuthority(t), &slowLink{rate: 8 << 20}
		a := open(t, peer.Config{TLS: ca.config(t, "a"), Timeout: timeout, Dial: line.dial(t)})
		b := open(t, peer.Config{TLS: ca.config(t, "b"), Timeout: timeout})
		image := strings.NewReader(strings.Repeat("x", 32<<20))
		sent := make(chan error, 1)
		go func() {
			req := &raft.InstallSnapshotRequest{Term: 1, Size: image.Size()}
			sent <- a.InstallSnapshot("b", b.LocalAddr(), req, &raft.InstallSnapshotResponse{}, image)
		}()
		rpc := <-b.Consumer()
		if _, err := io.CopyN(io.Discard, rpc.Reader, 1<<20); err != nil {
			t.Fatal(err)
		}
		line.stopped.Store(true)
		began := time.Now()
		if _, err := io.Copy(io.Discard, rpc.Reader); err == nil || time.Since(began) > soon {
			t.Errorf("the rest of a snapshot that stopped coming: %v after %v", err, time.Since(began))
		}
		rpc.Respond(&raft.InstallSnapshotResponse{}, errors.New("it did not come"))
		line.stopped.Store(false)
		if err := <-sent; err == nil {
			t.Error("the sender was told that a snapshot arrived that did not")
		}
	})
}
