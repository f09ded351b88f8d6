package core

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"crypto/x509"
	"encoding/base64"
	"encoding/hex"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"regexp"
	"strings"
	"time"

	"google.golang.org/protobuf/types/known/durationpb"
	"google.golang.org/protobuf/types/known/timestamppb"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/internal/issuer"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/access/issued"
	"github.com/conclave-secrets/conclave/internal/compat/levels"
	"github.com/conclave-secrets/conclave/internal/secret/redact"
	"github.com/conclave-secrets/conclave/policy"
	storev1 "github.com/conclave-secrets/conclave/proto/conclave/store/v1"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// Admission lets new nodes join: an operator creates a token, and a node exchanges it for a certificate.
// Safe for concurrent use.
type Admission struct {
	pipeline *Pipeline
	now      func() time.Time // wall time, for the validity of certificates
}

// NewAdmission returns an Admission that uses the pipeline p.
func NewAdmission(p *Pipeline, now func() time.Time) *Admission { return &Admission{p, now} }

const (
	defaultJoinTTL = time.Hour
	maxJoinTTL     = 30 * 24 * time.Hour
	maxJoinUses    = 100_000
	joinPrefix     = "cvj_"
	joinPath       = "sys/members/join" // the path of a join in the audit log
	joinTokenPath  = "sys/members/join-token"
	joinSecretSize = 16
	// joinRecordTTL is how long the cluster remembers an expired token, so that it can explain why the token is rejected. A use is
	// remembered for longer than any token lives; otherwise a token that was used early would later appear to have expired.
	joinRecordTTL = 7 * 24 * time.Hour
	useRecordTTL  = maxJoinTTL + 2*joinRecordTTL
)

// A JoinToken admits a new node, and identifies the cluster that it joins.
//
//	"cvj_" base64url( cluster id (16) | SHA-256 of the CA certificate (32) | secret (16) )
type JoinToken struct {
	Cluster   [16]byte
	Authority [sha256.Size]byte // hash of the only CA certificate that the new node trusts
	secret    redact.Bytes
}

// ErrJoinToken: the text is not a join token.
var ErrJoinToken = errors.New("this is not a join token: it is garbled or cut off")

// ParseJoinToken reads the text of a join token.
func ParseJoinToken(text string) (*JoinToken, error) {
	encoded, ok := strings.CutPrefix(strings.TrimSpace(text), joinPrefix)
	raw, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil || len(raw) != 16+sha256.Size+joinSecretSize {
		return nil, ErrJoinToken
	}
	return &JoinToken{Cluster: [16]byte(raw[:16]), Authority: [32]byte(raw[16:48]), secret: redact.New(raw[48:])}, nil
}

// exposeText returns the token as text, including its secret.
func (j *JoinToken) exposeText() string {
	raw := append(append(j.Cluster[:], j.Authority[:]...), j.secret.Expose()...)
	return joinPrefix + base64.RawURLEncoding.EncodeToString(raw)
}

// A join token has up to three leases, each keyed by a keyed hash of its secret. The first owns the record that admits nodes, and
// ends when the token is used up, revoked or expired. The other two own nothing and last longer. They record whether an invalid
// token was used or has expired.
const (
	joinToken  = "join"
	joinMade   = "join made" // granted with the token
	joinUse    = "join use"  // granted when the token is used up, with joinMember in its data
	joinMember = "node_id"   // the field that names the node that used the token
)

// joinKey returns the key of one of a join token's leases.
func (t *tx) joinKey(what string, secret redact.Bytes) (fsm.Key, error) {
	return txn.HashedKey(t.Barrier, txn.SpaceAdmission, what, secret.Expose())
}

// CreateJoinToken creates a token that admits a number of nodes until it expires.
func (t *tx) CreateJoinToken(r *conclavev1.CreateJoinTokenRequest) (*conclavev1.CreateJoinTokenResponse, error) {
	ttl := cmp.Or(r.Ttl.AsDuration(), defaultJoinTTL)
	if ttl < 0 || ttl > maxJoinTTL {
		return nil, engine.Invalid("the TTL of a join token must be positive and at most 30 days")
	}
	uses := max(r.Uses, 1)
	if uses > maxJoinUses {
		return nil, engine.Invalid("a join token admits %d nodes at most", maxJoinUses)
	}
	authority, err := t.Custody.Authority(t.Rand)
	if err != nil {
		return nil, err
	}
	cfg, err := t.Custody.SealConfig()
	if err != nil {
		return nil, err
	}
	secret := make([]byte, joinSecretSize)
	if _, err := io.ReadFull(t.Rand, secret); err != nil {
		return nil, fmt.Errorf("generating a join token: %w", err)
	}
	token := &JoinToken{Cluster: cfg.Cluster, Authority: sha256.Sum256(authority.Certificate.Raw), secret: redact.New(secret)}
	key, err := t.joinKey(joinToken, token.secret)
	if err != nil {
		return nil, err
	}
	made, err := t.joinKey(joinMade, token.secret)
	if err != nil {
		return nil, err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: ttl, State: fsm.LeaseActive})
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: made, TTL: ttl + joinRecordTTL, State: fsm.LeaseActive})
	// A node that peers unseal gets all keys, so permission to add a sealed replica must not be enough for that.
	sudo := t.Tokens.Who.ACL.Decide(policy.Request{Path: joinTokenPath, Capability: policy.CapabilityUpdate, Sudo: true, Reason: t.Caller.Reason,
		Proved: t.Tokens.Who.Proved}).Allowed
	kept := &storev1.JoinToken{ExpiresAt: timestamppb.New(t.Now().Add(ttl)), Authority: token.Authority[:], FurtherUses: uses - 1, Sudo: sudo}
	if t.View.FeatureLevel() >= levels.JoinIssuers {
		kept.Issuers, err = tokens.Issuers(&t.Tokens, issued.Service)
		if err != nil {
			return nil, err
		}
	}
	if err := t.PutMessage(key, kept, key); err != nil {
		return nil, err
	}
	t.Credential = key
	return &conclavev1.CreateJoinTokenResponse{Token: token.exposeText(), Ttl: durationpb.New(ttl), Uses: uses}, nil
}

// RevokeJoinTokens revokes all join tokens, and returns their number.
func (t *tx) RevokeJoinTokens() (revoked int, err error) {
	err = txn.Each(t.View, fsm.Records, fsm.Key{byte(txn.SpaceAdmission)}, func(key fsm.Key) error {
		r, err := t.Row(key)
		if r != nil {
			t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: r.Lease})
			revoked++
		}
		return err
	})
	return revoked, err
}

// nodeIDs matches the ids that a node may choose. The id becomes a name in certificates.
var nodeIDs = regexp.MustCompile(`^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$`)

// Renew signs a new certificate for a member, with the same node id, key and hosts. The caller must have authenticated that
// member. The old certificate must be signed by the current CA, because whoever has the key of an earlier CA could forge any
// member's certificate.
//
// Renew does not consult a quorum. If the CA was rotated a moment ago, the new certificate soon becomes invalid, and the member
// renews again.
func (a *Admission) Renew(old *x509.Certificate) (certificate, authority []byte, err error) {
	return a.sign(func(by *custody.Authority) ([]byte, error) {
		certificate, err := by.Renew(old, a.now())
		if errors.Is(err, custody.ErrNotIssued) {
			err = fault.Refuse(conclavev1.Reason_REASON_DENIED, err.Error(),
				"a member gets a certificate from the current CA when it is unsealed; other nodes join with a token: conclave operator join-token")
		}
		return certificate, err
	})
}

// Certify signs a new certificate for this node itself, with the key of its old one and the hosts of addresses. The old one may
// be from any CA.
func (a *Admission) Certify(old *x509.Certificate, addresses ...string) (certificate []byte, err error) {
	certificate, _, err = a.sign(func(by *custody.Authority) ([]byte, error) {
		nodeID, ok := custody.CertifiedNode(old)
		if !ok {
			return nil, custody.ErrNotIssued
		}
		return by.Reissue(nodeID, old, addresses, a.now())
	})
	return certificate, err
}

// Names returns the additional names and addresses (SANs) that every node's certificate includes.
func (a *Admission) Names() (names []string, err error) {
	err = a.pipeline.readLocal(context.Background(), func(t *tx) error {
		names, err = t.Custody.Names()
		return err
	})
	return names, err
}

// PublicURL returns the stored URL at which users reach the cluster, or "".
func (a *Admission) PublicURL() (url string, err error) {
	err = a.pipeline.readLocal(context.Background(), func(t *tx) error {
		url, err = t.Custody.PublicURL()
		return err
	})
	return url, err
}

// sign calls use with the CA from this node's replica.
func (a *Admission) sign(use func(*custody.Authority) ([]byte, error)) (certificate, authority []byte, err error) {
	err = a.pipeline.readLocal(context.Background(), func(t *tx) error {
		by, err := t.Custody.Authority(t.Rand)
		if err != nil {
			return err
		}
		authority = by.PEM()
		certificate, err = use(by)
		return err
	})
	if err != nil {
		return nil, nil, fault.Explain(err, false)
	}
	return certificate, authority, nil
}

// Admit exchanges a join token for a certificate. On success one use of the token is consumed, even if the node never receives
// the response. The functions in allow can reject the node with an *Error. They are called after the token is validated and
// before it is consumed, possibly several times.
func (a *Admission) Admit(ctx context.Context, r *conclavev1.JoinRequest, allow ...func() error) (*conclavev1.JoinResponse, error) {
	token, err := ParseJoinToken(r.Token)
	if err != nil {
		return nil, fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_INVALID, err.Error(), "copy the complete output of conclave operator join-token")
	}
	if !nodeIDs.MatchString(r.NodeId) {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "the node id must consist of letters, digits and dashes", "")
	}
	block, _ := pem.Decode(r.CsrPem)
	if block == nil {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "the certificate request is not PEM", "")
	}
	csr, err := x509.ParseCertificateRequest(block.Bytes)
	if err == nil {
		err = csr.CheckSignature()
	}
	if err != nil {
		return nil, fault.Refuse(conclavev1.Reason_REASON_INVALID, "the certificate request does not verify", "")
	}
	answer, err := a.pipeline.submit(ctx, &request{name: conclavev1.Operator_Join_FullMethodName, writes: true, lockKey: joinPath, message: r,
		route: func(t *tx) (*plan, error) {
			return &plan{open: true, free: true, access: policy.Request{Path: joinPath}, handle: func() (reply, error) {
				answer, err := a.admit(t, r, token, csr, allow)
				return reply{value: answer}, err
			}}, nil
		}})
	if err != nil {
		return nil, err
	}
	return answer.(*conclavev1.JoinResponse), nil
}

func (a *Admission) admit(t *tx, r *conclavev1.JoinRequest, token *JoinToken, csr *x509.CertificateRequest,
	allow []func() error) (*conclavev1.JoinResponse, error) {
	cfg, err := t.Custody.SealConfig()
	if err != nil {
		return nil, err
	}
	if cfg.Cluster != token.Cluster {
		return nil, fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_INVALID, "the join token belongs to another cluster",
			"create one on this cluster with conclave operator join-token")
	}
	key, err := t.joinKey(joinToken, token.secret)
	if err != nil {
		return nil, err
	}
	var kept storev1.JoinToken
	record, err := t.Message(key, &kept)
	if err != nil {
		return nil, err
	}
	if record == nil {
		return nil, t.explainInvalidToken(token, r.NodeId)
	}
	revoked, err := issuer.Revoked(t.Tokens.Rights.People, kept.Issuers)
	if err != nil {
		return nil, err
	}
	if revoked { // a restore has brought it back
		return nil, fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED, "the join token was revoked", "create a new one with conclave operator join-token")
	}
	for _, ask := range allow {
		if err := ask(); err != nil {
			return nil, err
		}
	}
	authority, err := t.Custody.Authority(a.pipeline.rand)
	if err != nil {
		return nil, err
	}
	trust, err := t.Custody.Trust()
	if err != nil {
		return nil, err
	}
	// The CA is rotated because an attacker may have controlled a node. They may also have created join tokens, so a join token is
	// valid only under the CA that it was created with.
	if names := sha256.Sum256(authority.Certificate.Raw); !bytes.Equal(kept.Authority, names[:]) && (len(kept.Authority) > 0 || trust.Revision > 0) {
		return nil, fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED, "the cluster's CA was rotated after the join token was created",
			"create a new one with conclave operator join-token")
	}
	certificate, err := authority.Sign(r.NodeId, csr.PublicKey, []string{r.PeerAddress, r.ApiAddress}, a.now())
	if err != nil {
		return nil, err
	}
	t.Dated = true
	gossip, err := t.Custody.GiveGossipKeys(r.NodeId, t.Now())
	if err != nil {
		return nil, err
	}
	if err := t.consumeJoinToken(token, key, &kept, r.NodeId); err != nil {
		return nil, err
	}
	return &conclavev1.JoinResponse{
		ClusterId: hex.EncodeToString(cfg.Cluster[:]), CertificatePem: certificate, CaPem: trust.PEM(), CaRevision: trust.Revision,
		GossipKey: gossip[0], GossipAccepted: gossip[1:],
	}, nil
}

// consumeJoinToken stages one use of a token. The batch guards the token's record, so that concurrent joins cannot exceed its
// number of uses.
func (t *tx) consumeJoinToken(token *JoinToken, key fsm.Key, kept *storev1.JoinToken, nodeID string) error {
	if kept.Sudo {
		if err := t.Custody.Welcome(nodeID); err != nil {
			return err
		}
	}
	if kept.FurtherUses > 0 {
		kept.FurtherUses--
		return t.PutMessage(key, kept, key)
	}
	t.Stage(fsm.Operation{Kind: fsm.OpRevokeLease, Key: key})
	return t.recordJoinTokenUse(token, nodeID)
}

// recordJoinTokenUse stages a lease that records which node used up the token. The lease's issue time records when.
func (t *tx) recordJoinTokenUse(token *JoinToken, nodeID string) error {
	key, err := t.joinKey(joinUse, token.secret)
	if err != nil {
		return err
	}
	data := map[string]*conclavev1.Field{joinMember: {Kind: &conclavev1.Field_Text{Text: nodeID}}}
	value, err := t.Leases.SealLease(key, &storev1.LeaseData{Data: data})
	if err != nil {
		return err
	}
	t.Stage(fsm.Operation{Kind: fsm.OpGrantLease, Key: key, TTL: useRecordTTL, State: fsm.LeaseActive, Value: value})
	return nil
}

// explainInvalidToken returns why a token is rejected. The leases can be found only with the token's 128 random bits, so only its
// holder learns when it expired or who used it. A token that never existed gets the same error as one that expired long ago.
func (t *tx) explainInvalidToken(token *JoinToken, nodeID string) error {
	const again = "create a new one with conclave operator join-token"
	used, use, err := t.joinTokenRecord(joinUse, token)
	if err != nil {
		return err
	}
	if use != nil {
		var what conclavev1.Lease
		if err := t.Leases.Open(used, use, &what); err != nil {
			return err
		}
		who, hint := what.Data[joinMember].GetText(), again+"; if you do not know that node, remove it with conclave operator remove"
		if who == nodeID {
			who, hint = nodeID+", which is this one,", again+": this node has lost the response to that join"
		}
		return fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED,
			fmt.Sprintf("the join token was used already, by node %s at %s", who, formatClusterTime(use.Issued)), hint)
	}
	_, made, err := t.joinTokenRecord(joinMade, token)
	if err != nil {
		return err
	}
	if made != nil {
		end := made.Issued.Add(made.TTL - joinRecordTTL)
		if end.Time().After(t.Now()) {
			return fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED, "the join token was revoked", again)
		}
		return fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED, fmt.Sprintf("the join token has expired at %s", formatClusterTime(end)), again)
	}
	return fault.Refuse(conclavev1.Reason_REASON_JOIN_TOKEN_EXPIRED,
		"unknown join token: it was used or expired long ago, or never existed", again)
}

// joinTokenRecord reads one of the leases that outlive a token. It returns nil if there is none.
func (t *tx) joinTokenRecord(what string, token *JoinToken) (fsm.Key, *fsm.Lease, error) {
	key, err := t.joinKey(what, token.secret)
	if err != nil {
		return nil, nil, err
	}
	l, usable, err := t.View.Lease(key)
	if err != nil || !usable {
		return nil, nil, err
	}
	return key, l, nil
}

// formatClusterTime formats a cluster time for messages.
func formatClusterTime(at fsm.LogTime) string { return at.Time().UTC().Format(time.RFC3339) }
