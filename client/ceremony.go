package client

import (
	"context"
	"encoding/base64"
	"errors"
	"strings"
	"time"

	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A QuorumAct is an operation that key holders authorise by submitting a threshold of key shares. It can be continued at any
// unsealed node and needs no token.
type QuorumAct int

const (
	// MakeRootToken generates a new root token.
	MakeRootToken QuorumAct = QuorumAct(conclavev1.CeremonyKind_CEREMONY_KIND_ROOT_TOKEN)
	// MakeShares is a rekey: it creates new key shares, and invalidates the old ones.
	MakeShares QuorumAct = QuorumAct(conclavev1.CeremonyKind_CEREMONY_KIND_REKEY)
	// AllowPeerUnseal allows unsealed members to unseal the others, until sys/peer-unseal is deleted.
	AllowPeerUnseal QuorumAct = QuorumAct(conclavev1.CeremonyKind_CEREMONY_KIND_PEER_UNSEAL)
)

// PeerUnsealTerms say which members their peers may unseal.
type PeerUnsealTerms struct {
	NewNodes  bool          // also newly joined nodes, if their join token was created with sudo
	Addresses []string      // only nodes that connect from these addresses or ranges; none: any
	Within    time.Duration // only nodes that were unsealed or joined within this time; 0: seven days
}

// A ShownShare records the number of a submitted key share, and when it was submitted. Its source address is returned only to a
// caller who has submitted a share, or whose token may cancel the ceremony.
type ShownShare struct {
	Index   uint32
	At      time.Time
	Address string
}

// Agreement is the progress of a QuorumAct.
type Agreement struct {
	Act        QuorumAct
	Started    bool
	Nonce      string // identifies the attempt or, once the new shares are issued, their verification
	Required   int
	Shown      []ShownShare
	BeganAt    time.Time
	BeganFrom  string
	ExpiresAt  time.Time
	Recipients []string // the recipients of the encrypted result: age recipients or PGP key fingerprints
	// For a rekey:
	NewShares, NewThreshold int
	Holders                 []string
	Verifying               bool // the new shares were issued. The old ones stay valid until enough new ones are submitted
	Complete                bool
	PeerUnseal              *PeerUnsealTerms // for AllowPeerUnseal
	// Returned only once:
	Warnings        []string // for the key holder who completes a rekey: nodes that did not get the new root key
	OneTimePassword Token    // for the key holder who starts a root token generation; see DecodeRootToken
	EncodedToken    string   // for the key holder with the last share; armored if there is a recipient
	Shares          []Share  // the new shares, for the key holder with the last old one; armored if there are recipients
}

// Terms are the settings of a QuorumAct, which the key holders agree to.
type Terms struct {
	Share      Share    // the first share. Without it, anyone can replace the attempt until one is submitted
	Recipients []string // one for the root token, or one for each new share: age recipients or PGP public keys; none: not encrypted
	// For a rekey; 0: unchanged.
	NewShares, NewThreshold int
	PeerUnseal              *PeerUnsealTerms // for AllowPeerUnseal; nil: the defaults
	Holders                 []string         // for a rekey: none, or the name of each new share's holder
}

// Begin starts an operation. It fails with ErrConflict if others have submitted shares for one.
func (o Operator) Begin(ctx context.Context, act QuorumAct, t Terms) (Agreement, error) {
	request := &conclavev1.BeginCeremonyRequest{Kind: conclavev1.CeremonyKind(act), Share: t.Share.Reveal(), Recipients: t.Recipients,
		NewShares: uint32(max(0, t.NewShares)), NewThreshold: uint32(max(0, t.NewThreshold)), Holders: t.Holders}
	if p := t.PeerUnseal; p != nil {
		request.PeerUnseal = &conclavev1.PeerUnsealTerms{NewNodes: p.NewNodes, Addresses: p.Addresses, Within: optionalDuration(p.Within)}
	}
	return agreement(invoke(ctx, o.c, call{activity: "beginning", effect: bareWrite}, request,
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.BeginCeremony)))
}

// Agree submits a key share for the attempt that a describes.
func (o Operator) Agree(ctx context.Context, a Agreement, share Share) (Agreement, error) {
	request := &conclavev1.GiveCeremonyShareRequest{Kind: conclavev1.CeremonyKind(a.Act), Nonce: a.Nonce, Share: share.Reveal()}
	return agreement(invoke(ctx, o.c, call{activity: "submitting a key share", effect: bareWrite}, request,
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.GiveCeremonyShare)))
}

// Agreement returns the progress of an operation.
func (o Operator) Agreement(ctx context.Context, act QuorumAct) (Agreement, error) {
	request := &conclavev1.GetCeremonyRequest{Kind: conclavev1.CeremonyKind(act)}
	return agreement(invoke(ctx, o.c, call{activity: "reading the progress of the key holders' operation", effect: reads}, request,
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.GetCeremony)))
}

// Abandon cancels an operation. Once a share was submitted for it, that needs a share or a token with sudo; otherwise it fails
// with ErrDenied.
func (o Operator) Abandon(ctx context.Context, act QuorumAct, share Share) error {
	request := &conclavev1.CancelCeremonyRequest{Kind: conclavev1.CeremonyKind(act), Share: share.Reveal()}
	_, err := invoke(ctx, o.c, call{activity: "cancelling", effect: bareWrite}, request,
		unary(conclavev1.NewOperatorClient, conclavev1.OperatorClient.CancelCeremony))
	return err
}

func agreement(s *conclavev1.CeremonyStatus, err error) (Agreement, error) {
	if err != nil {
		return Agreement{}, err
	}
	out := Agreement{
		Act: QuorumAct(s.GetKind()), Started: s.GetStarted(), Nonce: s.GetNonce(), Required: int(s.GetRequired()),
		BeganAt: timeFromProto(s.GetBeganAt()), BeganFrom: s.GetBeganFrom(), ExpiresAt: timeFromProto(s.GetExpiresAt()),
		Recipients: s.GetRecipients(), NewShares: int(s.GetNewShares()), NewThreshold: int(s.GetNewThreshold()),
		Verifying: s.GetVerifying(), Complete: s.GetComplete(), OneTimePassword: NewToken(s.GetOtp()), EncodedToken: s.GetEncodedToken(),
		Warnings: s.GetWarnings(), Holders: s.GetHolders(),
	}
	if p := s.GetPeerUnseal(); p != nil {
		out.PeerUnseal = &PeerUnsealTerms{p.GetNewNodes(), p.GetAddresses(), p.GetWithin().AsDuration()}
	}
	for _, shown := range s.GetShown() {
		out.Shown = append(out.Shown, ShownShare{shown.GetIndex(), timeFromProto(shown.GetAt()), shown.GetAddress()})
	}
	for _, text := range s.GetShares() {
		out.Shares = append(out.Shares, NewShare(text))
	}
	return out, nil
}

// errEncodedToken quotes neither the token nor the password.
var errEncodedToken = errors.New("decoding the root token: the one-time password does not match it, or one of the two is truncated")

// DecodeRootToken decodes an encoded root token with the one-time password that the first key holder received.
func DecodeRootToken(encoded string, password Token) (Token, error) {
	raw, err := base64.RawStdEncoding.DecodeString(strings.TrimRight(strings.TrimSpace(encoded), "="))
	if err != nil || len(raw) == 0 || len(raw) != len(password.text) {
		return Token{}, errEncodedToken
	}
	for i := range raw {
		raw[i] ^= password.text[i]
	}
	token := NewToken(string(raw))
	if token.check() != nil {
		return Token{}, errEncodedToken
	}
	return token, nil
}
