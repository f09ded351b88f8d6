package clocks

import (
	"log/slog"
	"sync/atomic"
	"time"
)

// tolerance is the wall clock skew that is not logged: more than NTP leaves, and less than users notice.
const tolerance = 2 * time.Second

// An Offset is by how much a node's wall clock is ahead of the other members'. It is safe for concurrent use.
type Offset struct {
	Logger *slog.Logger
	ahead  atomic.Int64
}

// Note records the offset, and logs when it starts or stops exceeding the tolerance.
func (o *Offset) Note(d time.Duration) {
	was := time.Duration(o.ahead.Swap(int64(d)))
	switch wrong := d.Abs() > tolerance; {
	case wrong && was.Abs() <= tolerance:
		o.Logger.Warn("this node's wall clock differs from the other members'; the timestamps in its log and audit records are wrong, "+
			"and a difference of more than a minute suspends clean-up by age: check its time synchronisation",
			"ahead_by", d.Round(time.Millisecond))
	case !wrong && was.Abs() > tolerance:
		o.Logger.Info("this node's wall clock agrees with the other members' again")
	}
}

// Last returns the last recorded offset.
func (o *Offset) Last() time.Duration { return time.Duration(o.ahead.Load()) }
