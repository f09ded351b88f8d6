package http

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/engine"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// legacyUnwrapPath is where Vault keeps a wrapped response. Ruby's gem unwraps by reading it with the wrapping token.
const legacyUnwrapPath = "cubbyhole/response"

// serveRequest passes a request to the node. A read of legacyUnwrapPath is first tried as an unwrap, so that the audit log and the
// alerts see no invalid token when a client uses a valid wrapping token.
func (h *handler) serveRequest(ctx context.Context, c core.Caller, q *core.Request) (*core.Reply, error) {
	if q.Path != legacyUnwrapPath || q.Verb != engine.VerbRead || q.Help || q.Head || q.WrapTTL > 0 {
		return h.node.Serve(ctx, c, *q)
	}
	reply, err := h.node.Serve(ctx, c, core.Request{Verb: engine.VerbWrite, Path: mounts.SystemPath + core.UnwrapPath, IdempotencyKey: q.IdempotencyKey})
	if e, ok := errors.AsType[*core.Error](err); ok && e.Reason == conclavev1.Reason_REASON_INVALID { // it is no wrapping token
		return h.node.Serve(ctx, c, *q)
	} else if err != nil {
		return nil, err
	}
	response, err := json.Marshal(bodyOf(reply))
	if err != nil {
		return nil, fmt.Errorf("encoding an unwrapped response: %w", err)
	}
	out := &core.Reply{RequestID: reply.RequestID, Index: reply.Index, MountType: "cubbyhole"}
	out.Data = map[string]string{"response": string(response)}
	out.Warnings = []string{"Reading " + legacyUnwrapPath + " is deprecated: unwrap at sys/wrapping/unwrap."}
	return out, nil
}
