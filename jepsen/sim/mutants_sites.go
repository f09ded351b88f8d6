package sim

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/testkit/testcluster"
)

// The guards that no seam reaches have their mutants in jepsen/real/coremutant_test.go.
var siteMutants = []Mutant{
	{"no fencing", "an old site stops serving on contact", "is not fenced", onPromotions(func(o *Options) {
		o.seams.Transport = func(_ *testcluster.Process, t cluster.Transport) cluster.Transport { return untoldPromotions{t} }
	})},
	{"a fenced node keeps its keys", "an old site stops serving on contact", "an epoch that had ended",
		onPromotions(func(o *Options) { o.seams.Unfenced = true })},
	{"a stated time that is too late", "only writes after the stated time are lost", "before the stated time", onPromotions(func(o *Options) {
		o.seams.Machine = func(_ *testcluster.Replica, m cluster.Machine) cluster.Machine { return presentTime{m} }
	})},
}

func onPromotions(inject func(*Options)) func(*Options) {
	return func(o *Options) {
		o.Standbys, o.Faults = 3, []string{"site isolated"}
		inject(o)
	}
}

// untoldPromotions is a transport on which no node learns of a promotion.
type untoldPromotions struct{ cluster.Transport }

// Status implements cluster.Caller.
func (t untoldPromotions) Status(ctx context.Context, to cluster.Peer) (cluster.Status, error) {
	s, err := t.Transport.Status(ctx, to)
	s.Promotion = cluster.Promotion{}
	return s, err
}

// presentTime is a state machine that reports the present in place of its last entry's time.
type presentTime struct{ cluster.Machine }

// Time implements cluster.Machine.
func (presentTime) Time() fsm.LogTime { return fsm.LogTime(time.Now().UnixNano()) }
