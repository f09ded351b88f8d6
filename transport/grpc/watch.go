package grpc

import (
	"context"

	"google.golang.org/grpc"

	"github.com/conclave-secrets/conclave/core"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Watch streams a secret's changes until the client disconnects or the server closes.
func (s secrets) Watch(r *conclavev1.WatchSecretRequest, to grpc.ServerStreamingServer[conclavev1.SecretChange]) error {
	rooms, err := s.node.Rooms()
	if err != nil {
		return err
	}
	read := &conclavev1.GetSecretRequest{Path: r.Path, Mount: r.Mount}
	return rooms.Pipeline.WatchMessage(to.Context(), caller(to.Context()), read, r.AfterIndex, listener(s.closing, to, func(c core.Change) error {
		out := &conclavev1.SecretChange{Index: c.Index, Gone: c.Gone}
		if secret, ok := c.Answer.(*conclavev1.GetSecretResponse); ok {
			out.Version = secret.GetSecret().GetVersion()
		}
		return to.Send(out)
	}))
}

// Watch sends an event whenever a path's response changes.
func (s paths) Watch(r *conclavev1.WatchPathRequest, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	q, err := readCall(&conclavev1.CallPathRequest{Verb: r.Verb, Path: r.Path, Parameters: r.Parameters})
	if err != nil {
		return err
	}
	return s.watchRequest(q, r.AfterIndex, to)
}

func (s paths) watchRequest(q *core.Request, after uint64, to grpc.ServerStreamingServer[conclavev1.PathChange]) error {
	rooms, err := s.node.Rooms()
	if err != nil {
		return err
	}
	return rooms.Pipeline.Watch(to.Context(), caller(to.Context()), *q, after, listener(s.closing, to, func(c core.Change) error {
		return to.Send(&conclavev1.PathChange{Index: c.Index, Gone: c.Gone})
	}))
}

func listener(closing context.Context, to grpc.ServerStream, change func(core.Change) error) core.Listener {
	return core.Listener{
		Ending: closing.Done(), // a derived context would cost half a kilobyte per watcher
		Begun:  func() error { return to.SendHeader(nil) },
		Change: change,
	}
}
