package history

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/conclave-secrets/conclave/internal/sites/epoch"
)

// A Run is a history with everything needed to check it again: the configuration, the faults, and the clients' ops.
type Run struct {
	Header
	Ops    []*Op
	Faults []Fault
	// Times holds the cluster time of each log index in Unix nanoseconds, as observed on the replicas. It is empty for real
	// processes.
	Times []int64
}

// A Header describes a run.
type Header struct {
	Format  int           `json:"format"` // FormatVersion
	Kind    string        `json:"kind"`   // "sim" or "real"
	Seed    uint64        `json:"seed"`
	Nodes   int           `json:"nodes"`
	Clients int           `json:"clients"`
	Length  time.Duration `json:"length"` // as requested; virtual time in a simulation
	Commit  string        `json:"commit"`
	Machine string        `json:"machine"`
	Started time.Time     `json:"started"`
	Replay  string        `json:"replay"` // the command that runs it again
	// Options holds the run's options, whose format depends on Kind.
	Options  json.RawMessage `json:"options,omitempty"`
	Violated []string        `json:"violated"`        // violations found during the run
	Invalid  []string        `json:"invalid"`         // reasons why the run is inconclusive
	Notes    []string        `json:"notes,omitempty"` // other observations
	// Disks is "fuse" if the nodes ran on faultfs, which is slower than the machine's own disks.
	Disks string `json:"disks,omitempty"`
	// Batch is the directory of the simulation batch that includes this run.
	Batch string `json:"batch,omitempty"`
	// Gaps holds the write outage for each killed leader: the longest time between two acknowledged writes.
	Gaps []time.Duration `json:"gaps,omitempty"`
	// Promotions lists the forced promotions, in order.
	Promotions []Promotion `json:"promotions,omitempty"`
}

// FormatVersion is the version of the files that Write makes.
const FormatVersion = 1

// ErrFormat reports input that is not a supported history.
var ErrFormat = errors.New("not a history of this format")

// A line is one line of a history file. Files are JSON Lines: a header, the ops in order of return, the faults, and the cluster
// times.
type line struct {
	Run   *Header    `json:"run,omitempty"`
	Op    *Op        `json:"op,omitempty"`
	Fault *Fault     `json:"fault,omitempty"`
	Times *timesLine `json:"times,omitempty"`
	End   *endLine   `json:"end,omitempty"`
}

// timesLine holds the cluster times from index First on.
type timesLine struct {
	First int     `json:"first"`
	Times []int64 `json:"times"`
}

// endLine marks the end of a file, so that truncation is detected.
type endLine struct {
	Ops    int `json:"ops"`
	Faults int `json:"faults"`
	Times  int `json:"times"`
}

const timesPerLine = 1000

// Write writes r as JSON Lines.
func Write(w io.Writer, r *Run) error {
	out := bufio.NewWriter(w)
	e := json.NewEncoder(out)
	h := r.Header
	h.Format = FormatVersion
	lines := []line{{Run: &h}}
	for _, o := range r.Ops {
		lines = append(lines, line{Op: o})
	}
	for i := range r.Faults {
		lines = append(lines, line{Fault: &r.Faults[i]})
	}
	for first := 0; first < len(r.Times); first += timesPerLine {
		lines = append(lines, line{Times: &timesLine{first, r.Times[first:min(len(r.Times), first+timesPerLine)]}})
	}
	lines = append(lines, line{End: &endLine{len(r.Ops), len(r.Faults), len(r.Times)}})
	for _, l := range lines {
		if err := e.Encode(l); err != nil {
			return fmt.Errorf("writing history: %w", err)
		}
	}
	return out.Flush()
}

// maxLine bounds one line of a file, in bytes.
const maxLine = 16 << 20

// Read reads what Write wrote. A file that is damaged, cut off, or of another format
// is an error that names the line, and wraps ErrFormat.
func Read(r io.Reader) (*Run, error) {
	lines := bufio.NewScanner(r)
	lines.Buffer(nil, maxLine)
	run, number, ended := &Run{}, 0, false
	for lines.Scan() {
		number++
		if ended {
			return nil, fmt.Errorf("reading history: line %d comes after the end: %w", number, ErrFormat)
		}
		var l line
		if err := json.Unmarshal(lines.Bytes(), &l); err != nil {
			return nil, fmt.Errorf("reading history: line %d: %w: %w", number, ErrFormat, err)
		}
		if err := run.take(&l, number); err != nil {
			return nil, fmt.Errorf("reading history: line %d: %w", number, err)
		}
		ended = l.End != nil
	}
	if err := lines.Err(); err != nil {
		return nil, fmt.Errorf("reading history: after line %d: %w", number, err)
	}
	if !ended {
		return nil, fmt.Errorf("reading history: it is cut off after line %d: %w", number, ErrFormat)
	}
	return run, nil
}

// take adds a line to what was read.
func (r *Run) take(l *line, number int) error {
	if (number == 1) != (l.Run != nil) {
		return fmt.Errorf("a history begins with its one header: %w", ErrFormat)
	}
	switch {
	case l.Run != nil && l.Run.Format != FormatVersion:
		return fmt.Errorf("format %d, this program reads %d: %w", l.Run.Format, FormatVersion, ErrFormat)
	case l.Run != nil:
		r.Header = *l.Run
	case l.Op != nil:
		r.Ops = append(r.Ops, l.Op)
	case l.Fault != nil:
		r.Faults = append(r.Faults, *l.Fault)
	case l.Times != nil && l.Times.First == len(r.Times):
		r.Times = append(r.Times, l.Times.Times...)
	case l.End != nil && l.End.Ops == len(r.Ops) && l.End.Faults == len(r.Faults) && l.End.Times == len(r.Times):
	default:
		return fmt.Errorf("it says nothing, or something is missing before it: %w", ErrFormat)
	}
	return nil
}

// TimeAt returns the cluster time of the entry at index. ok is false if it was not observed.
func (r *Run) TimeAt(index uint64) (at time.Time, ok bool) {
	times := r.Times
	for _, p := range r.Promotions {
		if p.Epoch == epoch.Of(index) {
			times, index = p.Times, index-epoch.First(p.Epoch)
		}
	}
	if index >= uint64(len(times)) {
		return time.Time{}, false
	}
	return time.Unix(0, times[index]).UTC(), true
}
