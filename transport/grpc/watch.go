package grpc

import (
	"context"

	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/internal/network/progress"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Watch streams a secret's changes until the client disconnects or the server closes.
func (s secrets) Watch(r *conclavev1.WatchSecretRequest, to grpc.ServerStreamingServer[conclavev1.SecretChange]) error {
	rooms, err := s.node.Rooms()
	if err != nil {
		return err
	}
	read := &conclavev1.GetSecretRequest{Path: r.Path, Mount: r.Mount}
	l := listener(s.closing, s.node, r, to, func(index uint64) error { return to.Send(&conclavev1.SecretChange{Index: index, Progress: true}) })
	l.Change = func(c core.Change) error {
		out := &conclavev1.SecretChange{Index: c.Index, Gone: c.Gone}
		if secret, ok := c.Answer.(*conclavev1.GetSecretResponse); ok {
			out.Version = secret.GetSecret().GetVersion()
		}
		return to.Send(out)
	}
	return rooms.Pipeline.WatchMessage(to.Context(), caller(to.Context()), read, r.AfterIndex, l)
}

// Watch sends an event whenever a path's response changes, or when a lease ends.
func (s paths) Watch(r *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	if r.LeaseId != "" {
		return s.watchLease(r, to)
	}
	q, err := readCall(&conclavev1.CallPathRequest{Verb: r.Verb, Path: r.Path, Parameters: r.Parameters})
	if err != nil {
		return err
	}
	return s.watchRequest(q, r, to)
}

func (s paths) watchLease(r *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	if r.Path != "" {
		return invalid("send either path or lease_id", "the request names both a path and a lease")
	}
	rooms, err := s.node.Rooms()
	if err != nil {
		return err
	}
	read := &conclavev1.LookupLeaseRequest{Id: r.LeaseId}
	return rooms.Pipeline.WatchMessage(to.Context(), caller(to.Context()), read, r.AfterIndex, s.listener(r, to))
}

func (s paths) watchRequest(q *core.Request, o watchOptions, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	rooms, err := s.node.Rooms()
	if err != nil {
		return err
	}
	return rooms.Pipeline.Watch(to.Context(), caller(to.Context()), *q, o.GetAfterIndex(), s.listener(o, to))
}

func (s paths) listener(o watchOptions, to grpc.ServerStreamingServer[conclavev1.PathChange]) core.Listener {
	l := listener(s.closing, s.node, o, to, func(index uint64) error { return to.Send(&conclavev1.PathChange{Index: index, Progress: true}) })
	l.Change = func(c core.Change) error { return to.Send(&conclavev1.PathChange{Index: c.Index, Gone: c.Gone}) }
	return l
}

// watchOptions are the fields that the requests of all watches have.
type watchOptions interface {
	GetAfterIndex() uint64
	GetProgress() bool
}

// listener returns a listener without Change.
func listener(closing context.Context, n Node, o watchOptions, to grpc.ServerStream, sendProgress func(index uint64) error) core.Listener {
	l := core.Listener{
		Ending: closing.Done(), // a derived context would cost half a kilobyte per watcher
		Begun:  func() error { return to.SendHeader(watchHeader(n)) },
	}
	if o.GetProgress() {
		l.Progress = sendProgress
	}
	return l
}

func watchHeader(n Node) metadata.MD {
	header := metadata.Pairs(progress.Header, "1")
	if node, ok := n.(epochNode); ok {
		if current, sites := node.Epoch(); sites {
			return metadata.Join(header, epochMetadata(current))
		}
	}
	return header
}
