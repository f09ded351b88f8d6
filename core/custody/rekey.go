package custody

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"io"
	"slices"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/keyholders"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// A rekey changes the root key and with it all shares, and adds a data key. By default, the old shares remain valid until a
// threshold of the new ones has been verified, so that lost new shares cannot lock everyone out.
//
// Invariant: the keys from before a rekey decrypt nothing that is committed after it. So neither the new root key nor the new shares are
// ever stored under an old data key. Unsealed nodes get the root key before the commit (package handover), and one that missed it is sealed.
//
// Below levels.Handover, a member may not support that. Then the data key is not changed, and the new root key is stored in the
// replicated state too.

var dataKeyAgeKey = keyholders.LegacyRekeyKey

const (
	legacyWarning = "a node ran an earlier release, so the old shares can still decrypt new data: upgrade all nodes, and rekey again"
	returnsSealed = "it will restart sealed, even with auto-unseal: run 'conclave operator unseal' on that node with the new shares"
)

// rekeyParams are the inputs that determine the new shares.
type rekeyParams struct {
	replaces          [sha256.Size]byte
	shares, threshold int
	recipients        []string
	verify, legacy    bool
}

// newKeys is the result of the rekey steps that involve other members. A request runs those steps once, however often it is
// evaluated.
type newKeys struct {
	config     []byte
	shares     []string
	legacyRoot []byte        // only below levels.Handover
	barrier    *seal.Barrier // with the new keys; nil until the members are prepared for the commit
	missed     []string      // the members that did not get the root key
}

// makeShares generates and returns new shares. They take effect at once, or after verification.
func (t *Tx) makeShares(c *ceremony) (*conclavev1.CeremonyStatus, error) {
	present, err := c.seal.Marshal()
	if err != nil {
		return nil, err
	}
	terms := rekeyParams{sha256.Sum256(present), int(c.Status.NewShares), int(c.Status.NewThreshold), c.Recipients, c.Status.Verify,
		t.View.FeatureLevel() < levels.Handover}
	made, err := engine.Ask(t.call(), terms, func(ctx context.Context, terms rekeyParams) (newKeys, error) { return t.generate(ctx, c.seal, terms) })
	if err != nil {
		return nil, err
	}
	c.NextConfig, c.NextRoot, c.Replaces = made.config, made.legacyRoot, terms.replaces[:]
	if !c.Status.Verify {
		done, err := t.changeShares(c, made)
		if err == nil {
			done.Shares = made.shares
		}
		return done, err
	}
	c.Status.Verifying, c.Status.Required, c.Status.Shown = true, c.Status.NewThreshold, nil
	c.Status.ExpiresAt = timestamppb.New(t.Now().Add(CeremonyTime))
	if c.Status.Nonce, err = auth.NewUUID(t.Rand); err != nil {
		return nil, err
	}
	if err := t.restart(c); err != nil {
		return nil, err
	}
	told := c.statusFor(participant{sudo: true})
	told.Shares, t.Unstorable = made.shares, !terms.legacy
	return told, t.PutMessage(c.key, c.Ceremony, c.lease)
}

// call returns the part of the request that engine.Ask needs.
func (t *Tx) call() *engine.Call { return &engine.Call{Answers: t.Tokens.Mounts.Answers} }

// generate creates the keys and shares that replace those of cfg, and sends the root key to the members. It runs while no view is
// open.
func (t *Tx) generate(ctx context.Context, cfg seal.Config, terms rekeyParams) (out newKeys, err error) {
	made, err := t.Barrier.Rekey(cfg, terms.shares, terms.threshold)
	if errors.Is(err, seal.ErrRekeyed) {
		return out, fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "this node was unreachable during the last rekey, and cannot take part in another",
			"seal and unseal it again, or try another node")
	}
	if err != nil {
		return out, err
	}
	defer made.Wipe()
	defer func() {
		errWipe := made.Keyring.Wipe()
		err = cmp.Or(err, errWipe)
	}()
	if out.shares, err = HandOut(made.Shares, terms.recipients); err != nil {
		return out, err
	}
	root, err := made.RootKey()
	if err != nil {
		return out, err
	}
	defer root.Wipe()
	if terms.legacy {
		out.legacyRoot = slices.Clone(root.Expose())
	} else if made.Config, err = withNewDataKey(t.Rand, made); err != nil {
		return out, err
	}
	if out.config, err = made.Config.Marshal(); err != nil {
		return out, err
	}
	if terms.verify {
		return out, t.Handover.Send(ctx, out.config, root)
	}
	out.barrier, out.missed, err = t.Handover.Prepare(ctx, out.config, root)
	return out, err
}

func withNewDataKey(rand io.Reader, made *seal.Initialised) (seal.Config, error) {
	keyring, cfg, err := made.Keyring.RotateData(rand, made.Config)
	if err != nil {
		return cfg, err
	}
	return cfg, keyring.Wipe()
}

// verifiedConfig is the seal configuration whose shares were verified.
type verifiedConfig []byte

// finishVerification prepares the members for the verified shares, and stages the change.
func (t *Tx) finishVerification(c *ceremony) (*conclavev1.CeremonyStatus, error) {
	made, err := engine.Ask(t.call(), verifiedConfig(c.NextConfig), func(ctx context.Context, config verifiedConfig) (out newKeys, err error) {
		root := redact.New(slices.Clone(c.NextRoot))
		if root.Len() == 0 {
			if root, err = t.Handover.Recover(ctx, config); err != nil {
				return out, err
			}
		}
		defer root.Wipe()
		out.barrier, out.missed, err = t.Handover.Prepare(ctx, config, root)
		return out, err
	})
	if err != nil {
		return nil, err
	}
	return t.changeShares(c, made)
}

// changeShares completes a rekey: once this batch commits, only the new shares unseal the cluster.
func (t *Tx) changeShares(c *ceremony, made newKeys) (*conclavev1.CeremonyStatus, error) {
	done := c.statusFor(participant{sudo: true})
	done.Complete = true
	legacy, consequence := len(c.NextRoot) > 0, ", so "+returnsSealed
	if legacy { // an earlier release rejects the handover, and reads the key from the ledger
		consequence = "; unless it is running and unsealed, " + returnsSealed
	}
	for _, member := range made.missed {
		done.Warnings = append(done.Warnings, member+consequence)
	}
	if err := t.endCeremony(c); err != nil {
		return nil, err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpPutRecord, Key: seal.ConfigKey, Value: c.NextConfig})
	if legacy {
		done.Warnings = append(done.Warnings, legacyWarning)
		return done, t.legacyHandover(c)
	}
	t.Barrier = made.barrier // the rest of the batch may store the response, with the new shares in it
	t.Stage(fsm.Operation{Kind: fsm.OpDeleteRecord, Key: dataKeyAgeKey})
	if t.View.FeatureLevel() < levels.Safeguards {
		return done, nil
	}
	holders := keyholders.Named(c.Status.Holders, int(c.Status.NewShares))
	for i := 0; c.Status.Verifying && i < len(c.Status.Shown); i++ {
		shown := c.Status.Shown[i]
		holders.All[shown.Index-1].Checked = shown.At.AsTime()
	}
	return done, keyholders.Put(t.Tx, c.seal.Generation+1, holders)
}

// legacyHandover stores the new root key under the current data key for an hour, which is how earlier releases follow a rekey.
func (t *Tx) legacyHandover(c *ceremony) error {
	version, since, err := t.KeyStatus()
	if err != nil {
		return err
	}
	if err := t.PutMessage(dataKeyAgeKey, &storev1.DataKeyAge{Version: version, Since: timestamppb.New(since)}, nil); err != nil {
		return err
	}
	lease, err := t.RandomKey(txn.SpaceExpiry)
	if err != nil {
		return err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: lease, TTL: CeremonyTime, State: fsm.LeaseActive})
	return t.PutMessage(txn.HandoverKey, &storev1.RootHandover{Generation: c.seal.Generation + 1, RootKey: c.NextRoot}, lease)
}

// RestartVerification discards the record of which new shares were verified.
func (t *Tx) RestartVerification() (*conclavev1.CeremonyStatus, error) {
	c, err := t.ceremony(conclavev1.CeremonyKind_CEREMONY_KIND_REKEY)
	if err != nil {
		return nil, err
	}
	if !c.Status.Verifying {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "no verification of new shares is in progress", "")
	}
	who, err := t.mayCancel(c, "")
	if err != nil {
		return nil, err
	}
	c.Status.Shown = nil
	if c.Status.Nonce, err = auth.NewUUID(t.Rand); err != nil {
		return nil, err
	}
	return c.statusFor(who), t.PutMessage(c.key, c.Ceremony, c.lease)
}
