package real

import (
	"context"
	"slices"

	"github.com/conclave-secrets/conclave/jepsen/workload"
)

var releaseFaults = []fault{{"release changed", alone, 3, (*injection).changeRelease}}

// suits reports whether a fault is in the default set. In a run that upgrades nodes, that has only the faults that every release
// tolerates.
func (r *run) suits(f fault) bool {
	if r.options.Earlier == "" {
		return !f.among(releaseFaults) && (r.options.Standbys > 0 || !f.among(siteFaults))
	}
	return f.among(slices.Concat(releaseFaults, networkFaults, processFaults)) &&
		f.name != "slow line" && f.name != "leader unreachable"
}

// goesByPath reports whether a write with an idempotency key uses the path API, in which the first release ignores such keys.
func (r *run) goesByPath(key string) bool {
	return r.options.Earlier == "" && workload.GoesByPath(key)
}

// changeRelease upgrades or downgrades a node under load. After the last node is upgraded, the feature level rises and downgrades
// are impossible.
func (b *injection) changeRelease() error {
	if b.run.options.Earlier == "" {
		b.run.report("there is no earlier release to change from: see --from-release")
		return nil
	}
	var old, upgraded []int
	for _, node := range b.everyNode() {
		if b.run.node(node).Binary == b.run.options.Binary {
			upgraded = append(upgraded, node)
		} else {
			old = append(old, node)
		}
	}
	if len(old) == 0 {
		return b.roll()
	}
	node, to := old[0], b.run.options.Binary
	if len(upgraded) > 0 && (len(old) == 1 && b.rng.IntN(2) == 0 || b.rng.IntN(4) == 0) {
		node, to = upgraded[0], b.run.options.Earlier
	}
	b.nodes = []int{node}
	if err := b.run.node(node).Terminate(); err != nil {
		return err
	}
	b.run.node(node).Binary = to
	if err := b.revive(node); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(b.ctx), memberTime)
	defer cancel()
	if err := b.run.awaitVoters(ctx); err != nil {
		return err
	}
	b.prove("nodes with another release", 1)
	return nil
}
