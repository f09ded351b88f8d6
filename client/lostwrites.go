package client

import (
	"context"
	"io"

	"google.golang.org/grpc"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// RecoverOptions select the lost writes to repeat. The zero value changes nothing.
type RecoverOptions struct {
	Revoke bool     // all revocations whose status is "lost"
	Names  []string // a name that ends in a slash selects the writes below it whose status is "lost"
}

// A LostWrite is a change that only the previous active site had.
type LostWrite struct {
	Kind       string `json:"kind"` // such as secret, key, token or user
	Name       string `json:"name"`
	Detail     string `json:"detail"`
	Revocation bool   `json:"revocation"` // it ends someone's access
	// Status is "lost" (it can be repeated), "explicit" (only by its whole name), "manual" (only by hand), "repeated" or "failed".
	Status string `json:"status"`
	Error  string `json:"error,omitempty"` // why it has failed
}

// LostWrites is the result of Snapshots.Recover.
type LostWrites struct {
	Writes    []LostWrite `json:"writes"`                    // failures and pending revocations first
	Omitted   uint64      `json:"omitted"`                   // how many more there are
	Unmatched []string    `json:"unmatched_names,omitempty"` // the names that have selected nothing
}

// Recover compares the cluster with a snapshot of the site that a forced promotion has replaced, and repeats the selected writes. It
// needs a threshold of the snapshot's key shares. A write that fails is no error, so check each status.
func (s Snapshots) Recover(ctx context.Context, file io.ReadSeeker, shares []Share, o RecoverOptions) (LostWrites, error) {
	first := &conclavev1.RecoverLostWritesRequest{Revoke: o.Revoke, Names: o.Names}
	for _, share := range shares {
		first.Shares = append(first.Shares, share.Reveal())
	}
	k := call{client: s.c, activity: "recovering lost writes", effect: bareWrite, uploads: true}
	var answer *conclavev1.RecoverLostWritesResponse
	err := k.run(ctx, func(ctx context.Context, conn grpc.ClientConnInterface) (err error) {
		answer, err = upload(ctx, conclavev1.NewLostWritesClient(conn).Recover, first, file,
			func(r *conclavev1.RecoverLostWritesRequest, data []byte) { r.Data = data })
		return err
	})
	if err != nil {
		return LostWrites{}, err
	}
	out := LostWrites{Writes: []LostWrite{}, Omitted: answer.Omitted, Unmatched: answer.UnmatchedNames}
	for _, w := range answer.Writes {
		out.Writes = append(out.Writes, LostWrite{w.Kind, w.Name, w.Detail, w.Revocation, w.Status, w.Error})
	}
	return out, nil
}
