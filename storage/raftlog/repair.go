package raftlog

import (
	"context"
	"errors"
	"fmt"

	"github.com/hashicorp/raft"
)

// replace is repairEntry for Raft, which cannot continue without the entry: if no peer can supply it, the Store fails.
func (s *Store) replace(rot *RotError, log *raft.Log) error {
	err := s.repairEntry(rot, log)
	if errors.Is(err, ErrRotten) && !errors.Is(err, ErrFailed) {
		return s.fail(err)
	}
	return err
}

// repairEntry fetches the corrupt entry from a peer, rewrites it and returns it in log. It never truncates the log: the entry was
// acknowledged, and may have counted towards a commit. If no peer supplies a matching entry, the error wraps rot and the Store
// keeps working.
func (s *Store) repairEntry(rot *RotError, log *raft.Log) error {
	repair := s.repair.Load()
	if repair == nil {
		return fmt.Errorf("%w; no peer to fetch it from", rot)
	}
	// Not under the write lock: the network may be slow, and Raft must be able to vote meanwhile.
	fresh, err := (*repair)(rot.Index)
	if err != nil {
		return fmt.Errorf("%w; fetching it from a peer: %w", rot, err)
	}
	if err := s.fits(rot, fresh); err != nil {
		return fmt.Errorf("%w; %w", rot, err)
	}
	if err := s.acquire(); err != nil {
		return err
	}
	defer s.release()
	err = s.readHeld(rot.Index, log)
	if !errors.As(err, new(*RotError)) {
		return err // it was repaired concurrently, or Raft removed it
	}
	op := fmt.Sprintf("rewriting corrupt raft log entry %d", rot.Index)
	if err := s.writeHeld(op, func() error { return s.inner.StoreLog(sealEntry(fresh, entryFormat)) }); err != nil {
		return err
	}
	if err := s.read(rot.Index, log); err != nil {
		return s.fail(fmt.Errorf("%s: reading it back: %w", op, err))
	}
	s.logger.Warn("repaired a corrupt raft log entry from a peer; replace the disk if this recurs", "index", rot.Index, "reason", rot.Reason)
	return nil
}

// fits returns why fresh cannot replace the corrupt entry, or nil. If the stored entry had another term than the committed one,
// Raft's in-memory log differs from the cluster's, and only Raft may resolve that.
func (s *Store) fits(rot *RotError, fresh *raft.Log) error {
	if fresh == nil {
		return errors.New("the peer sent no entry")
	}
	if fresh.Index != rot.Index {
		return fmt.Errorf("the peer sent entry %d", fresh.Index)
	}
	if rot.termKnown && fresh.Term != rot.term {
		return fmt.Errorf("the peer's entry is of term %d, the stored one was of term %d", fresh.Term, rot.term)
	}
	// The term is stored before any of its entries, so an entry of a later term was never here. The corrupt entry was overwritten by
	// a later leader on the other nodes, and no peer can supply it.
	if term, err := s.GetUint64([]byte(keyCurrentTerm)); err == nil && fresh.Term > term {
		return fmt.Errorf("the peer's entry is of term %d, and this node has reached term %d", fresh.Term, term)
	}
	var near raft.Log
	if s.read(rot.Index-1, &near) == nil && near.Term > fresh.Term {
		return fmt.Errorf("the peer's entry is of term %d, the one before it of term %d", fresh.Term, near.Term)
	}
	if s.read(rot.Index+1, &near) == nil && near.Term < fresh.Term {
		return fmt.Errorf("the peer's entry is of term %d, the one after it of term %d", fresh.Term, near.Term)
	}
	return nil
}

// verifyBatchSize is how many bytes Verify reads between pauses.
const verifyBatchSize = 1 << 20

// Verify reads every entry as [Store.GetLog] does, so that corruption is repaired, or fails the Store, while peers still have a
// good copy. It skips entries that Raft removes meanwhile, and leaves new ones for the next run. It calls rest after each batch,
// and stops if rest returns an error.
func (s *Store) Verify(rest func() error) error {
	read := 0
	return s.eachEntry(context.Background(), 0, func(index uint64, log *raft.Log) error {
		if err := s.GetLog(index, log); err != nil {
			return err
		}
		if read += len(log.Data) + len(log.Extensions); read < verifyBatchSize {
			return nil
		}
		read = 0
		return rest()
	})
}

// Mend repairs the corrupt entries from index from to the end, before Raft starts. It stops at the first entry that no peer can
// supply, with an error that wraps its [*RotError]. Unlike Verify it leaves the Store working, because such an entry may never
// have been committed, in which case the caller may drop it (cluster.GiveUpTail).
func (s *Store) Mend(ctx context.Context, from uint64) error {
	return s.eachEntry(ctx, from, func(index uint64, log *raft.Log) error {
		err := s.Peek(index, log)
		var rot *RotError
		if !errors.As(err, &rot) {
			return err
		}
		return s.repairEntry(rot, log)
	})
}

// eachEntry calls read for the entries from index from to the current end, except those that Raft removes meanwhile.
func (s *Store) eachEntry(ctx context.Context, from uint64, read func(uint64, *raft.Log) error) error {
	first, last, err := s.bounds()
	if err != nil || last == 0 {
		return err
	}
	var e raft.Log
	for index := max(from, first); index <= last; index++ {
		if err := ctx.Err(); err != nil {
			return fmt.Errorf("verifying raft log at entry %d: %w", index, err)
		}
		err := read(index, &e)
		if errors.Is(err, raft.ErrLogNotFound) {
			// Continue at the log's new start. The bounds may be from two epochs, with far too many indexes between them to try each.
			if first, err = s.FirstIndex(); first <= index {
				return err // the log is empty, or now ends before this entry
			}
			index = first - 1
		}
		if err != nil {
			return err
		}
	}
	return nil
}
