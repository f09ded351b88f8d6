package server

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/conclave-secrets/conclave/backup/contents"
	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/inquiry"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	conclavev1 "github.com/conclave-secrets/conclave/proto/conclave/v1"
)

// A drill proves that a standby could take over: it has every write from before the drill, the key shares unseal its own state, and
// every stored value decrypts. The keys are discarded afterwards, so a sealed standby stays sealed.

const (
	drillTopic = "drill"
	// drillTimeout bounds catching up, and recording the result.
	drillTimeout = 10 * time.Second
)

// A passedDrill is what a standby tells the leader. Only a node with the cluster's keys can send it.
type passedDrill struct {
	Site       string     `json:"site"`
	From       netip.Addr `json:"from"`       // of the key holders
	Generation uint32     `json:"generation"` // of their shares
}

// DrillSite runs a drill on this standby.
func (n *Node) DrillSite(ctx context.Context, c core.Caller, r *conclavev1.DrillSiteRequest) (*conclavev1.DrillSiteResponse, error) {
	m, err := n.membership()
	if err != nil {
		return nil, err
	}
	out, err := m.standby.drill(ctx, c, r)
	if err != nil {
		m.standby.recordRefusal(ctx, c, m.standby.auditPath("drill"), err)
	}
	return out, err
}

func (s *sitePromoter) drill(ctx context.Context, c core.Caller, r *conclavev1.DrillSiteRequest) (*conclavev1.DrillSiteResponse, error) {
	if cluster.IsReader(s.nodeID) || !s.members.isStandby(s.nodeID) {
		return nil, reject(conclavev1.Reason_REASON_INVALID, "this node is no standby", "give the addresses of the standby nodes with --address")
	}
	if err := catchUp(ctx, s.node); err != nil {
		return nil, reject(conclavev1.Reason_REASON_UNSAFE, "this standby does not have the newest writes: "+err.Error(),
			"check its lag and its connection to the active site: conclave operator site list")
	}
	cfg, _, err := appliedSealConfig(s.machine)
	if err != nil {
		return nil, err
	}
	out := &conclavev1.DrillSiteResponse{Site: cluster.SiteOf(s.nodeID), NodeId: s.nodeID, ReplicatedAt: timestampOf(s.machine.Time())}
	err = withKeysFromShares(s.catalog, s.machine, r.Shares, c.Address, func(keys *core.Gate) (err error) {
		if out.Values, err = s.decryptAll(ctx, keys); err != nil {
			return reject(conclavev1.Reason_REASON_UNSAFE, "this standby's data is not usable: "+err.Error(), seeRunbook)
		}
		if err := s.reportDrill(ctx, keys, passedDrill{out.Site, c.Address, cfg.Generation}); err != nil {
			return reject(conclavev1.Reason_REASON_UNSAFE, "the drill has passed, but the leader did not record it: "+err.Error(), "run it again")
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	s.logger.Info("this standby has passed a drill", "values", out.Values, "from", c.Address)
	return out, nil
}

// catchUp waits until this node has applied everything that is committed now.
func catchUp(ctx context.Context, node *cluster.Node) error {
	ctx, cancel := context.WithTimeout(ctx, drillTimeout)
	defer cancel()
	index, err := node.ReadIndex(ctx)
	if err != nil {
		return err
	}
	return node.WaitApplied(ctx, index)
}

// decryptAll decrypts every value of this node's state, as the verification of a snapshot does.
func (s *sitePromoter) decryptAll(ctx context.Context, keys *core.Gate) (values uint64, err error) {
	barrier, err := keys.Barrier()
	if err != nil {
		return 0, err
	}
	out, in := io.Pipe()
	written := make(chan error, 1)
	go func() {
		err := s.snapshots.writeWith(ctx, in, barrier, false)
		_ = in.CloseWithError(err) // always nil
		written <- err
	}()
	if _, values, err = contents.Rehearse(barrier, out); err == nil {
		_, err = io.Copy(io.Discard, out)
	}
	_ = out.CloseWithError(err) // always nil; this releases the writer
	return values, errors.Join(err, <-written)
}

// reportDrill has the leader record a drill, because a sealed node cannot write.
func (s *sitePromoter) reportDrill(ctx context.Context, keys *core.Gate, d passedDrill) error {
	ctx, cancel := context.WithTimeout(ctx, drillTimeout)
	defer cancel()
	leader := s.node.Stats().Leader.ID
	queries := *s.queries
	queries.Key, queries.Others = queryKey(keys), func() []string { return []string{leader} }
	if err := inquiry.Ask[struct{}](ctx, &queries, drillTopic, d)[0].Err; err != nil {
		return fmt.Errorf("asking node %s: %w", leader, err)
	}
	return catchUp(ctx, s.node) // so that this node shows it
}

func (s *sitePromoter) recordDrill(ctx context.Context, d passedDrill) (struct{}, error) {
	return struct{}{}, s.pipeline.StepByKeyHolders(ctx, d.From, "sys/sites/drill/"+d.Site,
		func(t *upkeep.Tx) error { return t.Put(txn.DrillKey(d.Site, d.Generation), nil, nil) })
}
