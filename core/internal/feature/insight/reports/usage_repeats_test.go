package reports_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/conclave-secrets/conclave/core"
	"github.com/conclave-secrets/conclave/core/internal/coretest"
	"github.com/conclave-secrets/conclave/core/txn"
	"github.com/conclave-secrets/conclave/core/upkeep"
	"github.com/conclave-secrets/conclave/core/usage"
	"github.com/conclave-secrets/conclave/duties"
	"github.com/conclave-secrets/conclave/engine"
	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/insight"
)

// crowd is an application that reads so many secrets that its repeats go into repeat batches.
type crowd struct {
	coretest.Usage
	tokens []core.Caller
	nodes  []*core.Pipeline
	read   map[string]uint64
}

const crowdSecrets = 520

func newCrowd(t *testing.T) *crowd {
	c := &crowd{Usage: coretest.NewUsage(t), read: map[string]uint64{}}
	for i := range crowdSecrets {
		c.PutSecret(fmt.Sprint("app/", i), "s3cret")
	}
	c.tokens, c.nodes = []core.Caller{c.NewApp("web", coretest.ReadAppPolicy), c.LoginApp("web")}, []*core.Pipeline{c.Pipeline, c.NewNode()}
	c.Advance(c.Now().Truncate(usage.Window).Add(usage.Window).Sub(c.Now()))
	c.readAll(c.nodes...)
	c.FlushUsage(c.nodes[1])
	return c
}

// readAll reads each secret through each node. Every tenth is read with a second token, too.
func (c *crowd) readAll(nodes ...*core.Pipeline) {
	for _, node := range nodes {
		for i := range crowdSecrets {
			name := fmt.Sprint("app/", i)
			for _, token := range c.tokens[:1+max(0, 1-i%10)] {
				if _, err := node.Serve(c.T.Context(), token, core.Request{Verb: engine.VerbRead, Path: "secret/data/" + name}); err != nil {
					c.T.Fatal(err)
				}
				c.read[name]++
			}
		}
	}
}

// unbale runs the leader's aggregation, and returns how many uses the detector saw meanwhile.
func (c *crowd) unbale(urgent bool) (seen int) {
	c.T.Helper()
	for found := true; found; {
		var err error
		found, err = duties.Unbale(c.T.Context(), c.Pipeline, c.Now(), func(*txn.Tx) (bool, error) { return urgent, nil })
		if err != nil {
			c.T.Fatal(err)
		}
		if err := duties.Fold(c.T.Context(), c.Pipeline, counting(&seen)); err != nil {
			c.T.Fatal(err)
		}
	}
	return seen
}

func counting(n *int) duties.Witness {
	return func(_ context.Context, p *usage.Piece) error { *n += len(p.Uses); return nil }
}

// readerOf returns the one reader of a secret.
func (c *crowd) readerOf(name string) (one usage.Reader) {
	c.T.Helper()
	err := c.Pipeline.Look(c.T.Context(), func(tx *upkeep.Tx) error {
		table, err := tx.Leases.Mounts.Table()
		if err != nil {
			return err
		}
		m, _ := table.Find("secret/")
		r, err := usage.ReadersOf(tx.Tx, m.ID, "data/"+name)
		if err != nil {
			return err
		}
		if len(r.List) != 1 {
			return fmt.Errorf("the readers of %s are %+v", name, r)
		}
		one = r.List[0]
		return nil
	})
	if err != nil {
		c.T.Fatal(err)
	}
	return one
}

// lacks returns how many reads are missing from the tables, and fails if they have too many.
func (c *crowd) lacks() (n uint64) {
	c.T.Helper()
	for name, times := range c.read {
		r := c.readerOf(name)
		if r.Times > times || r.Last.After(c.Now()) {
			c.T.Fatalf("%s was read %d times, and its reader is %+v", name, times, r)
		}
		n += times - r.Times
	}
	return n
}

func TestRepeatsAreFoldedOnceInAWindow(t *testing.T) {
	t.Parallel()
	c := newCrowd(t)
	if n := c.lacks(); n != 0 {
		t.Fatalf("%d first reads are missing", n)
	}
	for range 3 {
		c.Advance(3 * usage.Pace)
		c.readAll(c.nodes...)
		c.FlushUsage(c.nodes[1])
	}
	last := c.Now()
	c.ReadSecret(c.NewApp("other", coretest.ReadAppPolicy), "app/1")
	c.FlushUsage()
	delete(c.read, "app/1")
	c.WantLines(coretest.Insight[insight.Detail](c.Usage, "secret/app/1", ""), "approle/other", "11 minutes late")
	if c.unbale(false) != 0 || c.lacks() == 0 {
		t.Fatal("repeats were folded before the end of their window")
	}
	c.Advance(usage.Window)
	if seen, lacks := c.unbale(false), c.lacks(); seen != 0 || lacks != 0 {
		t.Errorf("the detector has seen %d uses twice, and %d reads are missing", seen, lacks)
	}
	d := coretest.Insight[insight.Detail](c.Usage, "secret/app/10", "")
	if r := d.Readers.Rows[0]; d.RepeatsWait || r.Tokens != 2 || r.Last.Sub(last).Abs() > time.Second {
		t.Errorf("repeats wait: %v; the last read was at %v, and the reader is %+v", d.RepeatsWait, last, r)
	}
}

// Earlier builds stored the tables of uses in JSON. Such a row is read, and later reads are added to it.
func TestReadersInJSONGoOn(t *testing.T) {
	t.Parallel()
	c := &crowd{Usage: coretest.NewUsage(t)}
	c.PutSecret("app/old", "s3cret")
	web := c.NewApp("web", coretest.ReadAppPolicy)
	err := c.Pipeline.Commit(t.Context(), func(tx *upkeep.Tx) error {
		table, err := tx.Leases.Mounts.Table()
		if err != nil {
			return err
		}
		m, _ := table.Find("secret/")
		row := json.RawMessage(`{"list": [{"who": "approle/web", "first": "2001-02-03T04:05:06.007Z", "last": "2001-02-04T00:00:00Z", "times": 41}]}`)
		return txn.Table[json.RawMessage]{Space: txn.SpaceUse, Kind: readersKind}.Put(tx.Tx, m.ID+"/data/app/old", &row)
	})
	if err != nil {
		t.Fatal(err)
	}
	before := c.readerOf("app/old")
	c.ReadSecret(web, "app/old")
	c.FlushUsage()
	if after := c.readerOf("app/old"); before.Times != 41 || after.Times != 42 || after.First.Format(time.RFC3339Nano) != "2001-02-03T04:05:06.007Z" {
		t.Errorf("the reader was %+v, and one read later it is %+v", before, after)
	}
}

// stored counts the records of a kind in the space of uses.
func (c *crowd) stored(kind byte) (n int) {
	c.T.Helper()
	err := c.Pipeline.Look(c.T.Context(), func(tx *upkeep.Tx) error {
		return txn.Each(tx.View, fsm.Records, fsm.Key{byte(txn.SpaceUse), kind}, func(fsm.Key) error { n++; return nil })
	})
	if err != nil {
		c.T.Fatal(err)
	}
	return n
}

const readersKind, baleKind = 3, 5

// again makes the first node read everything once more, with one token, and commit that.
func (c *crowd) again(token core.Caller) {
	c.T.Helper()
	c.Advance(3 * usage.Pace)
	for i := range crowdSecrets {
		c.ReadSecret(token, fmt.Sprint("app/", i))
		c.read[fmt.Sprint("app/", i)]++
	}
	if err := c.Pipeline.CommitUses(c.T.Context(), c.Now(), usage.InTurn); err != nil {
		c.T.Fatal(err)
	}
}

// The sum of several repeat batches has the last address, and each token's last read.
func TestRepeatsKeepAddressesAndTokens(t *testing.T) {
	t.Parallel()
	c := newCrowd(t)
	c.again(c.tokens[0])
	old := c.Now()
	c.again(c.tokens[1])
	moved := c.tokens[1]
	moved.Address = moved.Address.Next()
	c.again(moved)
	c.again(moved)
	c.unbale(true)
	if c.lacks() != 0 || c.stored(baleKind) != 0 {
		t.Fatalf("%d reads are missing; %d bales are left", c.lacks(), c.stored(baleKind))
	}
	r := c.readerOf("app/7")
	if len(r.Tokens) != 2 || r.Address != moved.Address || r.Last.Sub(c.Now()).Abs() > time.Second ||
		!r.Tokens[0].Last.Equal(r.Last) || r.Tokens[1].Last.Sub(old).Abs() > time.Second {
		t.Errorf("one token has read until %v, and one until %v from %v; the reader is %+v", old, c.Now(), moved.Address, r)
	}
}

// The detector sees each repeat once, within a minute, even if the leader aggregates its batch first.
func TestRepeatsReachTheDetectorWithinAMinute(t *testing.T) {
	t.Parallel()
	c := newCrowd(t)
	for _, due := range []bool{false, true} {
		before := c.Now()
		c.again(c.tokens[0])
		if c.stored(baleKind) == 0 || c.Now().Sub(before) > time.Minute {
			t.Fatalf("%d bales after %v", c.stored(baleKind), c.Now().Sub(before))
		}
		if seen := c.unbale(due); seen != crowdSecrets {
			t.Errorf("bales are due: %v; the detector has seen %d of %d repeats", due, seen, crowdSecrets)
		}
	}
	if c.lacks() != 0 {
		t.Errorf("%d reads are missing", c.lacks())
	}
}

// If a node commits at each Pace, the ledger has every use that is a minute old. During an incident it has them immediately.
func TestBusyNodeLosesLessThanAMinute(t *testing.T) {
	t.Parallel()
	c := newCrowd(t)
	c.readAll(c.nodes[1])
	for range time.Minute/usage.Pace - 1 {
		c.Advance(usage.Pace)
		c.FlushUsage(c.nodes[1])
	}
	c.unbale(true)
	if c.lacks() != 0 {
		t.Errorf("a node that dies now loses %d reads of 45 seconds ago", c.lacks())
	}
	for _, haste := range []usage.Haste{usage.Leaving, usage.Urgent} {
		c.readAll(c.Pipeline)
		if err := c.Pipeline.CommitUses(t.Context(), c.Now(), haste); err != nil {
			t.Fatal(err)
		}
		c.unbale(haste == usage.Leaving)
		if c.lacks() != 0 {
			t.Errorf("with haste %d, %d reads are missing", haste, c.lacks())
		}
	}
}

// Whichever response is lost, no read counts twice.
func TestRepeatsOfFailedCommits(t *testing.T) {
	t.Parallel()
	c, rng := newCrowd(t), rand.New(rand.NewPCG(37, 1))
	const rounds = 4
	for range rounds {
		c.Advance(3 * usage.Pace)
		c.readAll(c.Pipeline)
		c.LoseResponse(fsm.OpPutRecord)
		if c.Pipeline.CommitUses(t.Context(), c.Now(), usage.InTurn) == nil {
			t.Fatal("the answer was not lost")
		}
		if rng.IntN(2) == 0 {
			c.readAll(c.Pipeline)
		}
		c.FlushUsage()
		c.LoseResponse(fsm.OpDeleteRecord)
		if _, err := duties.Unbale(t.Context(), c.Pipeline, c.Now(), func(*txn.Tx) (bool, error) { return true, nil }); err == nil {
			t.Fatal("the leader's answer was not lost")
		}
	}
	c.unbale(true)
	if c.lacks() != 0 {
		t.Errorf("%d reads are missing, although each commit went through", c.lacks())
	}
}

// A chunk takes several batches. Each use counts once, although two leaders alternate and an older chunk arrives in between.
func TestLeadersTakeTurnsAtAPiece(t *testing.T) {
	t.Parallel()
	f := coretest.NewUsage(t)
	commit := func(stage func(*txn.Tx) error) {
		t.Helper()
		if err := f.Pipeline.Commit(t.Context(), func(tx *upkeep.Tx) error { return stage(tx.Tx) }); err != nil {
			t.Fatal(err)
		}
	}
	f.FlushUsage()
	var uses []usage.Use
	for i := range usage.PieceIdentities {
		for _, path := range []string{"all", fmt.Sprint(i), fmt.Sprint(i, "b")} {
			uses = append(uses,
				usage.Use{Who: fmt.Sprint("approle/", i), Operation: usage.Read, Mount: "m", Path: path, Last: f.Now(), Times: 1})
		}
	}
	commit(func(tx *txn.Tx) error { return usage.Append(tx, uses, f.Now()) })
	var leaders [2]*usage.Piece
	for i := range leaders {
		commit(func(tx *txn.Tx) (err error) { leaders[i], err = usage.Oldest(tx, nil); return err })
	}
	for turn := range 3 {
		commit(func(tx *txn.Tx) error { return usage.Fold(tx, leaders[turn%2]) })
	}
	commit(func(tx *txn.Tx) error { return usage.Append(tx, uses, f.Now().Add(-time.Hour)) })
	seen := 0
	if err := duties.Fold(t.Context(), f.Pipeline, counting(&seen)); err != nil || seen != len(uses) {
		t.Fatalf("witnesses have seen %d uses, want the %d of the piece that was not begun: %v", seen, len(uses), err)
	}
	commit(func(tx *txn.Tx) error { return usage.Fold(tx, leaders[0]) })
	commit(func(tx *txn.Tx) error {
		for _, u := range uses {
			r, err := usage.ReadersOf(tx, "m", u.Path)
			if err != nil {
				return err
			}
			if i := slices.IndexFunc(r.List, func(r usage.Reader) bool { return r.Who == u.Who }); i < 0 || r.List[i].Times != 2 {
				return fmt.Errorf("%s has read %s twice, and its readers are %+v", u.Who, u.Path, r.List)
			}
		}
		return txn.Each(tx.View, fsm.Records, fsm.Key{byte(txn.SpaceUse), 6}, func(fsm.Key) error { return errors.New("a note of progress is left") })
	})
}
