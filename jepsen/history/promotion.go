package history

import "time"

// A Promotion is a forced promotion of a standby site, as the harness saw it. It ends one history and begins another, which
// continues a prefix of the first. The durations are on the clock of the ops, and in this order.
type Promotion struct {
	Epoch      uint64    `json:"epoch"`      // the one that it began
	Nodes      []int     `json:"nodes"`      // of the promoted site
	Kept       uint64    `json:"kept"`       // the promoted node had applied this index before
	Replicated time.Time `json:"replicated"` // the time that the promotion stated

	Cut     time.Duration `json:"cut"`     // no message has passed between the sites since
	Began   time.Duration `json:"began"`   // the promotion was first requested
	Contact time.Duration `json:"contact"` // messages could pass again
	Fenced  time.Duration `json:"fenced"`  // all nodes knew of the promotion

	// Times is like Run.Times, from the epoch's first index on.
	Times []int64 `json:"times,omitempty"`
}
