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
	var committed position
	for at := range w.configurations {
		if w.termAt[at.index] == at.term && at.index > committed.index {
			committed = at
		}
	}
	all := []Configuration{w.configurations[committed]}
	for at, c := range w.configurations {
		if at.index > w.last.index && at.term >= w.last.term {
			all = append(all, c)
		}
	}
	return all
}
