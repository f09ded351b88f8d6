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

// BuildTag is the build tag for a binary with adjustable clocks. Without it, clock faults are skipped.
const BuildTag = "faultclock"

// clockVariable names the file from which a binary built with BuildTag reads its clock error: a wall clock offset, and a
// monotonic drift in parts per million. The binary confirms the values in a second file.
const clockVariable = "CONCLAVE_FAULT_CLOCK"

var clockFaults = []fault{
	{"clock jump", clock, 3, (*injection).jump},
	{"clock drift", clock, 3, (*injection).drift},
	{"one clock far off", clock, 3, (*injection).oneFarOff},
	{"all clocks far off", allClocks, 3, (*injection).allFarOff},
	{"all started with clocks far off", allClocks, 3, (*injection).startAllFarOff},
}

const year = 365 * 24 * time.Hour

// farOffsets simulate a hardware clock set to local time, and a wrong year.
var farOffsets = []time.Duration{3 * time.Hour, -3 * time.Hour, year, -year}

// clocks manages the nodes' clock files, and tracks how far the clocks have run ahead.
type clocks struct {
	dir     string
	drifted atomic.Int64    // how far fast clocks may have advanced cluster time
	turns   [3]atomic.Int64 // position in farOffsets for each fault
}

func (c *clocks) file(node int) string {
	return filepath.Join(c.dir, fmt.Sprintf("clock%d", node+1))
}

// obeyed reports whether the nodes read their clock files.
func (c *clocks) obeyed() bool {
	_, err := os.Stat(c.file(0) + ".seen")
	return err == nil
}

// setClock skews a clock and waits for the node to confirm. It returns false if the node does not.
func (b *injection) setClock(node int, offset time.Duration, ppm int64) (obeyed bool, err error) {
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

// wrong skews a node's clock for a while and tries to make it the leader, because a leader's wall clock matters at the start of
// its term.
func (b *injection) wrong(node int, offset time.Duration, ppm int64, what string) error {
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
			// The transfer may fail under other faults, which is acceptable.
			_, _ = b.run.operatorClients[leader].Operator.TransferLeadership(ctx, s.NodeID)
		}
	}
	b.hold()
	_, err = b.setClock(node, 0, 0)
	return err
}

// jump moves a wall clock by up to 60 days ahead, or a minute behind. Cluster time must not follow, so the checks get no extra
// tolerance.
func (b *injection) jump() error {
	offset := time.Duration(b.rng.Int64N(int64(time.Minute))) - time.Minute
	if b.rng.IntN(3) > 0 {
		offset = time.Duration(b.rng.Int64N(int64(60 * 24 * time.Hour)))
	}
	return b.wrong(b.anyNode(), offset, 0, "wall clocks wrong")
}

// drift has a monotonic clock run up to 5 % fast or slow.
func (b *injection) drift() error {
	ppm := b.rng.Int64N(100_001) - 50_000
	// A drift lasts a few seconds, so 5% of it is less than this.
	b.run.clocks.addAhead(time.Second)
	return b.wrong(b.anyNode(), 0, ppm, "clocks with drift")
}

// farOffset cycles through the offsets, so that a long run combines each with each fault.
func (b *injection) farOffset(fault int) time.Duration {
	offset := farOffsets[(b.run.options.Seed+uint64(b.run.clocks.turns[fault].Add(1)))%uint64(len(farOffsets))]
	b.prove(fmt.Sprintf("clocks off by %v", offset), 1)
	return offset
}

// setClocks sets the wall clocks of running nodes.
func (b *injection) setClocks(offset time.Duration, nodes ...int) error {
	for _, node := range nodes {
		if obeyed, err := b.setClock(node, offset, 0); !obeyed {
			return errors.Join(fmt.Errorf("the clock of node %d was not set", node), err)
		}
	}
	return nil
}

// oneFarOff gives one node a very wrong clock, with or without a restart. Neither leases nor certificates may follow it.
func (b *injection) oneFarOff() error {
	node, offset := b.anyNode(), b.farOffset(0)
	if b.rng.IntN(2) == 0 {
		if err := errors.Join(b.setClocks(offset, node), b.kill(node)); err != nil {
			return err
		}
	}
	return b.wrong(node, offset, 0, "wall clocks wrong")
}

// allFarOff has all clocks jump while the nodes run, and corrects them. Cluster time must not follow.
func (b *injection) allFarOff() error {
	offset := b.farOffset(1)
	return b.whileAllOff(offset, func() error {
		b.hold()
		if offset.Abs() < 24*time.Hour {
			b.run.checkFreshClients(context.WithoutCancel(b.ctx), fmt.Sprint("with all clocks off by ", offset))
		}
		return nil
	})
}

// startAllFarOff restarts all nodes with wrong clocks. If they are corrected before a node is unsealed, cluster time must not
// follow. Otherwise it stays ahead, which weakens the lease checks, so that happens only in the last third of a run. Unsealing a
// year ahead expires all of the clients' credentials, so it is left to endYearAhead.
func (b *injection) startAllFarOff() error {
	offset := b.farOffset(2)
	unseal := b.run.now() > b.run.options.For*2/3 && offset < year
	if offset > 0 && b.run.options.Unattended && !unseal {
		offset = -offset // these nodes unseal themselves
	}
	return b.startAllOff(offset, unseal)
}

func (b *injection) startAllOff(offset time.Duration, unseal bool) error {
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
		err = r.nemesis.newInjection(ctx, fault{}, 2).startAllOff(year, true)
	}
	if err != nil {
		r.report("starting all nodes a year ahead: %v", err)
		return
	}
	r.heal(ctx)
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

// unsealUnverified unseals all nodes without checking certificate dates, like an operator whose clock is equally wrong.
func (b *injection) unsealUnverified() {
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
			pause(ctx, 20*time.Millisecond)
			if ctx.Err() != nil {
				b.run.report("node %d cannot be unsealed with a wrong clock: %s %v", node, response, err)
				return
			}
			share := b.run.cluster.Shares[i%len(b.run.cluster.Shares)].Reveal()
			_, response, err = b.run.callNode(ctx, web, node, http.MethodPost, "sys/unseal", fmt.Sprintf(`{"key":%q}`, share))
		}
	}
}

// whileAllOff sets all clocks wrong, runs during, and corrects them.
func (b *injection) whileAllOff(offset time.Duration, during func() error) error {
	b.nodes = b.everyNode()
	if offset < 0 {
		b.run.clocks.addAhead(time.Second) // cluster time runs slower meanwhile, so leases may be late
		// The database's clock is right, so it would reject users whose expiry comes from these clocks.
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

// ahead returns how far cluster time may be ahead of the harness's clock.
func (c *clocks) ahead() time.Duration { return time.Duration(c.drifted.Load()) }

// latestLogTime returns an upper bound on any node's cluster time.
func (c *clocks) latestLogTime() time.Time { return time.Now().Add(c.ahead()).UTC() }
