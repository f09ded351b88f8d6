package sim

import "slices"

// A mix is what a seed decides besides the exported options. Seeds differ in it, because one fault or setting can hide what another
// would reveal: frequent snapshots, for example, keep a node from ever replaying the beginning of the log.
type mix struct {
	grown                   bool // see testcluster.Options
	oldCertificates, moving bool // likewise
	liveness                bool // see liveness.go
	snapshotThreshold       uint64
}

const (
	frequentSnapshots = 24
	rareSnapshots     = 8192
)

// choose lets the seed decide what the options leave open. Each choice is independent of the options that are set, so that
// shrinking a run changes one thing at a time.
func (o *Options) choose() {
	rng := newRand(o.Seed, 3)
	oneOf := func(values ...int) int { return values[rng.IntN(len(values))] }
	nodes, standbys := oneOf(1, 3, 3, 3, 5), oneOf(0, 0, 0, 0, 0, 0, 1, 2, 3)
	if nodes == 1 {
		standbys = oneOf(0, 1, 1, 2, 2, 3)
	}
	switch {
	case o.Nodes != 0:
	case o.Standbys != 0 || o.Stretch > 1 || o.Leisure > 1:
		o.Nodes = max(nodes, 3)
	default:
		o.Nodes, o.Standbys = nodes, standbys
	}
	chosen := mix{grown: rng.IntN(4) > 0, liveness: o.Seed%3 == 2,
		snapshotThreshold: uint64(oneOf(frequentSnapshots, frequentSnapshots, rareSnapshots))}
	members := newRand(o.Seed, 5)
	chosen.oldCertificates, chosen.moving = members.IntN(3) == 0, members.IntN(3) == 0
	if o.mix == (mix{}) {
		o.mix = chosen
	}
	share := oneOf(1, 2, 4)
	if o.Faults == nil {
		o.Faults = slices.DeleteFunc(FaultNames(), func(name string) bool {
			return rng.IntN(share) > 0 || name == "slow line" && rng.IntN(3) > 0 // which costs as much as the rest of a run
		})
	}
}

// forMutants returns the options that the mutants of Mutants start from. They need replication, snapshots and many short faults.
func forMutants(seed uint64) Options {
	o := Options{Seed: seed, Nodes: 3, mix: mix{snapshotThreshold: frequentSnapshots},
		Faults: namesOf(networkFaults, processFaults, diskFaults, memberFaults)}
	if seed%10 == 9 {
		o.Nodes = 5
	}
	return o
}

// FaultsOf returns the faults that a seed chooses.
func FaultsOf(seed uint64) []string {
	o := Options{Seed: seed}
	o.choose()
	return o.Faults
}
