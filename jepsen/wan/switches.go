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

const (
	writers    = 8
	writerGap  = 40 * time.Millisecond
	settleTime = 3 * time.Second // of load before and after each operation
)

// An ack is an acknowledged write of a new secret.
type ack struct {
	path   string
	writer int
	at     time.Time
}

// A load is applications that know both sites, and write new secrets.
type load struct {
	stop    func()
	writers sync.WaitGroup

	mu     sync.Mutex
	acks   []ack // in order
	failed int
}

func (r *rig) startLoad(ctx context.Context, prefix string) (*load, error) {
	ctx, stop := context.WithCancel(ctx)
	l := &load{stop: stop}
	for w := range writers {
		c, err := r.keep(r.sites.Nodes[0].ClientWith(client.Config{Addresses: r.sites.Addresses(), Token: r.sites.RootToken}))
		if err != nil {
			l.end()
			return nil, err
		}
		l.writers.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				path := fmt.Sprint(prefix, "/", w, "/", i)
				_, err := c.Secrets.Put(ctx, path, value, client.PutOptions{})
				l.mu.Lock()
				if err == nil {
					l.acks = append(l.acks, ack{path, w, time.Now()})
				} else if ctx.Err() == nil {
					l.failed++
				}
				l.mu.Unlock()
				workload.Pause(ctx, writerGap)
			}
		})
	}
	workload.Pause(ctx, settleTime)
	return l, nil
}

func (l *load) end() {
	l.stop()
	l.writers.Wait()
}

// longestPause returns the longest time for which one writer got no acknowledgement, since from.
func (l *load) longestPause(from time.Time) (longest time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	last := slices.Repeat([]time.Time{from}, writers)
	for _, a := range l.acks {
		if a.at.After(from) {
			longest, last[a.writer] = max(longest, a.at.Sub(last[a.writer])), a.at
		}
	}
	return max(longest, time.Since(slices.MinFunc(last, time.Time.Compare))).Round(time.Millisecond)
}

// missing ends the load, and returns the acknowledged writes that the leader does not have.
func (r *rig) missing(ctx context.Context, l *load) ([]ack, error) {
	l.end()
	leader, err := r.atLeader(ctx, r.sites)
	if err != nil {
		return nil, err
	}
	var reads errgroup.Group
	reads.SetLimit(32)
	var lost []ack
	for _, a := range l.acks {
		reads.Go(func() error {
			_, err := leader.Secrets.Get(ctx, a.path, client.GetOptions{})
			if !errors.Is(err, client.ErrNotFound) {
				return err
			}
			l.mu.Lock()
			defer l.mu.Unlock()
			lost = append(lost, a)
			return nil
		})
	}
	err = reads.Wait()
	return lost, err
}

// switches switches to the standby site and back, under load.
func (r *rig) switches(ctx context.Context) error {
	l, err := r.startLoad(ctx, "switch")
	if err != nil {
		return err
	}
	defer l.end()
	for _, line := range []string{"operator site switch dr --address MAIN", "operator site switch main --address DR"} {
		began := time.Now()
		if err := r.operate(ctx, line); err != nil {
			return err
		}
		took := time.Since(began).Round(time.Millisecond)
		workload.Pause(ctx, settleTime)
		fmt.Fprintf(r.out, "%s: took %v; the longest pause of a writer was %v\n", line, took, l.longestPause(began))
	}
	lost, err := r.missing(ctx, l)
	if err != nil {
		return err
	}
	fmt.Fprintf(r.out, "across both switches: %d writes acknowledged, %d failed, %d lost\n", len(l.acks), l.failed, len(lost))
	if len(lost) > 0 {
		return fmt.Errorf("after a planned switch, such as %s: %w", lost[0].path, ErrLost)
	}
	return nil
}

// lostTail is how long the primary site still acknowledges writes after the link has failed.
const lostTail = 500 * time.Millisecond

// promotion destroys the primary site under load, and promotes the sealed standby with the runbook's commands.
func (r *rig) promotion(ctx context.Context) error {
	var standby *client.Client
	for _, host := range drHosts {
		var err error
		if standby, err = r.keep(r.sites.Nodes[host].Client()); err != nil {
			return err
		}
		if err := standby.Operator.Seal(ctx); err != nil {
			return err
		}
	}
	l, err := r.startLoad(ctx, "promotion")
	if err != nil {
		return err
	}
	defer l.end()
	destroyed, err := r.destroyPrimary(ctx)
	if err != nil {
		return err
	}
	for _, line := range []string{"operator site promote dr --dry-run --address DR", "operator site promote dr --yes --address DR", "operator adopt --address DR"} {
		if err := r.operate(ctx, line); err != nil {
			return err
		}
	}
	took := time.Since(destroyed).Round(time.Millisecond)
	workload.Pause(ctx, 2*settleTime)
	fmt.Fprintf(r.out, "primary destroyed: the runbook was done after %v; the longest pause of a writer was %v\n", took, l.longestPause(destroyed))
	s, err := standby.Status(ctx)
	if err != nil || s.Promotion == nil {
		return errors.Join(errors.New("the standby states no promotion"), err)
	}
	lost, err := r.missing(ctx, l)
	if err != nil {
		return err
	}
	stated, all := s.Promotion.ReplicatedAt, len(lost)
	lost = slices.DeleteFunc(lost, func(a ack) bool { return a.at.After(stated) })
	fmt.Fprintf(r.out, "the stated time is %v before that: %d writes acknowledged, %d lost from after it, %d from before it\n",
		destroyed.Sub(stated).Round(time.Millisecond), len(l.acks), all-len(lost), len(lost))
	if len(lost) > 0 {
		return fmt.Errorf("from before the stated time, such as %s: %w", lost[0].path, ErrLost)
	}
	return nil
}

// destroyPrimary cuts the link, and then kills the primary site's nodes, whose hosts no longer respond. It returns that time.
func (r *rig) destroyPrimary(ctx context.Context) (at time.Time, err error) {
	r.impose(fabric.Effect{Cut: true})
	workload.Pause(ctx, lostTail)
	r.fabric.Impose(fabric.Effect{Cut: true}, fabric.Between(mainHosts, []int{clientHost})...)
	at = time.Now()
	for _, host := range mainHosts {
		err = errors.Join(err, r.sites.Nodes[host].Kill())
	}
	return at, err
}
