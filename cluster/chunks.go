package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"

	"github.com/conclave-secrets/conclave/internal/compat/levels"
)

// hashicorp/raft writes entries and answers heartbeats on one goroutine, so an entry of many megabytes would cost the leader its
// leadership, and then the next leader too. A large entry is therefore split into consecutive chunks. The state machine receives
// the whole entry with the last chunk; the others only advance the applied index. The first release cannot read chunks.
//
// A chunk's Extensions field gives its position:
//
//	0        1         9          13      17
//	+--------+---------+----------+-------+
//	| 01     | entry   | number   | of    |     entry: a random id; of: the number of chunks; big-endian
//	+--------+---------+----------+-------+
//
// Invariant: no snapshot ends between two chunks, so the log has all of them when the last one is applied. If the last chunk
// never arrives, because the leader changed, the others have no effect.
const (
	chunkBytes        = 1 << 20
	maxUnchunkedBytes = 2 * chunkBytes // entries up to this size are not split
	formatChunk       = 0x01
	chunkHeaderSize   = 1 + 8 + 4 + 4
)

type chunk struct {
	entry      uint64
	number, of uint32
}

func (p chunk) last() bool { return p.number+1 == p.of }

func (p chunk) encode() []byte {
	b := append(make([]byte, 0, chunkHeaderSize), formatChunk)
	b = binary.BigEndian.AppendUint64(b, p.entry)
	b = binary.BigEndian.AppendUint32(b, p.number)
	return binary.BigEndian.AppendUint32(b, p.of)
}

// chunkOf returns the chunk header of l. ok is false for an entry that is not chunked.
func chunkOf(l *raft.Log) (p chunk, ok bool, err error) {
	b := l.Extensions
	if _, plain := committedBefore(l); plain || l.Type != raft.LogCommand || len(b) == 0 {
		return p, false, nil
	}
	if len(b) != chunkHeaderSize || b[0] != formatChunk {
		return p, false, fmt.Errorf("entry %d has extensions that are unknown to this version", l.Index)
	}
	p = chunk{binary.BigEndian.Uint64(b[1:]), binary.BigEndian.Uint32(b[9:]), binary.BigEndian.Uint32(b[13:])}
	if p.number >= p.of {
		return p, false, fmt.Errorf("entry %d is chunk %d of %d", l.Index, p.number, p.of)
	}
	return p, true, nil
}

// propose appends data to the log, in chunks if it is large, and waits as applyEntry does.
func (pr *proposer) propose(o *leaderTerm, data []byte) (applied, ReplyCode) {
	if len(data) <= maxUnchunkedBytes || pr.cfg.Machine.FeatureLevel() < levels.Pieces {
		return pr.applyEntry(o, pr.withCommitted(data))
	}
	var name [8]byte
	if _, err := io.ReadFull(pr.cfg.Rand, name[:]); err != nil {
		pr.cfg.Logger.Error("cannot generate an id for a chunked entry, retrying the write; if this persists, restart the node, "+
			"because its random source is failing", "error", err)
		return applied{}, ReplyNotLeader
	}
	p := chunk{entry: binary.BigEndian.Uint64(name[:]), of: uint32((len(data) + chunkBytes - 1) / chunkBytes)}
	for ; ; p.number++ {
		from := int(p.number) * chunkBytes
		a, code := pr.applyEntry(o, raft.Log{Data: data[from:min(from+chunkBytes, len(data))], Extensions: p.encode()})
		if p.last() {
			return a, code
		}
		if code != ReplyDone {
			return applied{}, ReplyNotLeader // whatever happened to this chunk, the last one was never proposed
		}
	}
}

// reassemble returns the entry whose last chunk is l.
func (a *applier) reassemble(l *raft.Log, p chunk) ([]byte, error) {
	parts := make([][]byte, p.of)
	parts[p.number] = l.Data
	size := len(l.Data)
	for index, missing := l.Index-1, p.of-1; missing > 0; index-- {
		var earlier raft.Log
		if err := a.log.GetLog(index, &earlier); err != nil {
			return nil, fmt.Errorf("reading the chunks of entry %d: %w", l.Index, err)
		}
		other, ok, err := chunkOf(&earlier)
		if err != nil {
			return nil, err
		}
		if !ok || other.entry != p.entry {
			continue // one of Raft's own entries
		}
		if other.of != p.of || other.number+1 != missing {
			return nil, errors.New("the chunks of an entry are out of order")
		}
		whole, err := a.log.Whole(&earlier)
		if err != nil {
			return nil, err
		}
		missing--
		parts[missing] = whole.Data
		size += len(whole.Data)
	}
	data := make([]byte, 0, size)
	for _, part := range parts {
		data = append(data, part...)
	}
	return data, nil
}

// chunkState tracks whether the state machine is between the chunks of an entry. The value changes with each chunk, and is odd
// while an entry is incomplete.
type chunkState struct{ state atomic.Uint64 }

// open marks an entry as incomplete. It is called before a chunk other than the last is applied.
func (p *chunkState) open() { p.state.Store((p.state.Load() + 2) | 1) }

// settle clears that mark after the state machine has applied a complete entry.
func (p *chunkState) settle(logs []*raft.Log) {
	for _, l := range slices.Backward(logs) {
		if l.Type != raft.LogCommand {
			continue
		}
		if q, ok, err := chunkOf(l); err == nil && (!ok || q.last()) {
			p.state.Store(p.state.Load() &^ 1)
		}
		return
	}
}

func (p *chunkState) isOpen() bool { return p.state.Load()&1 == 1 }
