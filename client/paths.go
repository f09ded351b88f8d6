package client

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Paths sends requests by verb and path, with the paths of Vault's API below /v1/: tokens, policies, mounts, logins, wrapping,
// and any engine's routes.
//
// Every request has an idempotency key, even a read, which may create a database user or a wrapped response. Nodes of a release
// without keys for these requests are used only if there are no others. A write of unknown outcome is then not retried, and they
// reject a request whose key you have chosen.
type Paths struct{ c *Client }

// PathOptions are the options of a request by path. The zero value selects the defaults.
type PathOptions struct {
	// WrapTTL above zero wraps the response: Answer.Wrap has the token that unwraps it, once, within that time.
	WrapTTL time.Duration
	// Parameters of a request without a body, by name.
	Parameters map[string][]string
	// Consistency of Read, List and Scan.
	Consistency Consistency
	// Lasting is for results that expire with the token that created them, such as a database user. With Config.Login, the client
	// first ensures that its token has most of its TTL left.
	Lasting bool
	WriteOptions
}

// An Answer is the response to a request by path. It belongs to the caller.
type Answer struct {
	RequestID string // identifies the request in the audit log; empty when wrapped
	// LeaseID identifies the response's lease; empty: none.
	LeaseID   string
	Renewable bool // the lease can be renewed
	// LeaseDuration is the lease's TTL, or how long the response may be cached.
	LeaseDuration time.Duration
	// Data is a JSON object, or zero for an empty response. It prints as redacted; use Decode or Reveal to read it.
	Data Value
	// Raw replaces Data if the response is not JSON, such as a certificate; otherwise it is zero. It prints as redacted; use Reveal
	// to read it.
	Raw         Value
	ContentType string   // of Raw, or of what Download has written; empty: the response is JSON
	Warnings    []string // human-readable
	// Missing means that the requested item does not exist or was deleted. Data then holds what is known about it.
	Missing   bool
	Auth      *Auth     // a login, a new or a renewed token; nil: none
	Wrap      *WrapInfo // the response is wrapped: Data and Auth are not set
	MountType string    // of the engine or auth method that responded
	Index     uint64    // of the state that this response reflects
}

// Auth is an issued token with its properties.
type Auth struct {
	Token         Token // zero if the caller did not send the token itself
	Accessor      string
	Policies      []string
	Metadata      map[string]string
	LeaseDuration time.Duration // from now; zero: it does not expire
	Renewable     bool
	EntityID      string
	Type          string // service or batch
	Orphan        bool
	NumUses       uint64 // zero: without limit
}

// WrapInfo describes a wrapped response and its wrapping token.
type WrapInfo struct {
	Token           Token
	Accessor        string
	TTL             time.Duration
	CreatedAt       time.Time
	CreationPath    string
	WrappedAccessor string // of the token in the wrapped response, if it holds one
}

// errNoData reports a usage error.
var errNoData = errors.New("decoding a response: it has no data")

// Decode reads the data into v, a pointer, with json.Number for numbers of unknown type. Its errors never contain a value.
func (a *Answer) Decode(v any) error {
	if a.ContentType != "" {
		return fmt.Errorf("decoding a response: it is %s and has no data; use its bytes", a.ContentType)
	}
	if a.Data.IsZero() {
		return errNoData
	}
	decoder := json.NewDecoder(bytes.NewReader(a.Data.bytes))
	decoder.UseNumber()
	if decoder.Decode(v) != nil {
		return fmt.Errorf("decoding a response: its data does not fit into %T", v)
	}
	return nil
}

// Read reads a path.
func (p Paths) Read(ctx context.Context, path string, o PathOptions) (*Answer, error) {
	return p.call(ctx, activity("reading", path), conclavev1.Verb_VERB_READ, path, nil, o)
}

// Download is Read for a response that may exceed the 16 MiB of Answer.Raw: it streams the bytes to w. After an error, discard
// what it has written. If the path returns JSON, it writes nothing, and the Answer has the Data.
func (p Paths) Download(ctx context.Context, path string, w io.Writer, o PathOptions) (*Answer, error) {
	k, request, err := p.prepare(activity("downloading", path), conclavev1.Verb_VERB_READ, path, nil, o)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var stream grpc.ServerStreamingClient[conclavev1.CallPathResponse]
	// The nodes are tried in turn until one has sent the first message. The rest has no time limit.
	first, err := invoke(ctx, p.c, k, request,
		func(attempt context.Context, conn grpc.ClientConnInterface, r *conclavev1.CallPathRequest) (first *conclavev1.CallPathResponse, err error) {
			lasting, end := lasting(ctx, attempt)
			if stream, err = conclavev1.NewPathsClient(conn).Download(lasting, r); err == nil {
				first, err = stream.Recv()
			}
			return first, end(err)
		})
	if err != nil {
		return nil, err
	}
	answer := answerFromProto(first)
	answer.Raw = Value{}
	for piece := first; first.GetRaw() != nil; {
		if _, err := w.Write(piece.GetRaw().GetBody()); err != nil {
			return nil, fmt.Errorf("writing the download: %w", err)
		}
		if piece, err = stream.Recv(); errors.Is(err, io.EOF) {
			break
		} else if err != nil {
			return nil, k.broken(ctx, err)
		}
	}
	return answer, nil
}

// Help describes a path. The response's data has the text under "help", and an OpenAPI document under "openapi".
func (p Paths) Help(ctx context.Context, path string) (*Answer, error) {
	return p.send(ctx, call{activity: activity("reading the help for", path), effect: reads},
		&conclavev1.CallPathRequest{Verb: conclavev1.Verb_VERB_READ, Path: path, Help: true, Read: p.c.readOptions(Consistency{})})
}

// List reads the names below a path: {"keys": […]} in the response's data.
func (p Paths) List(ctx context.Context, path string, o PathOptions) (*Answer, error) {
	return p.call(ctx, activity("listing in", path), conclavev1.Verb_VERB_LIST, path, nil, o)
}

// Scan lists the names below a path recursively: {"keys": […]} in the response's data. It needs the scan capability.
func (p Paths) Scan(ctx context.Context, path string, o PathOptions) (*Answer, error) {
	return p.call(ctx, activity("scanning", path), conclavev1.Verb_VERB_SCAN, path, nil, o)
}

// Write creates or updates a path, or invokes its operation. body must encode to a JSON object, or be nil.
func (p Paths) Write(ctx context.Context, path string, body any, o PathOptions) (*Answer, error) {
	return p.call(ctx, activity("writing", path), conclavev1.Verb_VERB_WRITE, path, body, o)
}

// Patch updates part of a path's data: body is a JSON merge patch.
func (p Paths) Patch(ctx context.Context, path string, body any, o PathOptions) (*Answer, error) {
	return p.call(ctx, activity("patching", path), conclavev1.Verb_VERB_PATCH, path, body, o)
}

// Delete deletes a path's data.
func (p Paths) Delete(ctx context.Context, path string, o PathOptions) (*Answer, error) {
	return p.call(ctx, activity("deleting", path), conclavev1.Verb_VERB_DELETE, path, nil, o)
}

func (p Paths) prepare(activity string, verb conclavev1.Verb, path string, body any, o PathOptions) (call, *conclavev1.CallPathRequest, error) {
	k, write, err := p.c.write(activity, o.WriteOptions)
	if err != nil {
		return k, nil, err
	}
	if verb == conclavev1.Verb_VERB_READ || verb == conclavev1.Verb_VERB_LIST || verb == conclavev1.Verb_VERB_SCAN {
		k = call{activity: activity, effect: reads}
	}
	k.outside, k.lasting = true, o.Lasting
	raw, err := encodeBody(body)
	if err != nil {
		return k, nil, &Error{Activity: activity, Reason: ReasonInvalid, Outcome: OutcomeNotDone, Message: err.Error()}
	}
	request := &conclavev1.CallPathRequest{Verb: verb, Path: path, Body: raw, Read: p.c.readOptions(o.Consistency), Write: write}
	if o.WrapTTL != 0 {
		request.WrapTtl = durationpb.New(o.WrapTTL)
	}
	request.Parameters = parametersToProto(o.Parameters)
	return k, request, nil
}

func parametersToProto(parameters map[string][]string) (out map[string]*conclavev1.PathParameter) {
	for name, values := range parameters {
		if out == nil {
			out = map[string]*conclavev1.PathParameter{}
		}
		out[name] = &conclavev1.PathParameter{Values: values}
	}
	return out
}

func (p Paths) call(ctx context.Context, activity string, verb conclavev1.Verb, path string, body any, o PathOptions) (*Answer, error) {
	k, request, err := p.prepare(activity, verb, path, body, o)
	if err != nil {
		return nil, err
	}
	answer, err := p.send(ctx, k, request)
	// If no node supports keys for path requests, a key that this call generated can be dropped. A key that the caller chose cannot,
	// because it may identify a request that was sent earlier.
	if request.Write != nil && o.IdempotencyKey == "" && older(err) && !errors.Is(err, ErrUnknownOutcome) {
		request.Write, k.key = nil, ""
		if k.effect == writes {
			k.effect = bareWrite
		}
		return p.send(ctx, k, request)
	}
	return answer, err
}

func (p Paths) send(ctx context.Context, k call, request *conclavev1.CallPathRequest) (*Answer, error) {
	got, err := invoke(ctx, p.c, k, request,
		func(ctx context.Context, conn grpc.ClientConnInterface, r *conclavev1.CallPathRequest) (*conclavev1.CallPathResponse, error) {
			if r.Write == nil {
				return conclavev1.NewPathsClient(conn).Call(ctx, r)
			}
			return conclavev1.NewPathsClient(conn).CallOnce(ctx, r)
		})
	if err != nil {
		return nil, err
	}
	return answerFromProto(got), nil
}

// encodeBody encodes a body. Unlike those of encoding/json, its errors never contain a value.
func encodeBody(body any) ([]byte, error) {
	if body == nil {
		return nil, nil
	}
	var out bytes.Buffer
	encoder := json.NewEncoder(&out)
	encoder.SetEscapeHTML(false)
	if encoder.Encode(body) != nil {
		return nil, fmt.Errorf("the body, a %T, cannot be encoded as JSON", body)
	}
	return bytes.TrimSpace(out.Bytes()), nil
}

func answerFromProto(r *conclavev1.CallPathResponse) *Answer {
	a := &Answer{
		RequestID: r.GetRequestId(), LeaseID: r.GetLeaseId(), Renewable: r.GetRenewable(), LeaseDuration: r.GetLeaseDuration().AsDuration(),
		Warnings: r.GetWarnings(), Missing: r.GetMissing(), MountType: r.GetMountType(), Index: r.GetIndex(),
	}
	if len(r.GetData()) > 0 {
		a.Data = Value{KindJSON, r.GetData()}
	}
	if raw := r.GetRaw(); raw != nil {
		a.Raw, a.ContentType = Value{KindBinary, raw.GetBody()}, raw.GetContentType()
	}
	if t := r.GetAuth(); t != nil {
		a.Auth = &Auth{
			Token: NewToken(t.GetClientToken()), Accessor: t.GetAccessor(), Policies: t.GetPolicies(), Metadata: t.GetMetadata(),
			LeaseDuration: t.GetLeaseDuration().AsDuration(), Renewable: t.GetRenewable(), EntityID: t.GetEntityId(),
			Type: t.GetTokenType(), Orphan: t.GetOrphan(), NumUses: t.GetNumUses(),
		}
	}
	if w := r.GetWrapInfo(); w != nil {
		a.Wrap = &WrapInfo{
			Token: NewToken(w.GetToken()), Accessor: w.GetAccessor(), TTL: w.GetTtl().AsDuration(), CreatedAt: timeFromProto(w.GetCreatedAt()),
			CreationPath: w.GetCreationPath(), WrappedAccessor: w.GetWrappedAccessor(),
		}
	}
	return a
}
