// Package sharelog keeps what key holders do at a node until its audit log can take it. A sealed node has no audit log.
//
// Invariant: it never has a share or a name, its size is bounded, and wrong shares displace no valid one.
//
// Start at Journal.
package sharelog

import (
	"context"
	"encoding/json"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/conclave-secrets/conclave/internal/audit/auditevent"
)

// An Entry is one event, or several that differ only in their times.
type Entry struct {
	Action auditevent.Action `json:"action"`
	From   netip.Addr        `json:"from,omitzero"`
	// Shares has the numbers of the shares. A wrong one only claims its number and its Generation.
	Shares     []uint8   `json:"shares,omitempty"`
	Generation uint32    `json:"generation,omitempty"`
	Detail     string    `json:"detail,omitempty"`
	First      time.Time `json:"first"`
	Last       time.Time `json:"last"`
	Count      int       `json:"count"`
}

func (e Entry) repeats(other Entry) bool {
	return e.Action == other.Action && e.From == other.From && slices.Equal(e.Shares, other.Shares) && e.Generation == other.Generation &&
		e.Detail == other.Detail
}

// The limits on the entries of one action. Further events are only counted.
const (
	maxEntries    = 255
	maxPerAddress = 16 // for wrong shares
)

// A File stores a Journal. Read returns nil if it does not exist.
type File interface {
	Read() ([]byte, error)
	Write([]byte) error
	Remove() error
}

// A Journal has the entries that are not in the audit log yet. Safe for concurrent use.
type Journal struct {
	file File

	mu      sync.Mutex // guards the fields below
	entries []Entry
	unsaved bool
}

// Open reads a journal. The result is usable even with an error, because nothing may prevent unsealing.
func Open(file File) (*Journal, error) {
	j := &Journal{file: file}
	text, err := file.Read()
	if err == nil && text != nil {
		err = json.Unmarshal(text, &j.entries)
	}
	return j, err
}

// Add adds an entry in memory.
func (j *Journal) Add(e Entry) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.unsaved = true
	if !slices.ContainsFunc(j.entries, e.repeats) {
		e = j.withinLimits(e)
	}
	if n := slices.IndexFunc(j.entries, e.repeats); n >= 0 {
		j.entries[n].Last = e.Last
		j.entries[n].Count += e.Count
	} else {
		j.entries = append(j.entries, e)
	}
}

// withinLimits removes from a new entry what would make too many distinct ones.
func (j *Journal) withinLimits(e Entry) Entry {
	all, own := 0, 0
	for _, other := range j.entries {
		if other.Action == e.Action {
			all++
			if other.From == e.From && e.Action == auditevent.SealReject {
				own++
			}
		}
	}
	if all >= maxEntries {
		e.From = netip.Addr{}
	} else if own < maxPerAddress {
		return e
	}
	e.Shares, e.Generation, e.Detail = nil, 0, "too many to list"
	return e
}

// Drain removes the entries that record takes, oldest first, and saves the rest. After a crash, an entry may be recorded again.
func (j *Journal) Drain(record func(Entry) bool) (err error) {
	j.mu.Lock()
	defer j.mu.Unlock()
	for len(j.entries) > 0 && record(j.entries[0]) {
		j.entries, j.unsaved = j.entries[1:], true
	}
	if j.unsaved {
		err = j.save()
		j.unsaved = err != nil
	}
	return err
}

func (j *Journal) save() error {
	if len(j.entries) == 0 {
		return j.file.Remove()
	}
	text, err := json.Marshal(j.entries)
	if err != nil {
		return err
	}
	return j.file.Write(text)
}

type callerKey struct{}

// WithCaller returns a context with the address of whoever initialises a cluster. Init has no parameter for it.
func WithCaller(ctx context.Context, from netip.Addr) context.Context {
	return context.WithValue(ctx, callerKey{}, from)
}

// Caller returns that address, if there is one.
func Caller(ctx context.Context) netip.Addr {
	from, _ := ctx.Value(callerKey{}).(netip.Addr)
	return from
}
