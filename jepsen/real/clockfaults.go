package real

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/conclave-secrets/conclave/client"
)

// BuildTag is the tag of a binary whose clocks can be set wrong. Without it the
// faults of the clock are left out.
const BuildTag = "faultclock"

// clockVariable names the file from which a binary built with BuildTag
// reads how wrong its clock is: an offset of the wall clock and a drift of the
// monotonic one in parts per million. It repeats what it obeys in a file beside it.
const clockVariable = "CONCLAVE_FAULT_CLOCK"

var clockFaults = []fault{
	{"clock jump", clock, 3, (*blow).jump},
	{"clock drift", clock, 3, (*blow).drift},
	{"one clock far off", clock, 3, (*blow).oneFarOff},
	{"all clocks far off", allClocks, 3, (*blow).allFarOff},
	{"all started with clocks far off", allClocks, 3, (*blow).startAllFarOff},
}

const year = 365 * 24 * time.Hour

// farOffsets are those of a hardware clock in local time, and of a wrong year.
var farOffsets = []time.Duration{3 * time.Hour, -3 * time.Hour, year, -year}

// clocks has the files by which the clocks of the nodes are set wrong, and knows how far they have run ahead.
type clocks struct {
	dir     string
	drifted atomic.Int64    // how far clocks that ran fast may have brought log time
	turns   [3]atomic.Int64 // of each fault with farOffsets
}

func (c *clocks) file(node int) string {
	return filepath.Join(c.dir, fmt.Sprintf("clock%d", node+1))
}

// obeyed tells whether the nodes read their clock files.
func (c *clocks) obeyed() bool {
	_, err := os.Stat(c.file(0) + ".seen")
	return err == nil
}

// setClock sets a clock wrong and waits until the node obeys; false: it does not.
func (b *blow) setClock(node int, offset time.Duration, ppm int64) (obeyed bool, err error) {
	text := fmt.Sprintf("%d %d\n", offset.Nanoseconds(), ppm)
	path := b.run.clocks.file(node)
	if err := os.WriteFile(path+".new", []byte(text), 0o600); err != nil {
		return false, err
	}
	if err := os.Rename(path+".new", path); err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 3*time.Second)
	defer cancel()
	for ctx.Err() == nil {
		seen, err := os.ReadFile(path + ".seen")
		if err == nil && string(seen) == text {
			return true, nil
		}
		if err != nil && !errors.Is(err, os.ErrNotExist) {
			return false, err
		}
		pause(ctx, 10*time.Millisecond)
	}
	return false, nil
}

// wrong has a clock wrong for a while, during which its node takes office if it can:
// a leader's wall clock matters when its term begins.
func (b *blow) wrong(node int, offset time.Duration, ppm int64, what string) error {
	b.nodes = []int{node}
	obeyed, err := b.setClock(node, offset, ppm)
	if err != nil {
		return err
	}
	if obeyed {
		b.prove(what, 1)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 3*time.Second)
	defer cancel()
	if leader := b.run.leader(ctx); leader >= 0 && leader != node {
		if s, err := b.run.statusOf(ctx, node); err == nil {
			// Whether it can take over is the weather's; if it does, so much the better.
			_, _ = b.run.askers[leader].Operator.TransferLeadership(ctx, s.NodeID)
		}
	}
	b.hold()
	_, err = b.setClock(node, 0, 0)
	return err
}

// jump moves a wall clock by up to 60 days ahead, or a minute behind. Log time must not
// follow it, so nothing is forgiven for it.
func (b *blow) jump() error {
	offset := time.Duration(b.rng.Int64N(int64(time.Minute))) - time.Minute
	if b.rng.IntN(3) > 0 {
		offset = time.Duration(b.rng.Int64N(int64(60 * 24 * time.Hour)))
	}
	return b.wrong(b.anyNode(), offset, 0, "wall clocks wrong")
}

// drift has a monotonic clock run up to 5 % fast or slow.
func (b *blow) drift() error {
	ppm := b.rng.Int64N(100_001) - 50_000
	// A drift lasts for seconds, and 5 % of them are less than this.
	b.run.clocks.addAhead(time.Second)
	return b.wrong(b.anyNode(), 0, ppm, "clocks with drift")
}

// farOffset takes the offsets in turn, so that a long run has each with each fault.
func (b *blow) farOffset(fault int) time.Duration {
	offset := farOffsets[(b.run.options.Seed+uint64(b.run.clocks.turns[fault].Add(1)))%uint64(len(farOffsets))]
	b.prove(fmt.Sprintf("clocks off by %v", offset), 1)
	return offset
}

// setClocks sets the wall clocks of nodes that run.
func (b *blow) setClocks(offset time.Duration, nodes ...int) error {
	for _, node := range nodes {
		if obeyed, err := b.setClock(node, offset, 0); !obeyed {
			return errors.Join(fmt.Errorf("the clock of node %d was not set", node), err)
		}
	}
	return nil
}

// oneFarOff gives one node a wrong clock, with which it runs on or is restarted. Neither leases nor certificates may follow it.
func (b *blow) oneFarOff() error {
	node, offset := b.anyNode(), b.farOffset(0)
	if b.rng.IntN(2) == 0 {
		if err := errors.Join(b.setClocks(offset, node), b.kill(node)); err != nil {
			return err
		}
	}
	return b.wrong(node, offset, 0, "wall clocks wrong")
}

// allFarOff has all clocks jump while the nodes run, and corrects them. Log time must not follow.
func (b *blow) allFarOff() error {
	offset := b.farOffset(1)
	return b.whileAllOff(offset, func() error {
		b.hold()
		if offset.Abs() < 24*time.Hour {
			b.run.checkFreshClients(context.WithoutCancel(b.ctx), fmt.Sprint("with all clocks off by ", offset))
		}
		return nil
	})
}

// startAllFarOff restarts all nodes with wrong clocks. If these are corrected before a node is unsealed, log time must not follow.
// Otherwise it stays ahead, which weakens the checks of leases, so only the last third of a run has that. Being unsealed a year ahead
// expires all that the clients hold, so it is left to endYearAhead.
func (b *blow) startAllFarOff() error {
	offset := b.farOffset(2)
	unseal := b.run.now() > b.run.options.For*2/3 && offset < year
	if offset > 0 && b.run.options.Unattended && !unseal {
		offset = -offset // these nodes unseal themselves
	}
	return b.startAllOff(offset, unseal)
}

func (b *blow) startAllOff(offset time.Duration, unseal bool) error {
	if unseal && offset > 0 {
		// The jump expires idempotency keys, so a write that is retried across it could be applied twice.
		b.run.resting.Lock()
		defer b.run.resting.Unlock()
	}
	return b.whileAllOff(offset, func() error {
		if err := b.end(b.nodes...); err != nil {
			return err
		}
		if unseal && offset > 0 {
			b.run.clocks.addAhead(max(offset-b.run.clocks.ahead(), 0) + time.Minute)
		}
		for _, node := range b.nodes {
			if err := b.run.node(node).Start(); err != nil {
				return err
			}
		}
		if unseal {
			b.prove("clusters unsealed with wrong clocks", 1)
			b.unsealUnverified()
		}
		b.holdFor(3*time.Second, 5*time.Second)
		return nil
	})
}

// endYearAhead starts and unseals all nodes a year ahead, and corrects their clocks. Afterwards every node must serve new clients and
// accept a new token, and reject one that expired meanwhile.
func (r *run) endYearAhead(ctx context.Context) {
	if ctx.Err() != nil || !slices.ContainsFunc(r.nemesis.offered, func(f fault) bool { return f.kind == allClocks }) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	expired, err := r.newToken(ctx)
	if err == nil {
		err = r.nemesis.newBlow(ctx, fault{}, 2).startAllOff(year, true)
	}
	if err != nil {
		r.report("starting all nodes a year ahead: %v", err)
		return
	}
	r.mend(ctx)
	valid, err := r.newToken(ctx)
	if err != nil {
		r.report("creating a token after a start a year ahead: %v", err)
		return
	}
	for node := range r.options.Nodes {
		if err := r.lookUpSelf(ctx, node, valid); err != nil {
			r.report("after a start a year ahead, node %d rejects a new token: %v", node, err)
		}
		if err := r.lookUpSelf(ctx, node, expired); !errors.Is(err, client.ErrUnauthenticated) {
			r.report("after a start a year ahead, node %d does not reject an expired token: %v", node, err)
		}
	}
	r.note("at the end, all nodes were started and unsealed a year ahead, and their clocks corrected")
}

// newToken creates a token that is valid for an hour.
func (r *run) newToken(ctx context.Context) (token client.Token, err error) {
	c, err := r.cluster.Client()
	if err != nil {
		return token, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	made, err := c.Paths.Write(ctx, "auth/token/create", map[string]any{"ttl": "1h", "policies": []string{"default"}}, client.PathOptions{})
	if err != nil {
		return token, err
	}
	return made.Auth.Token, nil
}

// unsealUnverified unseals all nodes as an operator whose own clock is as wrong as theirs can: whatever dates their certificates have.
func (b *blow) unsealUnverified() {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), 20*time.Second)
	defer cancel()
	web, err := b.run.webClientFrom(b.run.operatorHost())
	if err != nil {
		b.run.report("making an HTTP client: %v", err)
		return
	}
	defer web.CloseIdleConnections()
	web.Transport.(*http.Transport).TLSClientConfig.InsecureSkipVerify = true
	for _, node := range b.nodes {
		for i, response := 0, ""; !strings.Contains(response, `"sealed":false`); i++ {
			if pause(ctx, 20*time.Millisecond); ctx.Err() != nil {
				b.run.report("node %d cannot be unsealed with a wrong clock: %s %v", node, response, err)
				return
			}
			share := b.run.cluster.Shares[i%len(b.run.cluster.Shares)].Reveal()
			_, response, err = b.run.callNode(ctx, web, node, http.MethodPost, "sys/unseal", fmt.Sprintf(`{"key":%q}`, share))
		}
	}
}

// whileAllOff sets all clocks wrong, runs during, and corrects them.
func (b *blow) whileAllOff(offset time.Duration, during func() error) error {
	b.nodes = b.everyNode()
	if offset < 0 {
		b.run.clocks.addAhead(time.Second) // log time runs slower meanwhile, so leases may be late
		// The database's clock is right, so it would reject the users that these clocks date.
		b.run.resting.Lock()
		defer b.holdFor(300*time.Millisecond, 500*time.Millisecond)
		defer b.run.resting.Unlock()
	}
	err := b.setClocks(offset, b.nodes...)
	if err == nil {
		err = during()
	}
	err = errors.Join(err, b.setClocks(0, b.nodes...))
	pause(context.WithoutCancel(b.ctx), 3*time.Second) // until the nodes have compared their clocks again
	return err
}

// addAhead notes that a clock ran fast by d.
func (c *clocks) addAhead(d time.Duration) { c.drifted.Add(int64(d)) }

// ahead is how far log time may be ahead of our clock.
func (c *clocks) ahead() time.Duration { return time.Duration(c.drifted.Load()) }

// latestLogTime is a time that no node's log has passed: ours, and as far ahead as clocks
// that ran fast may have brought it.
func (c *clocks) latestLogTime() time.Time { return time.Now().Add(c.ahead()).UTC() }
