package main

import (
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// On a machine whose speed varies by a tenth between turns, equal builds pass, and each kind of regression is found.
func TestVerdictsAllowForNoise(t *testing.T) {
	for name, c := range map[string]struct {
		ours sample
		want []verdict
	}{
		"equal":       {sample{1, 1, 1}, []verdict{fine, fine, fine}},
		"better":      {sample{2, 0.5, 0.5}, []verdict{fine, fine, fine}},
		"slower":      {sample{0.69, 1, 1}, []verdict{regression, fine, fine}},
		"longer tail": {sample{1, 2.2, 1}, []verdict{fine, regression, fine}},
		"larger":      {sample{1, 1, 1.5}, []verdict{fine, fine, regression}},
	} {
		for seed := range uint64(100) {
			random := rand.New(rand.NewPCG(seed, 0))
			rounds, err := runRounds(4, func(side int) (sample, error) {
				s := round{c.ours, {1, 1, 1}}[side]
				speed := 0.9 + 0.2*random.Float64()
				return sample{s.perSecond * speed, s.p99 / speed, s.peakMiB}, nil
			})
			var got []verdict
			for _, q := range quantities {
				got = append(got, q.compare(rounds).verdict)
			}
			if err != nil || !slices.Equal(got, c.want) {
				t.Errorf("%s, seed %d: got %v, %v; want %v", name, seed, got, err, c.want)
			}
		}
	}
}

func TestInconclusiveResultsFail(t *testing.T) {
	rounds := []round{{{perSecond: 1}, {perSecond: 8}}, {{perSecond: 2}, {perSecond: 1}}, {{perSecond: 1}, {perSecond: 2}}}
	c := quantities[0].compare(rounds)
	if c.verdict != inconclusive || math.Abs(c.ours/c.theirs-0.5) > 1e-9 {
		t.Errorf("got %+v", c)
	}
	r := &report{Rows: []row{{What: "memory", Verdict: fine}, {What: "not compared"}}}
	if err := r.regressions(); err != nil {
		t.Error(err)
	}
	r.Rows = append(r.Rows, row{What: "throughput", Value: 0.5, Verdict: c.verdict})
	if err := r.regressions(); err == nil || !strings.Contains(err.Error(), "throughput is 0.50 times") {
		t.Errorf("got %v", err)
	}
}
