package custody

import (
	"bytes"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/auth"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
	"github.com/conclave-secrets/conclave/seal/shamir"
)

// A ceremony generates a root token, rekeys the cluster, or enables unsealing by peers, once a threshold of key holders has
// submitted their shares. Its record has the numbers of the submitted shares, but not the shares. An unsealed node already has
// the keyring, so it only needs proof that enough key holders agree. It verifies each share against the commitments in the seal
// configuration, and wipes it.
//
//	begin ─► share … share ─► a root token, or the permission: done
//	                      └─► new shares ─► new share … new share ─► verified: done
//
// Invariant: the result of a ceremony takes effect in the batch that removes its record. Every step guards the record and the
// seal configuration, so two nodes cannot both take the last step.

const (
	// CeremonyTime is the time limit of a ceremony. The verification of new shares gets the same time again.
	CeremonyTime = time.Hour
	// anonymousPause is how long a caller without a share or token must wait after the last ceremony started, because each start
	// costs a commit and an audit record.
	anonymousPause = time.Second
	// MaxRecipients limits the total size of the recipients' keys, in bytes, because parsing a key takes time. StrangersRecipients
	// is the limit for callers without a share or token.
	MaxRecipients       = 256 << 10
	StrangersRecipients = 32 << 10
)

// ceremony is the state of a ceremony within a transaction. If none is in progress, its status says so.
type ceremony struct {
	*storev1.Ceremony
	key   fsm.Key
	lease fsm.Key // owns the record; nil: there is none
	seal  seal.Config
}

// ceremony reads the ceremony of a kind, with a guard.
func (t *Tx) ceremony(kind conclavev1.CeremonyKind) (*ceremony, error) {
	if _, known := conclavev1.CeremonyKind_name[int32(kind)]; !known || kind == conclavev1.CeremonyKind_CEREMONY_KIND_UNSPECIFIED {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "unknown kind of ceremony", "")
	}
	config, cfg, err := sealConfig(t.Row)
	if err != nil {
		return nil, err
	}
	c := &ceremony{Ceremony: &storev1.Ceremony{}, key: fsm.Key{byte(txn.SpaceCeremony), byte(kind)}, seal: cfg}
	r, err := t.Message(c.key, c.Ceremony)
	if err != nil {
		return nil, err
	}
	if r != nil {
		c.lease = r.Lease
	}
	// Ignore the ceremony if a rekey has invalidated its submitted shares, or if a restore brought back new shares that could not
	// decrypt the current data keys.
	digest := sha256.Sum256(config.Value)
	if c.Status == nil || c.Generation != c.seal.Generation || c.Status.Verifying && !bytes.Equal(c.Replaces, digest[:]) {
		c.Ceremony = &storev1.Ceremony{Status: &conclavev1.CeremonyStatus{Kind: kind}}
	}
	if !c.Status.Verifying {
		c.Status.Required = uint32(c.seal.Threshold())
	}
	if kind == conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN {
		c.Status.OtpLength = uint32(tokens.Length)
	}
	return c, nil
}

// agreed reports whether any key holder has submitted a share for the ceremony.
func (c *ceremony) agreed() bool { return len(c.Status.Shown) > 0 || c.Status.Verifying }

// A participant is a caller who takes part in a ceremony.
type participant struct {
	share uint8 // the number of the submitted share; 0: none
	sudo  bool  // the caller's token has sudo on the path
	known bool  // the caller has a token
}

func (w participant) trusted() bool { return w.share > 0 || w.sudo }

// participant identifies the caller. An invalid token is not an error, because whoever needs a new root token may well send an
// old one.
func (t *Tx) participant(c *ceremony, shareText string, capability policy.Capability) (w participant, err error) {
	if shareText != "" {
		if w.share, err = c.verifyShare(shareText); err != nil {
			return w, err
		}
	}
	if t.Caller.Token.Len() == 0 {
		return w, nil
	}
	who, err := t.Tokens.Identify(t.Caller)
	if _, ok := errors.AsType[*fault.Error](err); ok {
		return w, nil
	}
	if err != nil {
		return w, err
	}
	t.Tokens.Who = who
	path := ceremonyPath(c.Status.Kind)
	w.known, w.sudo = true, who.ACL.Decide(policy.Request{Path: path, Capability: capability, Sudo: true, Reason: t.Caller.Reason, Proved: who.Proved}).Allowed
	return w, nil
}

// verifyShare returns the number of a valid share, and wipes the share.
func (c *ceremony) verifyShare(text string) (uint8, error) {
	cfg := c.seal
	if c.Status.Verifying {
		var err error
		if cfg, err = seal.UnmarshalConfig(c.NextConfig); err != nil {
			return 0, err
		}
	}
	share, err := ProvenShare(cfg, text)
	if err != nil {
		var e *fault.Error
		if errors.As(err, &e) && e.Reason == conclavev1.Reason_REASON_SHARE_WRONG_GENERATION && c.Status.Verifying {
			e.Message, e.Hint = "this is not one of the new key shares that are being verified", "enter one of the shares that this rekey returned"
		}
		return 0, err
	}
	share.Share.Wipe()
	return share.Share.Index, nil
}

// ceremonyPath returns the path of a ceremony in policies and in the audit log.
func ceremonyPath(kind conclavev1.CeremonyKind) string {
	place, _ := conclavev1.PlaceOf(&conclavev1.GetCeremonyRequest{Kind: kind})
	return place.Mount + place.Path
}

// BeginCeremony starts a ceremony. It replaces one for which no share has been submitted.
func (t *Tx) BeginCeremony(r *conclavev1.BeginCeremonyRequest) (*conclavev1.CeremonyStatus, error) {
	c, err := t.ceremony(r.Kind)
	if err != nil {
		return nil, err
	}
	who, err := t.participant(c, r.Share, policy.CapabilityUpdate)
	if err != nil {
		return nil, err
	}
	if c.agreed() {
		return nil, fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "already in progress: key shares have been submitted for it",
			"submit your share for that attempt, or cancel it first, which requires a share")
	}
	if wait := c.Status.BeganAt.AsTime().Add(anonymousPause).Sub(t.Now()); c.Status.BeganAt != nil && wait > 0 && !who.trusted() && !who.known {
		e := fault.Refuse(conclavev1.Reason_REASON_QUOTA, "another attempt was started a moment ago",
			"try again after the stated time, or include a key share in the request that starts it")
		e.RetryAfter = time.Second
		return nil, e
	}
	next := &storev1.Ceremony{Generation: c.seal.Generation, Recipients: r.Recipients, Status: &conclavev1.CeremonyStatus{
		Kind: r.Kind, Started: true, Required: c.Status.Required, OtpLength: c.Status.OtpLength, BeganAt: timestamppb.New(t.Now()),
		BeganFrom: auth.Host(t.Caller.Address),
		ExpiresAt: timestamppb.New(t.Now().Add(CeremonyTime)),
	}}
	most := MaxRecipients
	if !who.trusted() && !who.known {
		most = StrangersRecipients
	}
	drawn, err := t.setParameters(next, c.seal, r, most)
	if err != nil {
		return nil, err
	}
	if next.Status.Nonce, err = auth.NewUUID(t.Rand); err != nil {
		return nil, err
	}
	c.Ceremony = next
	if err := t.restart(c); err != nil {
		return nil, err
	}
	status, err := t.advance(c, who)
	if err != nil {
		return nil, err
	}
	status.Otp = drawn
	return status, nil
}

// setParameters copies the ceremony's parameters from the request. If it generates a one-time password, it returns that.
func (t *Tx) setParameters(c *storev1.Ceremony, cfg seal.Config, r *conclavev1.BeginCeremonyRequest, most int) (drawn string, err error) {
	if r.Kind == conclavev1.CeremonyKind_CEREMONY_KIND_PEER_UNSEAL {
		c.Recipients = nil // it creates nothing to encrypt
		c.Status.PeerUnseal, err = checkPeerTerms(r.PeerUnseal)
		return "", err
	}
	size := 0
	for _, recipient := range r.Recipients {
		size += len(recipient)
	}
	if size > most {
		return "", fault.Refuse(conclavev1.Reason_REASON_TOO_LARGE, fmt.Sprintf("the recipients' keys have more than %d bytes", most),
			"export them without the signatures of others, or begin with a share")
	}
	for i, recipient := range r.Recipients {
		name, err := shamir.NameRecipient(recipient)
		if err != nil {
			return "", badRecipient(i, err)
		}
		c.Status.Recipients = append(c.Status.Recipients, name)
	}
	if r.Kind == conclavev1.CeremonyKind_CEREMONY_KIND_REKEY {
		if t.View.FeatureLevel() < levels.Rekey {
			return "", fault.Refuse(conclavev1.Reason_REASON_CONFLICT, "a node runs an earlier release, which would stop working after a rekey",
				"upgrade every node; the feature level then rises automatically: conclave status")
		}
		shares, threshold := int(r.NewShares), int(r.NewThreshold)
		if shares == 0 {
			shares = cfg.Shares
		}
		if threshold == 0 {
			threshold = cfg.Threshold()
		}
		c.Status.NewShares, c.Status.NewThreshold, c.Status.Verify = uint32(shares), uint32(threshold), !r.SkipVerification
		c.Status.Holders = r.Holders
		if err := t.checkHolders(cfg, r, shares); err != nil {
			return "", err
		}
		return "", CheckShares(shares, threshold, r.Recipients)
	}
	switch {
	case len(r.Recipients) > 1 || len(r.Recipients) == 1 && r.Otp != "":
		return "", fault.Refuse(conclavev1.Reason_REASON_INVALID, "a root token is either encrypted to one recipient or encoded with a one-time password", "")
	case len(r.Recipients) == 1:
		return "", nil
	case r.Otp != "":
		if len(r.Otp) != tokens.Length {
			return "", fault.Refuse(conclavev1.Reason_REASON_INVALID,
				fmt.Sprintf("the one-time password has %d characters and needs %d", len(r.Otp), tokens.Length), "omit it to have one generated")
		}
		c.Otp = r.Otp
		return "", nil
	}
	text, err := tokens.RandomText(t.Rand, tokens.Length)
	c.Otp = string(text)
	return c.Otp, err
}

// GiveCeremonyShare submits a share. The share that reaches the threshold completes the ceremony.
func (t *Tx) GiveCeremonyShare(r *conclavev1.GiveCeremonyShareRequest) (*conclavev1.CeremonyStatus, error) {
	c, err := t.ceremony(r.Kind)
	if err != nil {
		return nil, err
	}
	switch {
	case !c.Status.Started:
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "no operation that needs key shares is in progress",
			"it may have expired or been cancelled; start it again")
	case r.Nonce != c.Status.Nonce:
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "incorrect nonce: the share was meant for a different attempt than the one in progress",
			"check the attempt in progress before you submit the share again")
	case r.Share == "":
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "no share was sent", "")
	}
	who, err := t.participant(c, r.Share, policy.CapabilityUpdate)
	if err != nil {
		return nil, err
	}
	return t.advance(c, who)
}

// advance records the participant's share, if there is one, and completes the ceremony if the threshold is reached.
func (t *Tx) advance(c *ceremony, who participant) (*conclavev1.CeremonyStatus, error) {
	if who.share > 0 {
		index := uint32(who.share)
		if slices.ContainsFunc(c.Status.Shown, func(s *conclavev1.ShownShare) bool { return s.Index == index }) {
			return nil, ExplainShare(&shamir.RepeatedError{Index: who.share})
		}
		c.Status.Shown = append(c.Status.Shown, &conclavev1.ShownShare{Index: index, At: timestamppb.New(t.Now()), Address: auth.Host(t.Caller.Address)})
		t.Dated = true
		if err := t.auditShare(c, who.share); err != nil {
			return nil, err
		}
	}
	if len(c.Status.Shown) < int(c.Status.Required) {
		return c.statusFor(who), t.PutMessage(c.key, c.Ceremony, c.lease)
	}
	switch {
	case c.Status.Kind == conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN:
		return t.makeRootToken(c)
	case c.Status.Kind == conclavev1.CeremonyKind_CEREMONY_KIND_PEER_UNSEAL:
		return t.allowPeerUnseal(c)
	case c.Status.Verifying:
		return t.finishVerification(c)
	}
	return t.makeShares(c)
}

// makeRootToken completes a ceremony with a new root token, encrypted or encoded as its parameters say.
func (t *Tx) makeRootToken(c *ceremony) (*conclavev1.CeremonyStatus, error) {
	text, err := tokens.Draw(t.Rand)
	if err != nil {
		return nil, err
	}
	defer text.Wipe()
	if err := t.Tokens.PutRootToken(text, t.Now()); err != nil {
		return nil, err
	}
	done := c.statusFor(participant{sudo: true})
	done.Complete = true
	if len(c.Recipients) > 0 {
		if done.EncodedToken, err = shamir.EncryptTo(c.Recipients[0], string(text.Expose())); err != nil {
			return nil, badRecipient(0, err)
		}
	} else {
		encoded := slices.Clone(text.Expose())
		for i := range encoded {
			encoded[i] ^= c.Otp[i]
		}
		done.EncodedToken = base64.RawStdEncoding.EncodeToString(encoded)
	}
	return done, t.endCeremony(c)
}

// CancelCeremony cancels a ceremony. Once a share has been submitted, that requires a share or a token with sudo.
func (t *Tx) CancelCeremony(r *conclavev1.CancelCeremonyRequest) (*conclavev1.CeremonyStatus, error) {
	c, err := t.ceremony(r.Kind)
	if err != nil {
		return nil, err
	}
	if !c.Status.Started {
		t.Glance = true
		return c.statusFor(participant{}), nil
	}
	who, err := t.mayCancel(c, r.Share)
	if err != nil {
		return nil, err
	}
	ended := &conclavev1.CeremonyStatus{Kind: r.Kind, Required: uint32(c.seal.Threshold()), OtpLength: c.Status.OtpLength}
	if who.trusted() || who.known {
		return ended, t.endCeremony(c)
	}
	// Keep the start time, so that unauthenticated callers cannot start and cancel ceremonies in a tight loop.
	c.Ceremony = &storev1.Ceremony{Generation: c.Generation, Status: &conclavev1.CeremonyStatus{Kind: r.Kind, BeganAt: c.Status.BeganAt}}
	return ended, t.PutMessage(c.key, c.Ceremony, c.lease)
}

// mayCancel rejects a caller without a share or sudo, once key holders have submitted shares.
func (t *Tx) mayCancel(c *ceremony, share string) (participant, error) {
	old := &ceremony{Ceremony: &storev1.Ceremony{Status: &conclavev1.CeremonyStatus{Kind: c.Status.Kind}}, seal: c.seal}
	who, err := t.participant(old, share, policy.CapabilityDelete)
	if err != nil && c.Status.Verifying { // during a verification, old and new shares are both accepted
		who, err = t.participant(c, share, policy.CapabilityDelete)
	}
	if err != nil {
		return who, err
	}
	if c.agreed() && !who.trusted() {
		e := fault.Denied("key shares have been submitted for this attempt, so only a key holder can cancel it")
		e.Hint = "send a share, or a token with sudo on " + ceremonyPath(c.Status.Kind)
		return who, e
	}
	return who, nil
}

// GetCeremony returns the progress of a ceremony.
func (t *Tx) GetCeremony(r *conclavev1.GetCeremonyRequest) (*conclavev1.CeremonyStatus, error) {
	c, err := t.ceremony(r.Kind)
	if err != nil {
		return nil, err
	}
	who, err := t.participant(c, "", policy.CapabilityRead)
	if err != nil {
		return nil, err
	}
	t.Glance = true
	return c.statusFor(who), nil
}

// statusFor returns the status for a participant. Only those who may cancel the ceremony see addresses.
func (c *ceremony) statusFor(who participant) *conclavev1.CeremonyStatus {
	out := txn.CloneMessage(c.Status)
	if who.trusted() {
		return out
	}
	out.BeganFrom = ""
	for _, s := range out.Shown {
		s.Address = ""
	}
	return out
}

// restart gives the ceremony a new lease with the full time limit.
func (t *Tx) restart(c *ceremony) error {
	if err := t.endCeremony(c); err != nil {
		return err
	}
	lease, err := t.RandomKey(txn.SpaceExpiry)
	if err != nil {
		return err
	}
	c.lease = lease
	t.Dated = true
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: lease, TTL: CeremonyTime, State: fsm.LeaseActive})
	return nil
}

// endCeremony stages the revocation of the ceremony's lease, which owns the record.
func (t *Tx) endCeremony(c *ceremony) error {
	if c.lease == nil {
		return nil
	}
	_, usable, err := t.View.Lease(c.lease)
	if err == nil && usable {
		t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: c.lease})
	}
	return err
}
