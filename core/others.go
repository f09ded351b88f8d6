package core

import (
	"context"
	"errors"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
)

// This file has the queries that a node sends to other members on behalf of a caller, and their handlers.

// AuditTopic is the topic of the peer query that AnswerAuditSearch handles.
const AuditTopic = auditlog.SearchTopic

// An AuditInquiry is a request to search another node's audit log.
type AuditInquiry struct {
	Filter  audit.Filter
	Summary bool
}

// Others returns the client for queries to the other members.
func (t *tx) Others() *inquiry.Desk { return t.pipeline.others }

// AuditLog returns this node's audit log, or nil if it has none.
func (t *tx) AuditLog() *audit.Log {
	log, _ := t.trail.recorder.(*audit.Log)
	return log
}

// AnswerAuditSearch searches this node's log for another node.
//
// Deprecated: It cannot continue a search. Use [audit.Log.FindBefore].
func (g *Gate) AnswerAuditSearch(ctx context.Context, q AuditInquiry) (*audit.Found, error) {
	keys, err := g.open()
	if err != nil {
		return nil, err
	}
	_, find := searchOf(keys.recorder)
	if find == nil {
		return nil, errors.New("it has no audit log")
	}
	return find(ctx, q.Filter, q.Summary)
}
