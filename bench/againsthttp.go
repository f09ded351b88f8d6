package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
)

// againstHTTP compares the HTTP throughput of two binaries: reads with 1 and 32 clients, and writes. The clusters alternate,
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
		do      func(*httpCluster, *httpConn, int, int) (int, error)
	}{{"read", 1, (*httpCluster).readSecret}, {"read", httpClients, (*httpCluster).readSecret}, {"write", httpClients, (*httpCluster).writeSecret}} {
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
		r.addMedian(fmt.Sprintf("HTTP KV v2 %s, clients: %d", load.what, load.clients), rates[0], "/s", turns)
		r.addMedian("the same, "+filepath.Base(s.against), rates[1], "/s", turns)
		r.addMedian("here, times that", ratios, "", turns)
	}
	return nil
}
