package core

import (
	"context"
	"crypto/x509"
	"errors"
	"log/slog"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/fault"
	"github.com/conclave-secrets/conclave/core/mounts"
	"github.com/conclave-secrets/conclave/core/quotas"
	"github.com/conclave-secrets/conclave/core/tokens"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/wrapped"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/fsm"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
	"github.com/conclave-secrets/conclave/seal"
)

// Deprecated: Use [custody.Authority].
type Authority = custody.Authority

// Deprecated: Use [quotas.QuotaKind].
type QuotaKind = quotas.QuotaKind

// Deprecated: Use [tokens.NewToken].
type NewToken = tokens.NewToken

// Deprecated: Use [tokens.Token].
type Token = tokens.Token

// Deprecated: Use [tokens.TokenSpec].
type TokenSpec = tokens.TokenSpec

// Deprecated: Use [wrapped.WrapInfo].
type WrapInfo = wrapped.WrapInfo

// Deprecated: Use [wrapped.Answer].
type Wrapped = wrapped.Answer

// Deprecated: Use [duties.Anchors].
type Anchors = duties.Anchors

// Deprecated: Use [duties.Pace].
type Pace = duties.Pace

// Deprecated: Use [duties.UndoCounts].
type UndoCounts = duties.UndoCounts

// Deprecated: Use [duties.Undoer].
type Undoer = duties.Undoer

// Deprecated: Use [quotas.LeaseCount].
const LeaseCount = quotas.LeaseCount

// Deprecated: Use [quotas.RateLimit].
const RateLimit = quotas.RateLimit

// Deprecated: Use [mounts.SystemTTL].
const SystemTTL = mounts.SystemTTL

// Deprecated: Use [upkeep.ErrAnchorAhead].
var ErrAnchorAhead = upkeep.ErrAnchorAhead

// Deprecated: Use [fault.ErrNoMount].
var ErrNoMount = fault.ErrNoMount

// Deprecated: Use [custody.ErrNotIssued].
var ErrNotIssued = custody.ErrNotIssued

// Deprecated: Use [mounts.ErrPathInUse].
var ErrPathInUse = mounts.ErrPathInUse

// Deprecated: Use [tokens.ErrTokenExists].
var ErrTokenExists = tokens.ErrTokenExists

// Deprecated: Use [mounts.ErrUnknownType].
var ErrUnknownType = mounts.ErrUnknownType

// Deprecated: Use [custody.CertifiedNode].
func CertifiedNode(c *x509.Certificate) (string, bool) { return custody.CertifiedNode(c) }

// Deprecated: Use [custody.NameHosts].
func NameHosts(template *x509.Certificate, addresses ...string) {
	custody.NameHosts(template, addresses...)
}

// Deprecated: Use [custody.NodeName].
func NodeName(id string) string { return custody.NodeName(id) }

// Deprecated: Use [custody.ReadSealConfig].
func ReadSealConfig(v *fsm.View) (seal.Config, bool, error) { return custody.ReadSealConfig(v) }

// Deprecated: Use [custody.RenewalTime].
func RenewalTime(c *x509.Certificate) time.Time { return custody.RenewalTime(c) }

// Deprecated: Use [fault.Denied].
func Denied(message string) *Error { return fault.Denied(message) }

// Deprecated: Use [duties.Anchors].
func NewAnchors(p *Pipeline, node string, now func() time.Time) *Anchors {
	return &Anchors{Cluster: p, Node: node, Head: p.gate.AuditHead, Now: now}
}

// Deprecated: Use [duties.NewUndoer].
func NewUndoer(p *Pipeline, logger *slog.Logger, pace Pace) *Undoer {
	return duties.NewUndoer(p, time.Now, logger, pace)
}

// Deprecated: Use [Gate.Vouch].
func (p *Pipeline) Vouch(kind, text string) ([]byte, error) { return p.gate.Vouch(kind, text) }

// Deprecated: Use [mounts.CountWaiting].
func (p *Pipeline) Waiting() (uint64, error) {
	view, err := p.ledger.View()
	if err != nil {
		return 0, err
	}
	n, err := mounts.CountWaiting(view, nil)
	return n, errors.Join(err, view.Close())
}

// Deprecated: Use [Send].
func (a *Admission) CreateJoinToken(ctx context.Context, c Caller, r *conclavev1.CreateJoinTokenRequest) (*conclavev1.CreateJoinTokenResponse, error) {
	return Send[*conclavev1.CreateJoinTokenResponse](ctx, a.pipeline, c, r)
}

// Deprecated: Use [Send].
type Leases struct{ pipeline *Pipeline }

// Deprecated: Use [Send].
func NewLeases(p *Pipeline) *Leases { return &Leases{p} }

// Deprecated: Use [Send].
func (l *Leases) Grant(ctx context.Context, c Caller, r *conclavev1.GrantLeaseRequest) (*conclavev1.GrantLeaseResponse, error) {
	return Send[*conclavev1.GrantLeaseResponse](ctx, l.pipeline, c, r)
}

// Deprecated: Use [Send].
func (l *Leases) List(ctx context.Context, c Caller, r *conclavev1.ListLeasesRequest) (*conclavev1.ListLeasesResponse, error) {
	return Send[*conclavev1.ListLeasesResponse](ctx, l.pipeline, c, r)
}

// Deprecated: Use [Send].
func (l *Leases) Lookup(ctx context.Context, c Caller, r *conclavev1.LookupLeaseRequest) (*conclavev1.LookupLeaseResponse, error) {
	return Send[*conclavev1.LookupLeaseResponse](ctx, l.pipeline, c, r)
}

// Deprecated: Use [Send].
func (l *Leases) Remaining(ctx context.Context, c Caller, r *conclavev1.RemainingLeasesRequest) (*conclavev1.RemainingLeasesResponse, error) {
	return Send[*conclavev1.RemainingLeasesResponse](ctx, l.pipeline, c, r)
}

// Deprecated: Use [Send].
func (l *Leases) Renew(ctx context.Context, c Caller, r *conclavev1.RenewLeaseRequest) (*conclavev1.RenewLeaseResponse, error) {
	return Send[*conclavev1.RenewLeaseResponse](ctx, l.pipeline, c, r)
}

// Deprecated: Use [Send].
func (l *Leases) Revoke(ctx context.Context, c Caller, r *conclavev1.RevokeLeaseRequest) (*conclavev1.RevokeLeaseResponse, error) {
	return Send[*conclavev1.RevokeLeaseResponse](ctx, l.pipeline, c, r)
}

// Deprecated: Use [Send].
func (l *Leases) Tree(ctx context.Context, c Caller, r *conclavev1.TreeLeasesRequest) (*conclavev1.TreeLeasesResponse, error) {
	return Send[*conclavev1.TreeLeasesResponse](ctx, l.pipeline, c, r)
}
