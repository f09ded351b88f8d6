package custody

import (
	"errors"
	"fmt"

	"github.com/conclave-secrets/conclave/core/fault"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// CheckShares validates the number of shares, the threshold and the recipients.
func CheckShares(shares, threshold int, recipients []string) error {
	if len(recipients) > 0 && len(recipients) != shares {
		return fault.Refuse(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("%d recipients for %d shares", len(recipients), shares),
			"give one recipient for each share, or none")
	}
	if err := shamir.CheckParameters(threshold, shares); err != nil {
		return fault.Refuse(conclavev1.Reason_REASON_INVALID, err.Error(), "five shares with a threshold of three is a good start")
	}
	return nil
}

// HandOut returns the shares as text, encrypted to their key holders if recipients are given.
func HandOut(shares []shamir.IssuedShare, recipients []string) ([]string, error) {
	out := make([]string, len(shares))
	for i, s := range shares {
		out[i] = s.ExposeText()
		if len(recipients) == 0 {
			continue
		}
		armored, err := shamir.EncryptTo(recipients[i], out[i]+"\n") // so that decrypted shares can follow each other in a pipe
		if err != nil {
			return nil, badRecipient(i, err)
		}
		out[i] = armored
	}
	return out, nil
}

func badRecipient(i int, err error) error {
	return fault.Refuse(conclavev1.Reason_REASON_INVALID, fmt.Sprintf("recipient %d: %v", i+1, err),
		"an age recipient starts with age1; a PGP key is the output of gpg --export, in base64 or armored")
}

// ProvenShare parses a share and verifies it against the seal configuration. The caller must wipe it.
func ProvenShare(cfg seal.Config, text string) (shamir.IssuedShare, error) {
	share, err := shamir.ParseShare(text)
	if err != nil {
		return share, ExplainShare(err)
	}
	if err := cfg.Verify(share); err != nil {
		share.Share.Wipe()
		return share, ExplainShare(err)
	}
	return share, nil
}

// ExplainShare converts a share error into one that says which share is wrong and why. It never includes the share.
func ExplainShare(err error) error {
	var (
		generation *shamir.WrongGenerationError
		wrong      *shamir.WrongShareError
		repeated   *shamir.RepeatedError
	)
	switch {
	case errors.Is(err, shamir.ErrGarbled):
		return fault.Refuse(conclavev1.Reason_REASON_SHARE_GARBLED, "the share is garbled: its checksum is wrong",
			"type it again, or paste it whole and without its label; if it is encrypted with PGP or age, decrypt it first")
	case errors.Is(err, shamir.ErrForeignCluster):
		return fault.Refuse(conclavev1.Reason_REASON_SHARE_FOREIGN_CLUSTER, "the share belongs to another cluster", "check that this is the right node or snapshot")
	case errors.As(err, &generation) && generation.Have > generation.Want:
		return fault.Refuse(conclavev1.Reason_REASON_SHARE_WRONG_GENERATION, generation.Error(),
			"use the shares of the last rekey that this node has; a later one was not completed, has not reached it yet, or was lost in a promotion or restore")
	case errors.As(err, &generation):
		return fault.Refuse(conclavev1.Reason_REASON_SHARE_WRONG_GENERATION, generation.Error(), "use the shares of the last rekey")
	case errors.As(err, &wrong):
		e := fault.Refuse(conclavev1.Reason_REASON_SHARE_WRONG, wrong.Error(), "ask its key holder to check it")
		e.Share = wrong.Index
		return e
	case errors.As(err, &repeated):
		e := fault.Refuse(conclavev1.Reason_REASON_SHARE_REPEATED, repeated.Error(), "another key holder's share is needed")
		e.Share = repeated.Index
		return e
	case errors.Is(err, seal.ErrConfigAltered):
		return fault.Refuse(conclavev1.Reason_REASON_INTERNAL, "the shares are right, but this node's seal configuration was altered",
			"check this node's disk; unseal another node")
	}
	return err
}
