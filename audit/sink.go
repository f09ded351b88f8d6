package audit

import (
	"context"
	"sync"
	"sync/atomic"
	"time"
)

// Strictness determines whether a failing sink fails requests.
type Strictness int

// The strictnesses.
const (
	// Required: a request fails if this sink fails or exceeds its deadline.
	Required Strictness = iota
	// BestEffort: a record that this sink does not accept is counted and reported, and the request proceeds.
	BestEffort
)

// String returns "required" or "best-effort".
func (s Strictness) String() string {
	if s == BestEffort {
		return "best-effort"
	}
	return "required"
}

// Writer is the destination of a sink. NewSocket, NewSyslog and NewStream return the built-in ones.
type Writer interface {
	// Write delivers whole records, each a line of JSON with its newline. When it returns nil, the destination has them, as far as
	// its protocol confirms. After an error it may be called again with other records; those that failed are not repeated. It must
	// not keep lines. It should return when ctx is done: the log does not wait longer. Calls do not overlap.
	Write(ctx context.Context, lines []byte) error
	// Close releases the writer's resources. It is called after the last Write has returned.
	Close() error
}

// Sink is an additional destination of the log's records.
type Sink struct {
	Name       string // in Status, errors and events
	Strictness Strictness
	// Deadline is how long a group of records may take; 0 means 2 s. A required sink that exceeds it fails the requests of that
	// group, and later ones immediately until it responds again.
	Deadline time.Duration
	// Buffer is how many bytes may wait for a best-effort sink before records are
	// dropped; 0 means 8 MiB.
	Buffer int
	Writer Writer
	// Type and Options describe the sink in Log.Sinks.
	Type    string
	Options map[string]string
}

// State is the health of a sink.
type State string

// The states.
const (
	StateOK      State = "ok"
	StateFailing State = "failing" // the last write failed
	StateHung    State = "hung"    // a write exceeded its deadline and did not return yet
)

// Status is a sink's condition and what it has done since the log was opened.
type Status struct {
	Name       string    `json:"name"`
	Strictness string    `json:"strictness"`
	State      State     `json:"state"`
	Records    uint64    `json:"records"` // delivered
	Bytes      uint64    `json:"bytes"`
	Failures   uint64    `json:"failures"` // groups that failed or were late
	Dropped    uint64    `json:"dropped"`  // records that it never received
	Waiting    int64     `json:"waiting"`  // bytes queued for it
	LastError  string    `json:"last_error,omitempty"`
	LastFailed time.Time `json:"last_failed,omitzero"`
	// Size is that of the file, and 0 for other sinks.
	Size int64 `json:"size,omitempty"`
}

// EventKind says what happened.
type EventKind string

// The events. Failed, Recovered and Dropping are reported once per change of state.
const (
	EventFailed         EventKind = "sink failed"
	EventRecovered      EventKind = "sink recovered"
	EventDropping       EventKind = "sink drops records"
	EventCut            EventKind = "unfinished write removed"
	EventTampered       EventKind = "log not as it was left"
	EventRotationFailed EventKind = "rotation failed"
	EventShed           EventKind = "old files removed for want of room"
	EventRemoved        EventKind = "old file removed" // Detail is its name
)

// Event is a change in the log's health that an operator should know about.
type Event struct {
	Kind   EventKind
	Sink   string
	Err    error
	Detail string
}

// sinkStats is the part of a sink's status that several goroutines use.
type sinkStats struct {
	now      func() time.Time
	notify   func(Event)
	name     string
	strict   Strictness
	records  atomic.Uint64
	bytes    atomic.Uint64
	failures atomic.Uint64
	dropped  atomic.Uint64
	waiting  atomic.Int64
	hung     atomic.Bool

	mu         sync.Mutex // guards what follows
	failing    bool
	dropping   bool
	lastError  string
	lastFailed time.Time
}

// delivered counts a group that arrived.
func (a *sinkStats) delivered(records, bytes int) {
	a.records.Add(uint64(records))
	a.bytes.Add(uint64(bytes))
	a.mu.Lock()
	was := a.failing || a.dropping
	a.failing, a.dropping = false, false
	a.mu.Unlock()
	if was {
		a.notify(Event{Kind: EventRecovered, Sink: a.name})
	}
}

// failed counts a group of records that did not arrive.
func (a *sinkStats) failed(records int, err error) {
	a.dropped.Add(uint64(records))
	a.late(err)
}

// late counts a failure whose records may yet arrive.
func (a *sinkStats) late(err error) {
	a.failures.Add(1)
	a.mu.Lock()
	was := a.failing
	a.failing = true
	a.lastError, a.lastFailed = err.Error(), a.now()
	a.mu.Unlock()
	if !was {
		a.notify(Event{Kind: EventFailed, Sink: a.name, Err: err})
	}
}

// drop counts records that were not even tried.
func (a *sinkStats) drop(records int) {
	a.dropped.Add(uint64(records))
	a.mu.Lock()
	was := a.dropping
	a.dropping = true
	a.mu.Unlock()
	if !was {
		a.notify(Event{Kind: EventDropping, Sink: a.name})
	}
}

func (a *sinkStats) status() Status {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := Status{
		Name: a.name, Strictness: a.strict.String(), State: StateOK,
		Records: a.records.Load(), Bytes: a.bytes.Load(), Failures: a.failures.Load(),
		Dropped: a.dropped.Load(), Waiting: a.waiting.Load(),
		LastError: a.lastError, LastFailed: a.lastFailed,
	}
	switch {
	case a.hung.Load():
		s.State = StateHung
	case a.failing || a.dropping:
		s.State = StateFailing
	}
	return s
}

// Description describes a sink's configuration.
type Description struct {
	Name       string
	Type       string // "file", "socket", "syslog" or "stdout"
	Strictness Strictness
	// Options are the sink's settings by name, without secrets.
	Options map[string]string
}

// Sinks lists where the log's records go, the file first.
func (l *Log) Sinks() []Description {
	all := []Description{{Name: fileSink, Type: "file", Strictness: l.stats.strict, Options: map[string]string{"file_path": l.path}}}
	for _, c := range l.copies() {
		all = append(all, Description{Name: c.name, Type: c.cfg.Type, Strictness: c.strict, Options: c.cfg.Options})
	}
	return all
}

// HashValue returns the keyed hash of value, with which to search this log: see the function HashValue.
func (l *Log) HashValue(value []byte) string { return HashValue(l.hash, value) }
