package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

// againstHTTP compares the HTTP throughput of two binaries: reads and writes, with 1 and 32 clients. The clusters alternate,
// because they would otherwise compete for the CPUs.
func againstHTTP(ctx context.Context, s settings, r *report) (err error) {
	var sides [2]*httpCluster
	for i, binary := range []string{s.binary, s.against} {
		s.binary = binary
		if sides[i], err = startHTTPCluster(ctx, s, fmt.Sprintf("http%d", i)); err != nil {
			return err
		}
		defer func() { err = errors.Join(err, sides[i].Stop()) }()
	}
	for _, load := range []struct {
		what    string
		clients int
		at      placement
		do      func(*httpCluster, *httpConn, int, int) (int, error)
	}{
		{"read", 1, atLeader, (*httpCluster).readSecret}, {"read", 1, atFollower, (*httpCluster).readSecret},
		{"write", 1, atLeader, (*httpCluster).writeSecret},
		{"read", httpClients, atAll, (*httpCluster).readSecret}, {"write", httpClients, atAll, (*httpCluster).writeSecret},
	} {
		for _, side := range sides {
			if err := side.sendTo(ctx, load.at); err != nil {
				return err
			}
		}
		var rates [2][]float64
		var ratios []float64
		for turn := range 2 * s.turns {
			which, pair := (turn+1)/2%2, turn/2 // 0 1 1 0 0 1 …
			out, err := sides[which].each(ctx, s, load.clients, func(w *httpConn, worker, n int) (int, error) {
				return load.do(sides[which], w, worker, n)
			})
			if err == nil && out.failed > 0 {
				err = out.first
			}
			if err != nil {
				return err
			}
			rates[which] = append(rates[which], out.perSecond())
			if turn%2 == 1 {
				ratios = append(ratios, rates[0][pair]/rates[1][pair])
			}
		}
		turns := fmt.Sprintf("turns of %s", s.length)
		r.addMedian(fmt.Sprintf("HTTP %s at %s, clients: %d", load.what, load.at, load.clients), rates[0], "/s", turns)
		r.addMedian("the same, "+filepath.Base(s.against), rates[1], "/s", turns)
		r.addMedian("here, times that", ratios, "", turns)
	}
	return nil
}

// A placement says which nodes get the load.
type placement string

const (
	atLeader   placement = "the leader"
	atFollower placement = "a follower"
	atAll      placement = "all nodes"
)

// sendTo directs later loads to these nodes.
func (t *httpCluster) sendTo(ctx context.Context, at placement) error {
	leader, err := t.Leader(ctx)
	if err != nil {
		return err
	}
	t.addresses = nil
	for _, n := range t.Nodes {
		if at == atAll || (n == leader) == (at == atLeader) {
			t.addresses = append(t.addresses, n.HTTP)
		}
	}
	return nil
}
