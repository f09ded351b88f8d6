package report

import (
	"slices"
	"time"

	"github.com/conclave-secrets/conclave/jepsen/check"
	"github.com/conclave-secrets/conclave/jepsen/history"
)

// A Verdict is the result of a run.
type Verdict string

const (
	Pass    Verdict = "pass"
	Fail    Verdict = "FAIL"
	Invalid Verdict = "INVALID" // too little happened for a conclusive result
)

// A Summary is a run's entry in the index.
type Summary struct {
	history.Header
	Verdict   Verdict        `json:"verdict"`
	Ops       int            `json:"ops"`
	Outcomes  map[string]int `json:"outcomes"`
	Searched  int            `json:"searched"`  // ops that porcupine checked completely
	Keys      int            `json:"keys"`      // the number of their keys
	Undecided int            `json:"undecided"` // keys whose search timed out
	Faults    []FaultCount   `json:"faults"`
	Found     []string       `json:"found"` // violations, found during the run and in its history
	Pictures  []string       `json:"pictures,omitempty"`
	Logs      []string       `json:"logs,omitempty"`
	Gap       *Gap           `json:"gap,omitempty"`
	Took      time.Duration  `json:"took"` // until the last request or fault ended

	bad []string // keys that are not linearizable
}

// A FaultCount is how often a fault was injected and had an effect, with the evidence.
type FaultCount struct {
	Name   string         `json:"name"`
	Done   int            `json:"done"`
	Bit    int            `json:"bit"`
	Proofs map[string]int `json:"proofs,omitempty"`
}

// A Gap summarizes the write outages after leader kills.
type Gap struct {
	Count int           `json:"count"`
	P50   time.Duration `json:"p50"`
	P99   time.Duration `json:"p99"`
	Max   time.Duration `json:"max"`
}

// Summarise checks a run and summarizes it.
func Summarise(run *history.Run) *Summary {
	s := &Summary{Header: run.Header, Ops: len(run.Ops), Outcomes: map[string]int{}, Faults: countFaults(run.Faults)}
	for _, o := range run.Ops {
		s.Outcomes[o.Outcome.String()]++
		s.Took = max(s.Took, o.Returned)
	}
	for _, f := range run.Faults { // a run with applications records no requests
		s.Took = max(s.Took, f.Ended)
	}
	found, search := check.Run(run)
	s.Searched, s.Keys, s.Undecided, s.bad = search.Ops, search.Keys, search.Undecided, search.Bad
	s.Found = slices.Concat(run.Violated, found, search.Found)
	s.Gap = rank(run.Gaps)
	switch {
	case len(s.Found) > 0:
		s.Verdict = Fail
	case len(s.Invalid) > 0:
		s.Verdict = Invalid
	default:
		s.Verdict = Pass
	}
	return s
}

func countFaults(faults []history.Fault) []FaultCount {
	var each []FaultCount
	for _, f := range faults {
		c := FaultCount{Name: f.Name, Done: 1, Proofs: map[string]int{}}
		if f.Bit() {
			c.Bit = 1
		}
		for _, p := range f.Proofs {
			c.Proofs[p.What] += int(p.Count)
		}
		each = append(each, c)
	}
	return AddFaults(nil, each)
}

func rank(gaps []time.Duration) *Gap {
	if len(gaps) == 0 {
		return nil
	}
	sorted := slices.Sorted(slices.Values(gaps))
	at := func(q float64) time.Duration { return sorted[min(len(sorted)-1, int(q*float64(len(sorted))))] }
	return &Gap{len(sorted), at(.5), at(.99), sorted[len(sorted)-1]}
}
