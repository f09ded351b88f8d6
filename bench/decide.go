package main

import (
	"context"
	"time"

	"github.com/conclave-secrets/conclave/internal/testkit/testpolicy"
	"github.com/conclave-secrets/conclave/policy"
)

// decisions measures the evaluation of policies, in this process.
func decisions(_ context.Context, _ settings, r *report) error {
	team, err := policy.Parse("team", testpolicy.Team())
	if err != nil {
		return err
	}
	var slowest time.Duration
	for _, c := range testpolicy.TeamRequests {
		slowest = max(slowest, timeDecision(policy.Compile(team), c.Request))
	}
	r.add("policy decision, 200 rules", float64(slowest)/float64(time.Microsecond), "µs", "the slowest shape of rule").atMost(2)

	hostile, err := policy.Parse("hostile", testpolicy.Hostile())
	if err != nil {
		return err
	}
	miss := policy.Request{Path: testpolicy.HostilePath + "/c", Capability: policy.CapabilityRead}
	r.add("policy decision, hostile patterns", ms(timeDecision(policy.Compile(hostile), miss)), "ms", "").atMost(5)
	return nil
}

// timeDecision returns the time of one decision in the best of many short rounds.
func timeDecision(acl *policy.ACL, q policy.Request) time.Duration {
	const rounds, perRound = 50, 200
	best := time.Hour
	for range rounds {
		began := time.Now()
		for range perRound {
			acl.Decide(q)
		}
		best = min(best, time.Since(began)/perRound)
	}
	return best
}
