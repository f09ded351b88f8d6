package wan

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
	"github.com/conclave-secrets/conclave/jepsen/workload"
)

// conditions are the states of the link between the sites, besides its usual delay.
var conditions = []struct {
	name   string
	effect fabric.Effect
}{
	{"connected", fabric.Effect{}},
	{"slow", fabric.Effect{Delay: 400 * time.Millisecond, Rate: 20_000}},
	{"cut off", fabric.Effect{Cut: true}},
}

const (
	rounds    = 3
	roundTime = 5 * time.Second // of one condition
	writeGap  = 10 * time.Millisecond
)

// latency compares the write latency with that of the cluster without a standby. One client alternates between the two leaders, so
// that other load on the machine affects both alike.
func (r *rig) latency(ctx context.Context) error {
	with, err := r.atLeader(ctx, r.sites)
	if err != nil {
		return err
	}
	without, err := r.atLeader(ctx, r.plain)
	if err != nil {
		return err
	}
	took := make([][2][]time.Duration, len(conditions))
	for round := range rounds * len(conditions) {
		c := round % len(conditions)
		x := r.impose(conditions[c].effect)
		for i, end := 0, time.Now().Add(roundTime); time.Now().Before(end); i++ {
			began := time.Now()
			if _, err := []*client.Client{with, without}[i%2].Secrets.Put(ctx, fmt.Sprint("latency/", i/2%100), value, client.PutOptions{}); err != nil {
				return err
			}
			took[c][i%2] = append(took[c][i%2], time.Since(began))
			workload.Pause(ctx, writeGap)
		}
		x.Lift()
		if err := r.awaitStandbys(ctx, with); err != nil {
			return err
		}
	}
	for c, pair := range took {
		fmt.Fprintf(r.out, "write latency, standby %s ÷ none, %d writes each:", conditions[c].name, len(pair[1]))
		for _, q := range []float64{0.5, 0.99} {
			a, b := quantile(pair[0], q), quantile(pair[1], q)
			fmt.Fprintf(r.out, " p%.0f %.2f (%v ÷ %v)", 100*q, float64(a)/float64(b), a.Round(10*time.Microsecond), b.Round(10*time.Microsecond))
		}
		fmt.Fprintln(r.out)
	}
	return r.plain.Stop()
}

// awaitStandbys waits until every member has what the leader has now.
func (r *rig) awaitStandbys(ctx context.Context, leader *client.Client) error {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	for ; ; workload.Pause(ctx, 100*time.Millisecond) {
		members, _, err := leader.Operator.Members(ctx)
		if err != nil {
			return fmt.Errorf("waiting for the standbys to catch up: %w", err)
		}
		if !slices.ContainsFunc(members, func(m client.Member) bool { return !m.Alive || m.Lag > 0 }) {
			return nil
		}
	}
}

const (
	lagRate = 500 // writes a second
	lagTime = 20 * time.Second
	lagPoll = 50 * time.Millisecond
)

// A mark says that a node had reached an index at a time.
type mark struct {
	index uint64
	at    time.Time
}

// lag measures the time from each write's acknowledgement until each standby reports that it has applied it.
func (r *rig) lag(ctx context.Context) error {
	leader, err := r.atLeader(ctx, r.sites)
	if err != nil {
		return err
	}
	ctx, stop := context.WithTimeout(ctx, 5*lagTime)
	defer stop()
	var polls errgroup.Group
	written, applied := make(chan struct{}), make([][]mark, len(drHosts))
	var last uint64 // set before written is closed
	for i, host := range drHosts {
		c, err := r.keep(r.sites.Nodes[host].Client())
		if err != nil {
			return err
		}
		polls.Go(func() error {
			for ; ; workload.Pause(ctx, lagPoll) {
				s, err := c.Status(ctx)
				applied[i] = append(applied[i], mark{s.AppliedIndex, time.Now()})
				if err != nil || closed(written) && s.AppliedIndex >= last {
					return err
				}
			}
		})
	}
	began := time.Now()
	acks, err := writeAtRate(ctx, leader)
	took := time.Since(began)
	for _, a := range acks {
		last = max(last, a.index)
	}
	close(written)
	if err := errors.Join(err, polls.Wait()); err != nil {
		return err
	}
	var lags []time.Duration
	for _, marks := range applied {
		for _, a := range acks {
			lags = append(lags, max(0, marks[slices.IndexFunc(marks, func(m mark) bool { return m.index >= a.index })].at.Sub(a.at)))
		}
	}
	fmt.Fprintf(r.out, "lag at %.0f writes a second: p50 %v, p99 %v, at most %v\n", float64(len(acks))/took.Seconds(),
		quantile(lags, 0.5).Round(time.Millisecond), quantile(lags, 0.99).Round(time.Millisecond), quantile(lags, 1).Round(time.Millisecond))
	return nil
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// writeAtRate starts writes at lagRate, without waiting for the earlier ones.
func writeAtRate(ctx context.Context, c *client.Client) (acks []mark, err error) {
	var mu sync.Mutex
	var writes errgroup.Group
	writes.SetLimit(lagRate / 2)
	began := time.Now()
	for i := range int(lagTime/time.Second) * lagRate {
		workload.Pause(ctx, time.Until(began.Add(time.Duration(i)*time.Second/lagRate)))
		writes.Go(func() error {
			done, err := c.Secrets.Put(ctx, fmt.Sprint("lag/", i), value, client.PutOptions{})
			mu.Lock()
			defer mu.Unlock()
			acks = append(acks, mark{done.Index, time.Now()})
			return err
		})
	}
	err = writes.Wait()
	return acks, err
}
