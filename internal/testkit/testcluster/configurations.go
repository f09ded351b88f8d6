package testcluster

import (
	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/storage/raftlog"
)

// A Configuration says of each member whether it votes.
type Configuration map[string]bool

type position struct{ index, term uint64 }

// watchedLog is a log that reports its configuration entries to the Witness.
type watchedLog struct {
	*raftlog.Store
	witness *Witness
}

// StoreLogs implements raft.LogStore.
func (l watchedLog) StoreLogs(entries []*raft.Log) error {
	for _, e := range entries {
		if e.Type != raft.LogConfiguration {
			continue
		}
		c := Configuration{}
		for _, s := range raft.DecodeConfiguration(e.Data).Servers {
			c[string(s.ID)] = s.Suffrage == raft.Voter
		}
		l.witness.configured(position{e.Index, e.Term}, c)
	}
	return l.Store.StoreLogs(entries)
}

func (w *Witness) configured(at position, c Configuration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.configurations[at] = c
}

// Configurations returns the newest configuration that a node has applied, and those that may still be committed after it. A set of
// nodes must make progress if it has a majority of the voters of each.
func (w *Witness) Configurations() []Configuration {
	w.mu.Lock()
	defer w.mu.Unlock()
	all := []Configuration{w.configurations[w.appliedConfiguration()]}
	for at, c := range w.configurations {
		if at.index > w.last.index && at.term >= w.last.term {
			all = append(all, c)
		}
	}
	return all
}

// Lacks reports whether id is missing from the newest configuration that a node has applied, or from a later one up to the index upTo.
func (w *Witness) Lacks(id string, upTo uint64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	applied := w.appliedConfiguration()
	for at, c := range w.configurations {
		if _, member := c[id]; !member && (at == applied || at.index > applied.index && at.index <= upTo) {
			return true
		}
	}
	return false
}

// appliedConfiguration returns the position of the newest configuration that a node has applied. The caller holds w.mu.
func (w *Witness) appliedConfiguration() position {
	var newest position
	for at := range w.configurations {
		if w.termAt[at.index] == at.term && at.index > newest.index {
			newest = at
		}
	}
	return newest
}
