package client_test

import (
	"bytes"
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"github.com/conclave-secrets/conclave/client"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// fakeSnapshots is the snapshot service of a fakeNode.
type fakeSnapshots struct {
	conclavev1.UnimplementedSnapshotsServer
	f *fakeNode
}

// A vault is what a fakeNode saves and restores.
type vault struct {
	mu     sync.Mutex
	pieces []string // of the snapshot that it sends
	cut    reply    // replaces the end of the stream, if set
	taken  []byte   // what was restored
	shares []string
}

// endWith sets what replaces the end of the next snapshots.
func (v *vault) endWith(cut reply) {
	v.mu.Lock()
	defer v.mu.Unlock()
	v.cut = cut
}

func (s fakeSnapshots) Save(_ *conclavev1.SaveSnapshotRequest, to grpc.ServerStreamingServer[conclavev1.SnapshotPiece]) error {
	if err := s.f.next(to.Context()); err != nil {
		return err
	}
	v := &s.f.vault
	v.mu.Lock()
	pieces, cut := v.pieces, v.cut
	v.mu.Unlock()
	for _, piece := range pieces {
		if err := to.Send(&conclavev1.SnapshotPiece{Data: []byte(piece)}); err != nil {
			return err
		}
	}
	if cut != nil {
		return cut(to.Context())
	}
	return nil
}

func (s fakeSnapshots) Restore(from grpc.ClientStreamingServer[conclavev1.RestoreSnapshotRequest, conclavev1.RestoreSnapshotResponse]) error {
	if err := s.f.next(from.Context()); err != nil {
		return err
	}
	v := &s.f.vault
	v.mu.Lock()
	defer v.mu.Unlock()
	for {
		piece, err := from.Recv()
		if errors.Is(err, io.EOF) {
			return from.SendAndClose(&conclavev1.RestoreSnapshotResponse{ClusterId: "c", Index: 9, Quarantined: true, CaPem: []byte("pem")})
		}
		if err != nil {
			return err
		}
		v.taken, v.shares = append(v.taken, piece.Data...), append(v.shares, piece.Shares...)
	}
}

func (s fakeSnapshots) Adopt(ctx context.Context, _ *conclavev1.AdoptRequest) (*conclavev1.AdoptResponse, error) {
	return &conclavev1.AdoptResponse{WasQuarantined: true}, s.f.next(ctx)
}

// A snapshot is downloaded from the first available node, without a timeout. An incomplete one is an error.
func TestSave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := newScene(t, func(cfg *client.Config) { cfg.AttemptTimeout = 300 * time.Millisecond }, []reply{sealed}, nil)
		last := make(chan struct{})
		v := &s.nodes[1].vault
		v.pieces = []string{"one ", "two ", "three"}
		v.endWith(func(context.Context) error { <-last; return nil })
		time.AfterFunc(400*time.Millisecond, func() { close(last) })
		var out bytes.Buffer
		if n, err := s.Snapshots.Save(t.Context(), &out); err != nil || out.String() != "one two three" || n != int64(out.Len()) {
			t.Errorf("%d bytes, %v: %q", n, err, &out)
		}
		v.endWith(diskFull)
		out.Reset()
		n, err := s.Snapshots.Save(t.Context(), &out)
		if e := client.AsError(err); e == nil || e.Reason != client.ReasonDiskFull || e.Activity != "saving a snapshot" || n != int64(out.Len()) {
			t.Errorf("a snapshot that is cut off: %d bytes, %v", n, err)
		}
		ctx, leave := context.WithCancel(t.Context())
		v.endWith(func(ctx context.Context) error { leave(); return hang(ctx) })
		if _, err := s.Snapshots.Save(ctx, &out); client.AsError(err) == nil || client.AsError(err).Reason != client.ReasonEnded {
			t.Errorf("a snapshot that nobody waits for: %v", err)
		}
		r, w := io.Pipe()
		_ = r.CloseWithError(errors.New("the disk is full"))
		if n, err := s.Snapshots.Save(t.Context(), w); n != 0 || err == nil || err.Error() != "writing the snapshot: the disk is full" {
			t.Errorf("a snapshot that cannot be written: %d bytes, %v", n, err)
		}
		s.nodes[0].answerAlways(denied)
		s.nodes[1].answerAlways(denied)
		if n, err := s.Snapshots.Save(t.Context(), &out); n != 0 || !errors.Is(err, client.ErrDenied) {
			t.Errorf("a snapshot that is refused: %d bytes, %v", n, err)
		}
	})
}

// A file fails at some offset, or cannot be rewound.
type file struct {
	io.ReadSeeker
	stuck error
}

func (f file) Seek(at int64, whence int) (int64, error) {
	if f.stuck != nil {
		return 0, f.stuck
	}
	return f.ReadSeeker.Seek(at, whence)
}

// An endless file counts the bytes read from it. It does end eventually.
type endless struct{ read int }

const endlessSize = 64 << 20

func (e *endless) Seek(int64, int) (int64, error) { return 0, nil }
func (e *endless) Read(p []byte) (int, error) {
	if e.read += len(p); e.read > endlessSize {
		return 0, io.EOF
	}
	return len(p), nil
}

// A broken file has some bytes, and then an error.
type broken struct{ io.Reader }

func (broken) Seek(int64, int) (int64, error) { return 0, nil }

// A snapshot is uploaded completely, with the shares sent once, also after a failover. Nothing is restored from a file that
// fails, and a rejected upload stops early.
func TestRestore(t *testing.T) {
	const piece = 256 << 10
	shares := []client.Share{client.NewShare("a"), client.NewShare("b")}
	for _, size := range []int{1, piece - 1, piece, piece + 1, 3 * piece} {
		s := newScene(t, nil, []reply{sealed}, nil)
		text := bytes.Repeat([]byte("0123456789abcde"), size/15+1)[:size]
		got, err := s.Snapshots.Restore(t.Context(), bytes.NewReader(text), shares)
		v := &s.nodes[1].vault
		if err != nil || got.ClusterID != "c" || got.Index != 9 || !got.Quarantined || string(got.CAPEM) != "pem" {
			t.Errorf("%d bytes: %+v, %v", size, got, err)
		}
		v.mu.Lock()
		if !bytes.Equal(v.taken, text) || strings.Join(v.shares, " ") != "a b" {
			t.Errorf("%d bytes: %d arrived, with the shares %v", size, len(v.taken), v.shares)
		}
		v.mu.Unlock()
	}
	s := newScene(t, nil, nil)
	for name, from := range map[string]io.ReadSeeker{
		"it cannot be read from its beginning": file{stuck: errors.New("rotten")},
		"it breaks":                            broken{io.MultiReader(strings.NewReader("x"), errorReader{errors.New("rotten")})},
	} {
		if _, err := s.Snapshots.Restore(t.Context(), from, nil); err == nil || !strings.Contains(err.Error(), "reading the snapshot: rotten") {
			t.Errorf("%s: %v", name, err)
		}
	}
	s.nodes[0].answerAlways(denied)
	large := &endless{}
	if _, err := s.Snapshots.Restore(t.Context(), large, nil); !errors.Is(err, client.ErrDenied) || large.read > endlessSize {
		t.Errorf("a refused one: %v, after %d bytes", err, large.read)
	}
}

type errorReader struct{ err error }

func (r errorReader) Read([]byte) (int, error) { return 0, r.err }
