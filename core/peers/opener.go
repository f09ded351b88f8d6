package peers

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/core/custody"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/seal"
)

const (
	// sealedInterval and unsealedInterval are the polling intervals.
	sealedInterval   = 200 * time.Millisecond
	unsealedInterval = time.Second
	// maxPause caps the exponential backoff after failures. Each denial costs the peer an audit record.
	maxPause = 30 * time.Second
	// pollTimeout limits one poll, and withdrawTimeout how long sealing waits for a quorum.
	pollTimeout     = 15 * time.Second
	withdrawTimeout = 2 * time.Second
)

// An Opener is the client side of unsealing by peers. It keeps a valid ticket while its node is unsealed, and uses it to have
// peers unseal the node after a restart. Safe for concurrent use.
type Opener struct {
	*Node
	wake chan struct{} // capacity 1
	turn chan struct{} // capacity 1: a lock for the file and the fields below

	held     bool          // the node was sealed manually since this process started
	cleared  bool          // this process knows that there is no ticket file
	enrolled *seal.Barrier // the node's keys when it got its newest ticket
	public   []byte        // the public key of that ticket
	asked    int           // requests so far; the next goes to another peer

	failing atomic.Bool // the last poll failed

	mu     sync.Mutex
	cancel context.CancelFunc // cancels the poll in progress; guarded by mu
	seals  int                // number of seal calls that hold or await turn; guarded by mu
}

// NewOpener returns the opener of a node. It does nothing until Run.
func NewOpener(n *Node) *Opener {
	return &Opener{Node: n, wake: make(chan struct{}, 1), turn: make(chan struct{}, 1), cancel: func() {}}
}

// Run works until ctx ends. It calls opened each time that peers have unsealed the node.
func (o *Opener) Run(ctx context.Context, opened func()) {
	var pause time.Duration // backoff after failures
	logged := ""            // the last error that was logged
	for {
		did, err := o.poll(ctx)
		if did {
			opened()
		}
		pace := unsealedInterval
		if o.Gate.Sealed() {
			pace = sealedInterval
		}
		if err == nil || errors.Is(err, context.Canceled) {
			pause, logged = 0, ""
		} else {
			pause = min(max(2*pause, pace), maxPause)
			if err.Error() != logged {
				logged = err.Error()
				o.warn(err)
			}
		}
		o.failing.Store(pause > 0)
		if did && ctx.Err() == nil {
			continue // replace the used ticket at once
		}
		select {
		case <-time.After(max(pace, pause)):
		case <-o.wake:
			pause = 0
		case <-ctx.Done():
			return
		}
	}
}

func (o *Opener) warn(err error) {
	if o.Gate.Sealed() {
		o.Logger.Warn("peers have not unsealed this node; it keeps trying, or unseal it with key shares: conclave operator unseal", "error", err)
	} else {
		o.Logger.Warn("this node cannot renew its ticket for unsealing by peers; it keeps trying, and may need key shares after a restart; "+
			"if this persists, run 'conclave operator diagnose'", "error", err)
	}
}

// Failing reports whether the node cannot renew its ticket, or peers fail to unseal it.
func (o *Opener) Failing() bool { return o.failing.Load() }

// Wake triggers a poll now, because the node was unsealed in another way.
func (o *Opener) Wake() {
	select {
	case o.wake <- struct{}{}:
	default:
	}
}

// poll renews the ticket or requests the keys, whichever is due. It reports whether it unsealed the node.
func (o *Opener) poll(ctx context.Context) (opened bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, pollTimeout)
	defer cancel()
	o.turn <- struct{}{}
	defer func() { <-o.turn }()
	if !o.begin(cancel) {
		return false, context.Canceled
	}
	if barrier, err := o.Gate.Barrier(); err == nil {
		o.held = false
		return false, o.keepTicket(ctx, barrier)
	}
	if o.held {
		return false, nil
	}
	return o.requestKeys(ctx)
}

// begin registers the cancel function of a poll. It returns false if a seal call is waiting, which came too early to cancel this
// poll.
func (o *Opener) begin(cancel context.CancelFunc) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.cancel = cancel
	return o.seals == 0
}

// allowed reports whether key holders have enabled unsealing by peers, according to this node's local state.
func (o *Opener) allowed() (bool, error) {
	view, err := o.View()
	if err != nil {
		return false, err
	}
	r, err := view.Record(custody.PeerUnsealKey)
	return r != nil, errors.Join(err, view.Close())
}

// Hold seals the node with forgetKeys, and keeps it sealed until key holders unseal it, even after a restart. It works without a
// quorum. With a quorum, clones of the node's disk are denied too.
func (o *Opener) Hold(ctx context.Context, forgetKeys func() error) error {
	defer o.stopRequests()()
	// Remove comes first because it works on a full disk. A new node gets keys without a ticket, so the file must also say Held.
	err := o.Disk.Remove()
	if allowed, _ := o.allowed(); allowed { // a node that cannot read its state gets no keys anyway
		err = errors.Join(err, o.writeTickets(ticketFile{Held: true}))
		o.withdraw(ctx)
	}
	if err != nil {
		err = fmt.Errorf("this node is sealed, and peers might unseal it after a restart: %w", err)
	}
	return errors.Join(forgetKeys(), err)
}

// Resign seals a removed node with forgetKeys, and deletes its ticket.
func (o *Opener) Resign(forgetKeys func() error) error {
	defer o.stopRequests()()
	return errors.Join(forgetKeys(), o.Disk.Remove())
}

// stopRequests cancels the poll in progress, and blocks new ones until done is called.
func (o *Opener) stopRequests() (done func()) {
	o.mu.Lock()
	o.seals++
	o.cancel()
	o.mu.Unlock()
	o.turn <- struct{}{}
	o.held, o.cleared = true, false
	return func() {
		o.mu.Lock()
		o.seals--
		o.mu.Unlock()
		<-o.turn
	}
}

func (o *Opener) withdraw(ctx context.Context) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), withdrawTimeout)
	defer cancel()
	err := o.Pipeline.Step(ctx, "withdraw a ticket", withdrawPath+o.ID, func(t *upkeep.Tx) error { return t.Custody.WithdrawTicket(o.ID) })
	if err != nil {
		o.Logger.Warn("the cluster was not notified that this node was sealed manually; if somebody has a copy of its disk from the last hour, "+
			"remove the node", "error", err)
	}
}
