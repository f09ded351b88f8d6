package cluster

import (
	"context"

	"github.com/conclave-secrets/conclave/fsm"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

// The comparer halts a replica whose state has diverged from the majority's.
type comparer struct {
	cfg     *Config
	life    *lifecycle
	members *membership
	epochs  *epochs
}

func (cp *comparer) hashAt(index uint64) HashAnswer {
	if at, sum := cp.cfg.Machine.StateHash(); at == index {
		return HashAnswer{Known: true, Sum: sum}
	}
	sum, ok := cp.cfg.Machine.HashAt(index)
	return HashAnswer{Known: ok, Sum: sum}
}

// compareStates periodically compares this replica's state hash with the other members'. Each replica decides only about itself,
// and halts only if a majority of all members agree on a different hash. So a diverged minority stops, even if it includes the
// leader.
func (cp *comparer) compareStates() {
	if cp.cfg.HashInterval < 0 {
		return
	}
	for {
		backoff.Sleep(cp.life.ctx, cp.cfg.HashInterval)
		if cp.life.ctx.Err() != nil {
			return
		}
		latest, _ := cp.cfg.Machine.StateHash()
		for _, index := range []uint64{latest - latest%fsm.HashInterval, latest} {
			if index > 0 {
				cp.compareAt(index)
			}
		}
	}
}

func (cp *comparer) compareAt(index uint64) {
	ours := cp.hashAt(index)
	if !ours.Known || cp.epochs.contested() {
		return
	}
	ctx, cancel := context.WithTimeout(cp.life.ctx, cp.cfg.RPCTimeout)
	defer cancel()
	members := cp.members.peers()
	type answer struct {
		HashAnswer
		remote bool
	}
	answers := make(chan answer, len(members))
	asked := 0
	for _, p := range members {
		begun := cp.life.spawn(func() {
			a, err := cp.cfg.Transport.StateHash(ctx, p, index)
			if err != nil {
				a = HashAnswer{}
			}
			answers <- answer{a, cp.cfg.isRemote(p.ID)}
		})
		if begun {
			asked++
		}
	}
	votes := map[fsm.StateHash]int{ours.Sum: 1}
	counted := len(members) + 1
	for range asked {
		if a := <-answers; a.Known {
			votes[a.Sum]++
		} else if a.remote { // a site that lags or is cut off must not prevent a majority
			counted--
		}
	}
	cp.haltIfDiverged(index, ours.Sum, votes, counted)
}

// haltIfDiverged halts this replica when more than half of all members agree on another state.
func (cp *comparer) haltIfDiverged(index uint64, ours fsm.StateHash, votes map[fsm.StateHash]int, members int) {
	for sum, count := range votes {
		if sum == ours {
			continue
		}
		if count > members/2 {
			cp.life.halt(&DivergedError{Index: index, Ours: ours, Theirs: sum})
			return
		}
		cp.cfg.Logger.Error("another replica's state has diverged; keep the data directories of all nodes, and report this as a bug",
			"index", index, "replicas", count, "of", members)
	}
}
