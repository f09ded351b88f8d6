package core

import (
	"context"
	"fmt"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// typed is a gRPC request: a message for a method.
type typed struct {
	message proto.Message // nil: not a gRPC request
	method  string        // its full name
	mount   string        // path of the mount that the message names
	kind    string        // the mount type that serves the method, for error messages
}

// Send executes a typed request: a gRPC message that conclavev1.PlaceOf knows.
func Send[Resp proto.Message](ctx context.Context, p *Pipeline, c Caller, message proto.Message) (resp Resp, err error) {
	q, err := typedRequest(message)
	if err != nil {
		return resp, err
	}
	value, _, err := p.submitWithMFA(ctx, c, q)
	if err != nil {
		return resp, err
	}
	return value.(Resp), nil
}

// typedRequest turns a message into a request by verb and path.
func typedRequest(message proto.Message) (*Request, error) {
	place, ok := conclavev1.PlaceOf(message)
	if !ok {
		return nil, fmt.Errorf("no mount serves a %T", message)
	}
	mount, err := mountPath(place.Mount)
	if err != nil {
		return nil, err
	}
	verb, _ := engine.VerbOf(place.Verb)
	return &Request{Verb: verb, Path: mount + place.Path, Read: readOptions(message), IdempotencyKey: idempotencyKey(message),
		typed: typed{message: message, method: place.Method, mount: mount, kind: place.Kind}}, nil
}

// mountPath returns the path of a mount as the mount table has it.
func mountPath(named string) (string, error) {
	if named == "secret/" || named == mounts.SystemPath { // fast path for the most common mounts
		return named, nil
	}
	p, err := engine.ParsePath(strings.TrimSuffix(named, "/"), 0)
	if err != nil {
		return "", fault.Refuse(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("the mount: %v", err), "write it as conclave secrets list shows it")
	}
	return p.String() + "/", nil
}

// typedReply converts a route's response to a typed request into a reply.
func typedReply(answer engine.Answer, match engine.Match) (reply, error) {
	resp, ok := answer.Data.(proto.Message)
	if !ok || answer.Login != nil || answer.Intent != nil {
		return reply{}, fmt.Errorf("route %s returned an empty response, or more than a message, to a typed request", match.Route.Path)
	}
	return reply{value: resp, finish: func(done engine.Commit) { match.Finish(resp, done) }}, nil
}

func readOptions(req any) *conclavev1.ReadOptions {
	if r, ok := req.(interface {
		GetRead() *conclavev1.ReadOptions
	}); ok {
		return r.GetRead()
	}
	return nil
}

func idempotencyKey(req any) string {
	if r, ok := req.(interface {
		GetWrite() *conclavev1.WriteOptions
	}); ok {
		return r.GetWrite().GetIdempotencyKey()
	}
	return ""
}
