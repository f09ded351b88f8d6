package server

import (
	"sync"
	"sync/atomic"

	"github.com/conclave-secrets/conclave/cluster"
)

// An identityStore holds the parts of the identity file that change while a member runs. Each change is durable before it is visible.
type identityStore struct {
	dir     string
	atStart *identity

	mu         sync.Mutex // serializes writes to the file and to the next fields, which are read without it
	others     atomic.Pointer[[]otherNode]
	gossipKeys atomic.Pointer[cluster.GossipKeys]
	trust      atomic.Pointer[trust]
}

func newIdentityStore(dir string, id *identity) *identityStore {
	s := &identityStore{dir: dir, atStart: id}
	s.others.Store(&id.Others)
	s.gossipKeys.Store(id.gossipKeys())
	s.trust.Store(id.trust())
	return s
}

// otherNodes returns the last known other nodes.
func (s *identityStore) otherNodes() []otherNode { return *s.others.Load() }

// currentGossipKeys returns the keys that gossip uses.
func (s *identityStore) currentGossipKeys() cluster.GossipKeys { return *s.gossipKeys.Load() }

func (s *identityStore) saveOthers(others []otherNode) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.write(func(i *identity) { i.Others = others }); err != nil {
		return err
	}
	s.others.Store(&others)
	return nil
}

// saveGossipKeys stores keys, and then calls install. They become current only if that succeeds.
func (s *identityStore) saveGossipKeys(keys cluster.GossipKeys, install func(cluster.GossipKeys) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.write(func(i *identity) { i.useGossipKeys(&keys) }); err != nil {
		return err
	}
	if err := install(keys); err != nil {
		return err
	}
	s.gossipKeys.Store(&keys)
	return nil
}

// saveTrust stores t, and then calls publish. It becomes current only if that succeeds.
func (s *identityStore) saveTrust(t *trust, publish func() error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.write(func(i *identity) { i.use(t) }); err != nil {
		return err
	}
	if err := publish(); err != nil {
		return err
	}
	s.trust.Store(t)
	return nil
}

// write rewrites the file with the current values and one change. The caller holds mu.
func (s *identityStore) write(change func(*identity)) error {
	updated := *s.atStart
	updated.Others = s.otherNodes()
	updated.useGossipKeys(s.gossipKeys.Load())
	updated.use(s.trust.Load())
	change(&updated)
	return updated.save(s.dir)
}
