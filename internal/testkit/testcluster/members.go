package testcluster

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/cluster"
	"github.com/conclave-secrets/conclave/internal/network/backoff"
)

func (s *Sim) newReplica(id string) *Replica {
	r := &Replica{ID: id, Clock: newClock(), sim: s, disk: newDisk(), Trail: newTrail(), late: true}
	s.byID.Store(id, r)
	return r
}

func (s *Sim) replica(id string) *Replica {
	r, _ := s.byID.Load(id)
	return r.(*Replica)
}

// grow adds the nodes that are not in the first configuration, and waits until those of the first site vote.
func (s *Sim) grow(ctx context.Context) error {
	first, joining := s.Replicas[0].Process().Node, s.Replicas[len(s.founders):]
	if len(s.founders) == 1 && len(joining) > 0 && !s.options.OldCertificates {
		first.RaiseLevel(ctx) // as the server does when it initializes a cluster
		s.alone = &Image{disk: s.Replicas[0].Process().disk.after(100, s.crash(0))}
	}
	for _, r := range joining {
		if err := r.Join(ctx, first); err != nil {
			return err
		}
		if s.options.OldCertificates {
			r.certified.Store(0)
		}
		if err := r.Unseal(ctx); err != nil {
			return err
		}
	}
	pending := func(m cluster.Member) bool { return !m.Voter && cluster.SiteOf(m.ID) != StandbySite }
	for _, r := range joining {
		// A promotion needs the signing key, which a new cluster does not have yet, in a state that survives a power cut.
		for r.Process().Machine.TrustedKey() == 0 && !s.options.Seams.Unsigned || slices.ContainsFunc(first.Members(), pending) {
			if backoff.Sleep(ctx, s.options.slow(50*time.Millisecond)) != nil {
				return fmt.Errorf("waiting for the voters, and for the signing key at %s: %w", r.ID, context.Cause(ctx))
			}
		}
		if err := r.Process().Machine.Flush(); err != nil {
			return err
		}
	}
	return nil
}

// Join adds r through the member via. Like the server, it then certifies an index at which r was a member.
func (r *Replica) Join(ctx context.Context, via *cluster.Node) error {
	address := r.ID
	if r.sim.options.Moving {
		address = "10.0.0.1:8201"
	}
	if err := via.Change(ctx, cluster.Change{Kind: cluster.ChangeAdd, ID: r.ID, Address: address}); err != nil {
		return err
	}
	index, err := via.ReadIndex(ctx)
	r.certified.Store(index)
	return err
}

// currentAddress stands for gossip.
func (s *Sim) currentAddress(id string) (address string, ok bool) { return id, s.options.Moving }

// ExpectRemoval says that r may learn from now on that it was removed.
func (r *Replica) ExpectRemoval() { r.leaving.Store(true) }

// Admits is the peer admission of the node at. A node that is still starting admits all, so that it can repair its log.
func (s *Sim) Admits(at, peer string) bool {
	p := s.replica(at).Process()
	return p == nil || p.Node.Admits(peer, s.replica(peer).certified.Load())
}

// Newcomer creates a non-member node with an empty disk and its own ID. Start it and have the leader add it. Clients do not know
// it, so it is not in Replicas. It starts sealed.
func (s *Sim) Newcomer() *Replica { return s.NewcomerIn(cluster.DefaultSite) }

// NewcomerIn is Newcomer for a site.
func (s *Sim) NewcomerIn(site string) *Replica { return s.newcomer("late", site) }

// NewReader is NewcomerIn for a read replica.
func (s *Sim) NewReader(site string) *Replica { return s.newcomer(cluster.ReaderPrefix, site) }

func (s *Sim) newcomer(prefix, site string) *Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.newReplica(cluster.InSite(fmt.Sprint(prefix, len(s.late)), site))
	s.late = append(s.late, r)
	return r
}

// Replace gives a newcomer the place of old in Replicas, so that clients use it.
func (s *Sim) Replace(old, newcomer *Replica) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.Replicas = slices.Clone(s.Replicas)
	s.Replicas[slices.Index(s.Replicas, old)] = newcomer
	s.late[slices.Index(s.late, newcomer)] = old
}

// Nodes returns Replicas. The caller must not change the slice.
func (s *Sim) Nodes() []*Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.Replicas
}

// All returns Replicas, the newcomers, and the nodes that they have replaced.
func (s *Sim) All() []*Replica {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Concat(s.Replicas, s.late)
}
