package real

import (
	"context"
	"errors"
	"fmt"
	"syscall"
	"time"

	"github.com/conclave-secrets/conclave/client"
	"github.com/conclave-secrets/conclave/jepsen/faultfs"
)

var diskFaults = []fault{
	{"leader's power cut", disks, 3, func(b *injection) error {
		b.isLeader = true
		return b.disk.cutPower(b.leaderNow())
	}},
	{"node's power cut", disks, 3, func(b *injection) error { return b.disk.cutPower(b.anyNode()) }},
	{"all power cut", disks, 3, func(b *injection) error { return b.disk.cutPower(b.everyNode()...) }},
	{"failing reads", disks, 3, func(b *injection) error { return b.disk.failReads() }},
	{"failing writes", disks, 3, func(b *injection) error {
		return b.disk.failDisk(faultfs.Rule{Ops: faultfs.Write, Errno: syscall.EIO}, "writes failed")
	}},
	{"failing syncs", disks, 3, func(b *injection) error {
		return b.disk.failDisk(faultfs.Rule{Ops: faultfs.Sync, Errno: syscall.EIO}, "syncs failed")
	}},
	{"full disk", disks, 3, func(b *injection) error {
		return b.disk.failDisk(faultfs.Rule{Full: true, Room: b.rng.Int64N(256 << 10)}, "writes without room")
	}},
	{"nearly full disk", disks, 3, func(b *injection) error { return b.disk.nearlyFull() }},
	{"all disks full", damage, 3, func(b *injection) error { return b.disk.fillAll() }},
	{"slow syncs", disks, 3, func(b *injection) error { return b.disk.slowSyncs() }},
	{"hung syncs", disks, 3, func(b *injection) error { return b.disk.hangSyncs() }},
}

// A diskInjection injects disk faults: errors, hangs, full disks and power cuts.
type diskInjection struct {
	injection *injection
	run       *run
}

// badDisk is the name of a disk's single fault rule.
const badDisk = "bad disk"

// cutPower kills nodes, discards their unsynced writes, and restarts them.
func (db *diskInjection) cutPower(nodes ...int) error {
	db.injection.nodes = nodes
	if err := db.injection.end(nodes...); err != nil {
		return err
	}
	if err := db.loseUnsynced(nodes...); err != nil {
		return err
	}
	db.injection.hold()
	return db.injection.revive(nodes...)
}

// loseUnsynced applies a power cut to the disks of killed nodes.
func (db *diskInjection) loseUnsynced(nodes ...int) error {
	for _, node := range nodes {
		fs := db.run.rack.disks[node].system()
		loss, err := fs.PowerCut(db.injection.rng.Uint64())
		if err != nil {
			return fmt.Errorf("node %d: %w", node, err)
		}
		for _, p := range []struct {
			what  string
			count int64
		}{{"writes lost", loss.Writes}, {"writes torn", loss.Torn}, {"names lost", loss.Names}} {
			if p.count > 0 {
				db.injection.prove(p.what, p.count)
			}
		}
	}
	return nil
}

// impair applies a rule to a node's disk for a while, and longer if it has had no effect yet.
func (db *diskInjection) impair(node int, rule faultfs.Rule, what string, least, most time.Duration) error {
	fs := db.run.rack.disks[node].system()
	before := fs.Counts()[badDisk]
	rule.Name = badDisk
	db.run.rack.noteBad()
	if err := fs.Set(rule); err != nil {
		return err
	}
	db.injection.holdFor(least, most)
	for range 50 {
		if fs.Counts()[badDisk] > before {
			break
		}
		pause(context.WithoutCancel(db.injection.ctx), 100*time.Millisecond)
	}
	fs.Clear(badDisk)
	if bit := fs.Counts()[badDisk] - before; bit > 0 {
		db.injection.prove(what, bit)
	}
	return nil
}

// failDisk makes a node's disk fail, which may halt the node, and then cuts its power. Any write that it acknowledged after an
// error would be lost.
func (db *diskInjection) failDisk(rule faultfs.Rule, what string) error {
	node := db.injection.leaderOrAny()
	db.injection.nodes = []int{node}
	if err := db.impair(node, rule, what, time.Second, 3*time.Second); err != nil {
		return err
	}
	return db.replug(node)
}

// replug kills a node with a bad disk if it still runs, and restarts it with a good one.
func (db *diskInjection) replug(node int) error {
	select {
	case <-db.run.node(node).Exited():
		db.injection.prove("processes that ended by themselves", 1)
	default:
	}
	if err := db.run.node(node).Kill(); err != nil {
		return err
	}
	if err := db.loseUnsynced(node); err != nil {
		return err
	}
	return db.injection.revive(node)
}

// failReads restarts a node on a disk with read errors. A running node would read from its cache.
func (db *diskInjection) failReads() error {
	node := db.injection.leaderOrAny()
	db.injection.nodes = []int{node}
	if err := db.run.node(node).Kill(); err != nil {
		return err
	}
	places := []string{"", "data/raft/", "data/state/", "data/snapshots/", "data/audit/"}
	rule := faultfs.Rule{Ops: faultfs.Read, Errno: syscall.EIO, Pattern: places[db.injection.rng.IntN(len(places))]}
	if db.injection.rng.IntN(2) == 0 {
		rule.Times = 1 + db.injection.rng.Int64N(20)
	}
	// A power cut also drops the kernel's page cache.
	if err := errors.Join(db.loseUnsynced(node), db.startBad(node, rule)); err != nil {
		return err
	}
	return db.replug(node)
}

// startBad starts a node on a faulty disk and gives it time to notice.
func (db *diskInjection) startBad(node int, rule faultfs.Rule) error {
	fs := db.run.rack.disks[node].system()
	before := fs.Counts()[badDisk]
	rule.Name = badDisk
	db.run.rack.noteBad()
	if err := fs.Set(rule); err != nil {
		return err
	}
	ended, _, err := db.injection.startDoubtful(db.run.node(node), 15*time.Second, true)
	if err != nil {
		return err
	}
	if ended {
		db.injection.prove("nodes that refused to serve", 1)
	} else {
		db.injection.hold()
	}
	fs.Clear(badDisk)
	db.injection.prove("reads failed", fs.Counts()[badDisk]-before)
	return nil
}

// nearlyFull leaves a node less free space than it needs to accept writes. It must reject writes and keep serving other requests
// until space is freed.
func (db *diskInjection) nearlyFull() error {
	node := db.injection.leaderOrAny()
	db.injection.nodes = []int{node}
	fs := db.run.rack.disks[node].system()
	if err := fs.Set(faultfs.Rule{Name: badDisk, Full: true, Room: 32 << 20}); err != nil {
		return err
	}
	for range 30 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(db.injection.ctx), time.Second)
		_, err := db.run.operatorClients[node].Secrets.Put(ctx, "room/for-one-more", client.Data{"v": client.Text("x")}, client.PutOptions{})
		cancel()
		if e := client.AsError(err); e != nil && e.Reason == client.ReasonDiskFull {
			db.injection.prove("writes refused for want of room", 1)
			break
		}
		db.injection.holdFor(100*time.Millisecond, 200*time.Millisecond)
	}
	db.injection.holdPastHealthLag()
	fs.Clear(badDisk)
	return nil
}

// fillAll fills every disk at once, as a log on all nodes would. No node may exit. All must keep serving reads and deletes,
// reject new data, and accept it again once space is freed.
func (db *diskInjection) fillAll() error {
	db.injection.nodes = db.injection.everyNode()
	db.run.allDisksFull.Store(true)
	defer db.run.allDisksFull.Store(false)
	ctx, cancel := context.WithTimeout(context.WithoutCancel(db.injection.ctx), time.Minute)
	defer cancel()
	put := func(node int, key string) error {
		_, err := db.run.operatorClients[node].Secrets.Put(ctx, key, client.Data{"v": client.Text("x")}, client.PutOptions{})
		return err
	}
	for _, node := range db.injection.nodes {
		if err := put(node, fmt.Sprint("full/", node)); err != nil {
			return err
		}
	}
	for _, node := range db.injection.nodes {
		// Not the Raft log: bbolt extends its file sparsely, which uses space here but not on a real disk.
		for _, dir := range []string{"audit", "state", "snapshots"} {
			if err := db.run.rack.disks[node].system().
				Set(faultfs.Rule{Name: badDisk + " " + dir, Pattern: dataName + "/" + dir + "/", Full: true}); err != nil {
				return err
			}
		}
	}
	db.injection.hold()
	for _, node := range db.injection.nodes {
		if _, err := db.run.operatorClients[node].Secrets.Get(ctx, fmt.Sprint("full/", node), client.GetOptions{}); err != nil {
			db.run.report("with every disk full, node %d does not answer a read: %v", node, err)
		}
		err := put(node, "full/more")
		if e := client.AsError(err); e == nil || e.Reason != client.ReasonDiskFull {
			db.run.report("with every disk full, node %d says of a write: %v", node, err)
		}
		if _, err := db.run.operatorClients[node].Secrets.Delete(ctx, fmt.Sprint("full/", node), nil, client.WriteOptions{}); err != nil {
			db.run.report("with every disk full, node %d does not delete: %v", node, err)
		}
		db.injection.prove("reads and deletions with every disk full", 2)
	}
	db.run.rack.heal()
	for _, node := range db.injection.nodes {
		err := put(node, "full/more")
		for e := client.AsError(err); e != nil && e.Reason == client.ReasonDiskFull && ctx.Err() == nil; e = client.AsError(err) {
			pause(ctx, 100*time.Millisecond) // the node checks its disk periodically
			err = put(node, "full/more")
		}
		if err != nil {
			db.run.report("with room again, node %d takes no write: %v", node, err)
		}
	}
	return nil
}

// slowSyncs slows each sync of a node. It must not exit.
func (db *diskInjection) slowSyncs() error {
	node := db.injection.leaderOrAny()
	db.injection.nodes = []int{node}
	delay := 10*time.Millisecond + db.injection.upTo(2*time.Second)
	return db.impair(node, faultfs.Rule{Ops: faultfs.Sync, Delay: delay}, "syncs slowed down", time.Second, 4*time.Second)
}

// hangSyncs blocks a node's syncs for a while. After two seconds it must stop leading, and it must not exit.
func (db *diskInjection) hangSyncs() error {
	node := db.injection.leaderOrAny()
	db.injection.nodes = []int{node}
	least, most := 300*time.Millisecond, 3*time.Second
	if db.injection.rng.IntN(2) == 0 {
		least, most = 7*time.Second, 8*time.Second
	}
	return db.impair(node, faultfs.Rule{Ops: faultfs.Sync, Hang: true}, "syncs hung", least, most)
}
