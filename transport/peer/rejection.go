package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
)

// A promoted site may remove the nodes of the old one before they return, and those must still be fenced. So the rejection of a
// non-member has the newest promotion in its second line, as JSON. Earlier releases treat it as part of the message.

// rejectionBy returns the error with which the node of h rejects a non-member.
func rejectionBy(ctx context.Context, h cluster.Handler) error {
	s, err := h.HandleStatus(ctx)
	if err != nil || s.Promotion.Term == 0 {
		return ErrNotAllowed
	}
	proof, err := json.Marshal(s.Promotion)
	return errors.Join(fmt.Errorf("%w\n%s", ErrNotAllowed, proof), err)
}

// A rejectionError is another node's response that this one is not a member.
type rejectionError struct {
	error
	promotion cluster.Promotion // not verified
}

func (e *rejectionError) Unwrap() error { return e.error }

func parseRejection(id string, body []byte) error {
	text, proof, _ := bytes.Cut(body, []byte("\n"))
	e := &rejectionError{error: fmt.Errorf("node %s: %.512s: %w: %w", id, text, cluster.ErrRemoved, fsm.ErrNotDone)}
	if json.Unmarshal(proof, &e.promotion) != nil {
		e.promotion = cluster.Promotion{} // it is still a rejection
	}
	return e
}
