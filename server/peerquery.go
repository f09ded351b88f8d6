package server

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/audit"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/internal/audit/auditlog"
	"github.com/conclave-secrets/conclave/internal/telemetry/metrics"
	"github.com/conclave-secrets/conclave/seal"
)

const metricsTopic = "metrics"

// newPeerQueries sets up queries to and from the other members. numbers returns the metrics of the whole process.
func newPeerQueries(nodeName string, gate *core.Gate, node *cluster.Node, addresses *addressBook,
	numbers func(context.Context) metrics.Samples) *inquiry.Desk {
	self := addresses.nodeID
	desk := &inquiry.Desk{
		Self: self,
		Key:  queryKey(gate),
		Name: func(id string) string {
			if id == self {
				return nodeName
			}
			return addresses.nameOf(id)
		},
		Carry: node.Inquire,
		Others: func() (ids []string) {
			for _, other := range node.Members() {
				if other.ID != self {
					ids = append(ids, other.ID)
				}
			}
			return ids
		},
		Topics: map[string]inquiry.Answerer{
			metricsTopic: inquiry.With(func(ctx context.Context, _ struct{}) (metrics.Samples, error) { return numbers(ctx), nil }),
		},
	}
	log := func() *audit.Log {
		log, _ := gate.Recorder().(*audit.Log)
		return log
	}
	desk.Topics[auditlog.Searching.Name] = inquiry.With(auditlog.Searching.At(log))
	desk.Topics[auditlog.Paging.Name] = inquiry.With(auditlog.Paging.At(log))
	desk.Topics[auditlog.Counting.Name] = inquiry.With(auditlog.Counting.At(log))
	desk.Topics[auditlog.Verifying.Name] = inquiry.With(auditlog.Verifying.At(log))
	desk.Topics[auditlog.Forwarding.Name] = inquiry.With(auditlog.Forwarding.At(log))
	return desk
}

// queryKey derives the key of one query from the keys in gate.
func queryKey(gate *core.Gate) func(nonce string) ([]byte, error) {
	return func(nonce string) ([]byte, error) { return gate.Vouch("inquiry", nonce) }
}

// answerWith returns the handler of other members' queries, which may arrive before all components are open.
func answerWith(queries *lateRef[inquiry.Desk]) func(context.Context, []byte) ([]byte, error) {
	return func(ctx context.Context, question []byte) ([]byte, error) {
		desk := queries.get()
		if desk == nil {
			return nil, seal.ErrSealed
		}
		return desk.Answer(ctx, question)
	}
}

// peerMetricsTimeout is short, because metrics matter most when a node hangs.
const peerMetricsTimeout = time.Second

// peerMetrics collects the other members' metrics.
func peerMetrics(ctx context.Context, n *Node, _ core.Request) (any, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerMetricsTimeout)
	defer cancel()
	type logged struct {
		Samples metrics.Samples `json:"samples,omitempty"`
		Error   string          `json:"error,omitempty"`
	}
	all := map[string]logged{}
	for _, r := range inquiry.Ask[metrics.Samples](ctx, m.peerQueries, metricsTopic, struct{}{}) {
		all[r.Node] = (logged{Samples: r.Answer})
		if r.Err != nil {
			all[r.Node] = logged{Error: r.Err.Error()}
		}
	}
	return all, nil
}
