package real

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"

	"github.com/conclave-secrets/conclave/internal/testkit/testprocess"
	"github.com/conclave-secrets/conclave/jepsen/fabric"
)

// Operator mistakes with data directories and machines: losing, copying and moving them.
var identityFaults = []fault{
	{"data lost", alone, 3, (*injection).loseData},
	{"disk copied", alone, 3, (*injection).copyDisk},
	{"all addresses changed", alone, 3, (*injection).moveAll},
}

// loseData deletes a node's data but keeps its identity. It must recover the data by itself.
func (b *injection) loseData() error {
	node := b.leaderOrAny()
	b.nodes = []int{node}
	if err := b.end(node); err != nil {
		return err
	}
	var errs []error
	for _, name := range []string{"raft", "state", "snapshots"} {
		errs = append(errs, os.RemoveAll(filepath.Join(b.run.node(node).DataDir, name)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("losing the data of node %d: %w", node, err)
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), memberTime)
	defer cancel()
	if err := b.run.node(node).Start(); err != nil {
		return err
	}
	if err := b.run.node(node).Unseal(ctx); err != nil {
		return err
	}
	if err := b.run.awaitVoters(ctx); err != nil {
		return err
	}
	b.prove("nodes that got their data back", 1)
	return nil
}

// copyDisk starts a copy of a running node. The copy must exit and say why.
func (b *injection) copyDisk() error {
	node := b.leaderOrAny()
	b.nodes = []int{node}
	if err := b.end(node); err != nil {
		return err
	}
	original := b.run.node(node)
	b.run.copies++
	dir := filepath.Join(b.run.options.Dir, "copy"+strconv.Itoa(b.run.copies))
	if err := original.CopyData(dir); err != nil {
		return err
	}
	if err := b.revive(node); err != nil {
		return err
	}
	twin, err := original.Twin(dir)
	if err != nil {
		return err
	}
	ended, said, err := b.startDoubtful(twin, refusalTime, false)
	if err != nil {
		return err
	}
	if !ended {
		b.run.report("a copy of node %d goes on beside it: %s", node, said)
	} else {
		b.prove("copies that refused to serve", 1)
	}
	return errors.Join(twin.Kill(), os.RemoveAll(dir))
}

const (
	moveBy    = 10
	movesMost = 100 // per run, because the fabric must know the ports in advance
)

// classesOfPorts maps ports to traffic classes, including the ports after moveAll.
func classesOfPorts() map[uint16]fabric.Class {
	classes := map[uint16]fabric.Class{}
	for i := range uint16(movesMost + 1) {
		classes[testprocess.PeerPort+i*moveBy], classes[testprocess.GossipPort+i*moveBy] = fabric.Peer, fabric.Gossip
	}
	classes[testprocess.APIPort], classes[testprocess.HTTPPort] = fabric.Client, fabric.Client
	return classes
}

// moveAll changes every node's peer ports at once. Each is given one API address, and they must find each other.
func (b *injection) moveAll() error {
	b.nodes = b.everyNode()
	if err := b.end(b.nodes...); err != nil {
		return err
	}
	for i, n := range b.run.cluster.Nodes {
		next := b.run.cluster.Nodes[(i+1)%len(b.run.cluster.Nodes)]
		n.Args = []string{"--join", next.API}
		for _, address := range []*string{&n.Peer, &n.Gossip} {
			moved, err := movedPort(*address, moveBy)
			if err != nil {
				return err
			}
			*address = moved
		}
	}
	if err := b.revive(b.nodes...); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), memberTime)
	defer cancel()
	for _, n := range b.run.cluster.Nodes { // revive gives up early
		if err := n.Unseal(ctx); err != nil {
			return err
		}
	}
	if err := b.run.awaitVoters(ctx); err != nil {
		return err
	}
	b.prove("nodes that were found at new addresses", int64(len(b.nodes)))
	return nil
}

// movedPort adds an offset to an address's port.
func movedPort(address string, by int) (string, error) {
	host, text, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	port, err := strconv.Atoi(text)
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(host, strconv.Itoa(port+by)), nil
}
