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

// The rejection of a non-member has details in its second line, as JSON. Earlier releases ignore those that they do not know.
type rejectionDetails struct {
	// The newest promotion: a promoted site may remove the nodes of the old one before they return, and those must still be fenced.
	cluster.Promotion
	Applied bool `json:"removal_applied,omitempty"` // see cluster.ErrRemovalApplied
}

// removalRecord is implemented by the Handler of a cluster.Node.
type removalRecord interface{ AppliedRemovalOf(id string) bool }

// rejectionBy returns the error with which the node of h rejects the non-member id.
func rejectionBy(ctx context.Context, h cluster.Handler, id string) error {
	s, err := h.HandleStatus(ctx)
	if err != nil {
		return ErrNotAllowed
	}
	list, ok := h.(removalRecord)
	details := rejectionDetails{Promotion: s.Promotion, Applied: ok && list.AppliedRemovalOf(id)}
	if details == (rejectionDetails{}) {
		return ErrNotAllowed
	}
	encoded, err := json.Marshal(details)
	return errors.Join(fmt.Errorf("%w\n%s", ErrNotAllowed, encoded), err)
}

// A rejectionError is another node's response that this one is not a member.
type rejectionError struct {
	error
	promotion cluster.Promotion // not verified
}

func (e *rejectionError) Unwrap() error { return e.error }

func parseRejection(id string, body []byte) error {
	text, encoded, _ := bytes.Cut(body, []byte("\n"))
	err := fmt.Errorf("node %s: %.512s: %w: %w", id, text, cluster.ErrRemoved, fsm.ErrNotDone)
	var details rejectionDetails
	if json.Unmarshal(encoded, &details) != nil {
		return &rejectionError{error: err} // it is still a rejection
	}
	if details.Applied {
		err = fmt.Errorf("%w: %w", err, cluster.ErrRemovalApplied)
	}
	return &rejectionError{error: err, promotion: details.Promotion}
}
